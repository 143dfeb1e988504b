//! The room that is taken in queues with a quota before the messages are there, and the senders that wait for room.

use std::collections::{BTreeMap, VecDeque};

use handfast_protocol::{ConnectionId, RequestId, Timestamp};

use super::waiting::WaitId;
use crate::{Load, Loads, QueueId};

/// A request for room that is not answered yet.
#[derive(Debug, Clone)]
pub(super) struct WaitingSender {
    pub id: WaitId,
    pub request: RequestId,
    pub connection: ConnectionId,
    pub load: Load,
    pub deadline: Timestamp,
}

/// Room that a sender has waited for. It has a moment to use it.
#[derive(Debug, Clone, Copy)]
struct Kept {
    load: Load,
    until: Timestamp,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Room {
    /// For each queue with a quota: messages that were accepted and are not stored yet, and the room that is kept.
    pub accepted: Loads,
    kept: BTreeMap<(ConnectionId, QueueId), Kept>,
    /// Only queues that somebody waits on, first come first.
    lines: BTreeMap<QueueId, VecDeque<WaitingSender>>,
    waiting: usize,
    /// Sends that were refused because their queue was full.
    pub refused: u64,
}

impl Room {
    /// Keeps room for a connection. Returns the time until which it had some already.
    pub fn keep(
        &mut self,
        connection: ConnectionId,
        queue: QueueId,
        load: Load,
        until: Timestamp,
    ) -> Option<Timestamp> {
        self.accepted.add(queue, load);
        let before = self.kept.get(&(connection, queue)).copied();
        let load = before.map_or(load, |before| before.load + load);
        self.kept.insert((connection, queue), Kept { load, until });
        before.map(|before| before.until)
    }

    pub fn kept_for(&self, connection: ConnectionId, queue: QueueId) -> Load {
        self.kept.get(&(connection, queue)).map(|kept| kept.load).unwrap_or_default()
    }

    /// The queues in which room is kept for the connection.
    pub fn kept_by(&self, connection: ConnectionId) -> Vec<QueueId> {
        let all = (connection, QueueId(0))..=(connection, QueueId(u32::MAX));
        self.kept.range(all).map(|((_, queue), _)| *queue).collect()
    }

    /// Gives up to `load` of the kept room free. If nothing is left of it, returns the time until which it was kept.
    pub fn free_kept(&mut self, connection: ConnectionId, queue: QueueId, load: Load) -> Option<Timestamp> {
        let kept = self.kept.get_mut(&(connection, queue))?;
        let freed = kept.load.min(load);
        kept.load = kept.load.without(freed);
        self.accepted.take(queue, freed);
        let over = kept.load.is_nothing().then_some(kept.until);
        if over.is_some() {
            self.kept.remove(&(connection, queue));
        }
        over
    }

    /// All room that is kept.
    pub fn all_kept(&self) -> impl Iterator<Item = (QueueId, Load)> {
        self.kept.iter().map(|((_, queue), kept)| (*queue, kept.load))
    }

    pub fn line_up(&mut self, queue: QueueId, sender: WaitingSender) {
        self.lines.entry(queue).or_default().push_back(sender);
        self.waiting += 1;
    }

    pub fn first(&self, queue: QueueId) -> Option<&WaitingSender> {
        self.lines.get(&queue)?.front()
    }

    pub fn load_of(&self, queue: QueueId, id: WaitId) -> Load {
        let mut line = self.lines.get(&queue).into_iter().flatten();
        line.find(|sender| sender.id == id).map(|sender| sender.load).unwrap_or_default()
    }

    pub fn leave_line(&mut self, queue: QueueId, id: WaitId) -> Option<WaitingSender> {
        let line = self.lines.get_mut(&queue)?;
        let place = line.iter().position(|sender| sender.id == id)?;
        let sender = line.remove(place);
        if line.is_empty() {
            self.lines.remove(&queue);
        }
        self.waiting -= 1;
        sender
    }

    /// The queues that senders wait on.
    pub fn lines(&self) -> impl Iterator<Item = QueueId> {
        self.lines.keys().copied()
    }

    pub fn waiting(&self) -> usize {
        self.waiting
    }

    pub fn waiting_on(&self, queue: QueueId) -> usize {
        self.lines.get(&queue).map_or(0, VecDeque::len)
    }

    pub fn drain(&mut self) -> impl Iterator<Item = WaitingSender> {
        self.waiting = 0;
        std::mem::take(&mut self.lines).into_values().flatten()
    }

    pub fn is_empty(&self) -> bool {
        self.accepted.is_empty() && self.kept.is_empty() && self.lines.is_empty()
    }
}
