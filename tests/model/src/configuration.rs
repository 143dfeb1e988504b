//! The parameters of a model: its resources and the number of faults allowed.

use crate::state::{SLOTS_MAX, Slot, Slots};

/// The kind of a branch's resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A queue manager that the coordinator prepares (`standalone`).
    Service,
    /// A service at which nothing was changed: it votes read-only and forgets (`branch 2`).
    ReadOnly,
    /// A database that the client prepares (`one-log 2`).
    Database,
}

#[derive(Debug, Clone, Copy)]
pub struct Configuration {
    pub name: &'static str,
    /// Branches at two-phase resources.
    pub branches: &'static [Kind],
    /// A database whose row decides (`marker`).
    pub last: bool,
    /// Whether the only branch is committed in one phase (`branch 4`).
    pub one_phase: bool,
    /// Whether there are queues behind the coordinator's own log, which commit with the entry of the decision (`one-log 4`).
    pub local: bool,
    /// Whether the outcome is forgotten at some time after the end (P20).
    pub forgets: bool,
    /// The number of crashes, of any party.
    pub crashes: u8,
    /// The number of leaderships that end without a crash. Their proposals outlive them (P2), and the old leader may go on for a
    /// while.
    pub leader_changes: u8,
}

impl Configuration {
    pub fn slots(&self) -> Slots {
        (0..SLOTS_MAX).map(Slot).take(self.branches.len()).collect()
    }

    pub fn kind(&self, slot: Slot) -> Kind {
        self.branches[usize::from(slot.0)]
    }

    pub fn of_kind(&self, kind: Kind) -> Slots {
        self.slots().iter().filter(|slot| self.kind(*slot) == kind).collect()
    }

    /// Branches that vote to commit and then take part in phase two.
    pub fn writers(&self) -> Slots {
        self.slots().iter().filter(|slot| self.kind(*slot) != Kind::ReadOnly).collect()
    }
}
