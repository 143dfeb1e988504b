//! Receives that are waiting for a message, in one FIFO list per queue.

use std::collections::{BTreeMap, BTreeSet};

use handfast_protocol::{ConnectionId, RequestId, Timestamp, UserId};

use super::branch::BranchId;
use super::limits::{WAITING_MAX, WAITING_PER_QUEUE_MAX};
use crate::QueueId;

/// Identifies a wait. Ids increase, so they also give the order of the wait list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WaitId(pub u64);

/// A receive that is waiting for a message.
#[derive(Debug, Clone)]
pub(super) struct Waiter {
    pub id: WaitId,
    pub request: RequestId,
    pub connection: ConnectionId,
    pub user: UserId,
    /// `None` for a receive outside a transaction, which consumes its message immediately.
    pub branch: Option<BranchId>,
    pub queue: QueueId,
    pub deadline: Timestamp,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Waiting {
    waiters: BTreeMap<WaitId, Waiter>,
    /// Contains only queues with waiting receives.
    wait_lists: BTreeMap<QueueId, BTreeSet<WaitId>>,
    next: u64,
}

impl Waiting {
    pub fn next_id(&mut self) -> WaitId {
        self.next += 1;
        WaitId(self.next)
    }

    /// Returns the limit that another wait on `queue` would exceed.
    pub fn limit_reached(&self, queue: QueueId) -> Option<usize> {
        if self.count(queue) >= WAITING_PER_QUEUE_MAX {
            return Some(WAITING_PER_QUEUE_MAX);
        }
        (self.waiters.len() >= WAITING_MAX).then_some(WAITING_MAX)
    }

    /// Inserts a waiter by its id: a new waiter goes last, and one that returns without a message regains its position.
    pub fn insert(&mut self, waiter: Waiter) {
        self.wait_lists.entry(waiter.queue).or_default().insert(waiter.id);
        self.waiters.insert(waiter.id, waiter);
    }

    pub fn remove(&mut self, id: WaitId) -> Option<Waiter> {
        let waiter = self.waiters.remove(&id)?;
        let wait_list = self.wait_lists.get_mut(&waiter.queue).expect("a waiter stands in a line");
        wait_list.remove(&id);
        if wait_list.is_empty() {
            self.wait_lists.remove(&waiter.queue);
        }
        Some(waiter)
    }

    pub fn get(&self, id: WaitId) -> Option<&Waiter> {
        self.waiters.get(&id)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Waiter> {
        self.waiters.values()
    }

    /// The queue's waiting receives in FIFO order.
    pub fn wait_list(&self, queue: QueueId) -> impl Iterator<Item = &Waiter> {
        self.wait_lists.get(&queue).into_iter().flatten().map(|id| &self.waiters[id])
    }

    pub fn count(&self, queue: QueueId) -> usize {
        self.wait_lists.get(&queue).map_or(0, BTreeSet::len)
    }

    pub fn len(&self) -> usize {
        self.waiters.len()
    }

    /// The number of queues with waiting receives.
    pub fn queues(&self) -> usize {
        self.wait_lists.len()
    }

    pub fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    pub fn drain(&mut self) -> impl Iterator<Item = Waiter> {
        self.wait_lists.clear();
        std::mem::take(&mut self.waiters).into_values()
    }
}
