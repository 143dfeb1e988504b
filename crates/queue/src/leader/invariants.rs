//! Invariants of the leader's memory. Tests and the simulation check them after each step.

use std::collections::BTreeSet;

use super::Manager;
use super::branch::BranchId;
use super::limits::RECEIVE_BYTES;
use super::locks::Owner;
use crate::{Load, Loads, MessageKey, QueueId};

/// An inconsistency in the leader's memory: something is leaked or missing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Leak {
    #[error("M1: message {key:?} is locked by a branch that does not name it, or the reverse")]
    Lock { key: MessageKey },
    #[error("M2: message {key:?} is ready and locked")]
    ReadyAndLocked { key: MessageKey },
    #[error("M3: {used} bytes are charged to active branches, which hold {held}")]
    Active { used: usize, held: usize },
    #[error("M4: windows keep {cached} bytes of messages and count {counted}")]
    Cached { cached: usize, counted: usize },
    #[error("M6: {queue:?} counts {counted:?} as accepted, and {held:?} is")]
    Capacity { queue: QueueId, counted: Load, held: Load },
    #[error("M5: with nothing open, {what} is left")]
    Left { what: &'static str },
}

impl Manager {
    /// Checks M1 to M4, and M6. This is expensive, because it scans all of the leader's memory.
    pub fn check_invariants(&self) -> Result<(), Leak> {
        let named: BTreeSet<(MessageKey, BranchId)> =
            self.branches.iter().flat_map(|(id, branch)| branch.locked().map(|key| (key, *id))).collect();
        let locked: BTreeSet<(MessageKey, BranchId)> = self
            .locks
            .iter()
            .filter_map(|(key, lock)| match lock.owner {
                Owner::Branch(id) => Some((*key, id)),
                Owner::Command => None,
            })
            .collect();
        if let Some((key, _)) = named.symmetric_difference(&locked).next() {
            return Err(Leak::Lock { key: *key });
        }
        for (_, window) in self.ready.windows() {
            if let Some(key) = window.keys().find(|key| self.locks.contains(key)) {
                return Err(Leak::ReadyAndLocked { key: *key });
            }
        }
        let branches: usize = self.branches.iter().map(|(_, branch)| branch.charge).sum();
        let tails: usize = self.bodies.iter().map(|(_, body)| body.tail.len()).sum();
        let held = branches + tails + self.waits() * RECEIVE_BYTES + self.in_flight.active_charge();
        if held != self.active.used() {
            return Err(Leak::Active { used: self.active.used(), held });
        }
        let counted = self.ready.windows().map(|(_, window)| window.cached()).sum();
        if counted != self.ready.cached() {
            return Err(Leak::Cached { cached: self.ready.cached(), counted });
        }
        self.check_capacity()
    }

    fn check_capacity(&self) -> Result<(), Leak> {
        let mut held = Loads::default();
        for (_, branch) in self.branches.iter() {
            branch.sent.iter().for_each(|(queue, _)| held.add(queue, branch.net(queue)));
        }
        let in_flight = self.in_flight.reservations().flat_map(Loads::iter);
        in_flight.chain(self.capacity.all_reserved()).for_each(|(queue, load)| held.add(queue, load));
        let mut queues = held.iter().chain(self.capacity.accepted.iter()).map(|(queue, _)| queue);
        match queues.find(|queue| held.of(*queue) != self.capacity.accepted.of(*queue)) {
            Some(queue) => {
                Err(Leak::Capacity { queue, counted: self.capacity.accepted.of(queue), held: held.of(queue) })
            }
            None => Ok(()),
        }
    }

    /// M5: checks that no locks or other resources have leaked. Call it only when nothing is open or in flight.
    pub fn check_idle(&self) -> Result<(), Leak> {
        let idle = [
            ("a branch", self.branches.is_empty()),
            ("a lock", self.locks.is_empty()),
            ("a waiting receive", self.waiting.is_empty()),
            ("a waiting peek", self.peeks.len() == 0),
            ("a connection", self.connections.is_empty()),
            ("a temporary queue", self.temporary_owners.is_empty()),
            ("a staged body", self.bodies.is_empty()),
            ("a capacity reservation", self.capacity.is_empty()),
            ("a purge or delete", self.removals.is_empty()),
            ("a command in flight", self.in_flight.is_empty()),
            ("charged memory", self.active.used() == 0),
            ("charged staged bytes", self.staged.used() == 0),
            ("charged express bytes", self.express.used() == 0),
            ("a timer", self.timers.next().is_none()),
        ];
        match idle.into_iter().find(|(_, idle)| !idle) {
            Some((what, _)) => Err(Leak::Left { what }),
            None => Ok(()),
        }
    }
}
