//! Bookkeeping for queues with a quota: capacity taken by messages that are not stored yet, reservations, and waiting
//! senders.

use std::collections::{BTreeMap, VecDeque};

use handfast_protocol::{ConnectionId, RequestId, Timestamp};

use super::waiting::WaitId;
use crate::{Load, Loads, QueueId};

/// A pending request for capacity.
#[derive(Debug, Clone)]
pub(super) struct WaitingSender {
    pub id: WaitId,
    pub request: RequestId,
    pub connection: ConnectionId,
    pub load: Load,
    pub deadline: Timestamp,
}

/// Capacity that is briefly reserved for a sender that waited for it.
#[derive(Debug, Clone, Copy)]
struct Reservation {
    load: Load,
    until: Timestamp,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Capacity {
    /// Per queue with a quota: accepted messages that are not stored yet, plus reservations.
    pub accepted: Loads,
    reserved: BTreeMap<(ConnectionId, QueueId), Reservation>,
    /// The waiting senders of each queue that has any, in FIFO order.
    wait_lists: BTreeMap<QueueId, VecDeque<WaitingSender>>,
    waiting: usize,
    /// Sends that were refused because their queue was full.
    pub refused: u64,
}

impl Capacity {
    /// Reserves capacity for a connection. Returns the expiry time of its previous reservation, if any.
    pub fn keep(
        &mut self,
        connection: ConnectionId,
        queue: QueueId,
        load: Load,
        until: Timestamp,
    ) -> Option<Timestamp> {
        self.accepted.add(queue, load);
        let before = self.reserved.get(&(connection, queue)).copied();
        let load = before.map_or(load, |before| before.load + load);
        self.reserved.insert((connection, queue), Reservation { load, until });
        before.map(|before| before.until)
    }

    pub fn reserved_for(&self, connection: ConnectionId, queue: QueueId) -> Load {
        self.reserved.get(&(connection, queue)).map(|reserved| reserved.load).unwrap_or_default()
    }

    /// The queues in which the connection has a reservation.
    pub fn reserved_by(&self, connection: ConnectionId) -> Vec<QueueId> {
        let all = (connection, QueueId(0))..=(connection, QueueId(u32::MAX));
        self.reserved.range(all).map(|((_, queue), _)| *queue).collect()
    }

    /// Releases up to `load` of a reservation. If that empties the reservation, returns its expiry time.
    pub fn release_reserved(&mut self, connection: ConnectionId, queue: QueueId, load: Load) -> Option<Timestamp> {
        let reserved = self.reserved.get_mut(&(connection, queue))?;
        let freed = reserved.load.min(load);
        reserved.load = reserved.load.without(freed);
        self.accepted.take(queue, freed);
        let over = reserved.load.is_nothing().then_some(reserved.until);
        if over.is_some() {
            self.reserved.remove(&(connection, queue));
        }
        over
    }

    /// All reservations.
    pub fn all_reserved(&self) -> impl Iterator<Item = (QueueId, Load)> {
        self.reserved.iter().map(|((_, queue), reserved)| (*queue, reserved.load))
    }

    pub fn enqueue_waiter(&mut self, queue: QueueId, sender: WaitingSender) {
        self.wait_lists.entry(queue).or_default().push_back(sender);
        self.waiting += 1;
    }

    pub fn first(&self, queue: QueueId) -> Option<&WaitingSender> {
        self.wait_lists.get(&queue)?.front()
    }

    pub fn load_of(&self, queue: QueueId, id: WaitId) -> Load {
        let mut wait_list = self.wait_lists.get(&queue).into_iter().flatten();
        wait_list.find(|sender| sender.id == id).map(|sender| sender.load).unwrap_or_default()
    }

    pub fn dequeue_waiter(&mut self, queue: QueueId, id: WaitId) -> Option<WaitingSender> {
        let wait_list = self.wait_lists.get_mut(&queue)?;
        let place = wait_list.iter().position(|sender| sender.id == id)?;
        let sender = wait_list.remove(place);
        if wait_list.is_empty() {
            self.wait_lists.remove(&queue);
        }
        self.waiting -= 1;
        sender
    }

    /// The queues that senders wait on.
    pub fn wait_lists(&self) -> impl Iterator<Item = QueueId> {
        self.wait_lists.keys().copied()
    }

    pub fn waiting(&self) -> usize {
        self.waiting
    }

    pub fn waiting_on(&self, queue: QueueId) -> usize {
        self.wait_lists.get(&queue).map_or(0, VecDeque::len)
    }

    pub fn drain(&mut self) -> impl Iterator<Item = WaitingSender> {
        self.waiting = 0;
        std::mem::take(&mut self.wait_lists).into_values().flatten()
    }

    pub fn is_empty(&self) -> bool {
        self.accepted.is_empty() && self.reserved.is_empty() && self.wait_lists.is_empty()
    }
}
