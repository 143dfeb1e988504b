//! The state of all parties. The log's record and epoch, the branches' synced writes and a flushed marker row are
//! durable and survive a crash. The state is kept small, because the model checker explores millions of states.

mod log;
mod message;
mod network;
mod slot;

pub use log::{Command, EPOCHS_MAX, Entry, Epoch, FIRST_EPOCH, Log, Outcome, Record, TAIL_MAX};
pub use message::{BranchMessage, Message, TransactionMessage};
pub use network::Network;
pub use slot::{SLOTS_MAX, Slot, Slots};

/// The application that drives the transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Client {
    Working,
    /// Waits for the votes of databases (`one-log 2`).
    Preparing(Slots),
    /// Has asked for the commit.
    Asked,
    /// Was told to go (`marker 6`).
    Going,
    /// Reports the result of its commit at the last resource (`marker 7`).
    Reporting(Report),
    /// Asks how the transaction ended (P20). It got no answer before, or it has restarted and knows only the gtrid.
    Asking,
    Ended,
    Down,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Report {
    Committed,
    Uncertain,
}

/// The state of the coordinator's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mode {
    Down,
    /// The leader's `BeginEpoch` is not applied yet, so it serves no requests (P2).
    Electing,
    Leading,
}

/// The transaction's phase, as the leader knows it. Volatile.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Phase {
    Active,
    Preparing,
    Deciding,
    Delegating,
    Delegated,
    /// The coordinator asks the last resource for its row (P12).
    InDoubt,
    Concluding,
    Ending,
    /// The coordinator has left the decision to the only branch (`branch 4`).
    OnePhase,
    /// The transaction is not live. Only the record is known.
    Gone,
}

/// The progress of a branch, as the leader knows it. Volatile.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Stage {
    Enlisted,
    Preparing,
    Prepared,
    ReadOnly,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Coordinator {
    pub mode: Mode,
    /// The latest leadership, in this process or another one. Each has a number of its own.
    pub leadership: Epoch,
    pub phase: Phase,
    pub stages: [Stage; SLOTS_MAX as usize],
}

/// A leader that does not know that its epoch has ended, with the record that it knew at that time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Deposed {
    pub coordinator: Coordinator,
    pub record: Record,
}

/// A branch at a two-phase resource. The resource forgets a branch that has ended (P1). So the last three states are the same to
/// the resource, and differ only for the properties.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Branch {
    /// Volatile. A crash rolls the branch back.
    Working,
    /// The prepare record is appended and not synced.
    Preparing,
    Prepared,
    /// The commit is appended and not synced.
    Committing,
    /// The rollback is appended and not synced.
    RollingBack,
    Committed,
    RolledBack,
    ReadOnly,
}

impl Branch {
    /// Whether a write is in flight to the disk. Meanwhile the resource answers nothing about the branch.
    pub fn is_writing(self) -> bool {
        matches!(self, Branch::Preparing | Branch::Committing | Branch::RollingBack)
    }

    pub fn commits(self) -> bool {
        matches!(self, Branch::Committing | Branch::Committed)
    }

    pub fn rolls_back(self) -> bool {
        matches!(self, Branch::RollingBack | Branch::RolledBack)
    }
}

/// The marker row. A visible row is in memory or in the page cache, and a power cut may remove it (P12).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Row {
    Absent,
    Visible(Outcome),
    Durable(Outcome),
}

impl Row {
    pub fn outcome(self) -> Option<Outcome> {
        match self {
            Row::Absent => None,
            Row::Visible(outcome) | Row::Durable(outcome) => Some(outcome),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct LastResource {
    /// Whether the client's transaction is open there, so that its COMMIT may still succeed.
    pub open: bool,
    pub row: Row,
    /// Whether the client waits for the flush of the row. `fence_waits` is the same for the coordinator.
    pub client_waits: bool,
    pub fence_waits: bool,
}

/// Events of the past, for the properties only. No party reads them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct History {
    pub told_committed: bool,
    pub told_rolled_back: bool,
    /// A commit was decided and applied.
    pub decided_committed: bool,
    /// A rollback was decided or presumed.
    pub decided_rolled_back: bool,
    /// Branches that prepared durably, or voted read-only.
    pub voted: Slots,
    /// Branches that lost their work and go on all the same, which is a mutant.
    pub lost: Slots,
    /// A branch ended differently from what it was told (P7).
    pub hazard: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct State {
    pub network: Network,
    pub log: Log,
    pub client: Client,
    pub coordinator: Coordinator,
    pub deposed: Option<Deposed>,
    /// Slots that the configuration does not use never change.
    pub branches: [Branch; SLOTS_MAX as usize],
    /// The branches whose resources are down.
    pub down: Slots,
    pub last: LastResource,
    pub last_is_down: bool,
    /// A queue or message that the local branch used is gone (P17).
    pub queue_is_gone: bool,
    pub history: History,
    pub crashes_left: u8,
    pub leader_changes_left: u8,
}

impl State {
    pub fn branch(&self, slot: Slot) -> Branch {
        self.branches[usize::from(slot.0)]
    }

    pub fn set_branch(&mut self, slot: Slot, branch: Branch) {
        self.branches[usize::from(slot.0)] = branch;
    }

    pub fn stage(&self, slot: Slot) -> Stage {
        self.coordinator.stages[usize::from(slot.0)]
    }

    pub fn set_stage(&mut self, slot: Slot, stage: Stage) {
        self.coordinator.stages[usize::from(slot.0)] = stage;
    }
}

/// The bits that are set in a word, the lowest first.
fn bits(mut word: u64) -> impl Iterator<Item = u8> {
    std::iter::from_fn(move || {
        let lowest = u8::try_from(word.trailing_zeros()).expect("a word has 64 bits");
        let found = (word != 0).then_some(lowest);
        word &= word.wrapping_sub(1);
        found
    })
}
