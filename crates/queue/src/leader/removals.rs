//! Tracks pending purges, deletes and moves. Each queue has a FIFO list, whose first entry runs in bounded steps (P27).

use std::collections::{BTreeMap, VecDeque};

use handfast_protocol::{Caller, RequestId, UserId};

use super::limits::REMOVALS_PER_QUEUE_MAX;
use crate::command::RemovalFate;
use crate::{MessageKey, QueueId, Refused};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Purge,
    Delete,
    Move,
}

/// A purge, a delete or a move.
#[derive(Debug, Clone)]
pub(super) struct Removal {
    pub kind: Kind,
    /// `None` for a delete that an earlier leader started.
    pub request: Option<RequestId>,
    pub fate: RemovalFate,
    /// The user for whom messages are moved (S26).
    pub user: UserId,
    /// The inclusive ranges that remain to be swept. A purge or move covers the messages that existed when it was
    /// requested, one range per priority level. A delete covers the whole queue.
    pub ranges: VecDeque<(MessageKey, MessageKey)>,
    pub removed: u64,
    /// The messages that were locked, or whose keys were held, after the last step. A move leaves them.
    pub behind_locks: u64,
    /// The number of messages that may still be removed.
    pub left: u64,
    pub running: bool,
    /// The queue to which dead letters return. Its receives wait for the last step (Q72).
    pub returns_to: Option<QueueId>,
    /// Why the removal ended early.
    pub refused: Option<Refused>,
}

impl Removal {
    pub fn new(
        kind: Kind,
        request: RequestId,
        fate: RemovalFate,
        ranges: VecDeque<(MessageKey, MessageKey)>,
    ) -> Removal {
        Removal { request: Some(request), ..Removal::internal(kind, fate, ranges) }
    }

    pub fn move_for(caller: &Caller, fate: RemovalFate, ranges: VecDeque<(MessageKey, MessageKey)>) -> Removal {
        Removal { user: caller.user, ..Removal::new(Kind::Move, caller.request, fate, ranges) }
    }

    /// A removal that the leader starts itself, with no request to respond to.
    pub fn internal(kind: Kind, fate: RemovalFate, ranges: VecDeque<(MessageKey, MessageKey)>) -> Removal {
        Removal {
            kind,
            request: None,
            user: UserId::ADMINISTRATOR,
            fate,
            ranges,
            removed: 0,
            behind_locks: 0,
            left: u64::MAX,
            running: false,
            returns_to: None,
            refused: None,
        }
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Removals {
    wait_lists: BTreeMap<QueueId, VecDeque<Removal>>,
}

impl Removals {
    /// Whether `queue` has reached its limit on removals of this kind.
    pub fn is_full(&self, queue: QueueId, kind: Kind) -> bool {
        let same = self.wait_lists.get(&queue).into_iter().flatten().filter(|removal| removal.kind == kind);
        same.count() >= REMOVALS_PER_QUEUE_MAX
    }

    pub fn push(&mut self, queue: QueueId, removal: Removal) {
        self.wait_lists.entry(queue).or_default().push_back(removal);
    }

    pub fn first_mut(&mut self, queue: QueueId) -> Option<&mut Removal> {
        self.wait_lists.get_mut(&queue)?.front_mut()
    }

    /// The request of the queue's running removal.
    pub fn running(&self, queue: QueueId) -> Option<RequestId> {
        self.wait_lists.get(&queue)?.front()?.request
    }

    pub fn pop(&mut self, queue: QueueId) -> Removal {
        let wait_list = self.wait_lists.get_mut(&queue).expect("a removal that ends stands in a line");
        let removal = wait_list.pop_front().expect("a line is not empty");
        if wait_list.is_empty() {
            self.wait_lists.remove(&queue);
        }
        removal
    }

    /// Whether the queue has a pending purge, delete or move.
    pub fn has(&self, queue: QueueId) -> bool {
        self.wait_lists.contains_key(&queue)
    }

    /// Whether the queue has a pending delete.
    pub fn deletes(&self, queue: QueueId) -> bool {
        self.wait_lists.get(&queue).into_iter().flatten().any(|removal| removal.kind == Kind::Delete)
    }

    /// Whether a running move returns dead letters to the queue.
    pub fn returns_to(&self, queue: QueueId) -> bool {
        self.wait_lists.values().filter_map(VecDeque::front).any(|removal| removal.returns_to == Some(queue))
    }

    /// Whether a running sweep is about to remove this message, which makes it unavailable to other operations.
    pub fn sweeps_over(&self, key: &MessageKey) -> bool {
        // A purge also sweeps the queue's `+later` part.
        let first = |queue| self.wait_lists.get(&queue).and_then(VecDeque::front);
        let of_whole = (key.queue.part().is_some()).then(|| first(key.queue.whole())).flatten();
        first(key.queue).into_iter().chain(of_whole).any(|removal| {
            removal.running && removal.ranges.iter().any(|(from, through)| from <= key && key <= through)
        })
    }

    pub fn is_empty(&self) -> bool {
        self.wait_lists.is_empty()
    }

    pub fn drain(&mut self) -> impl Iterator<Item = Removal> {
        std::mem::take(&mut self.wait_lists).into_values().flatten()
    }
}
