//! Message locks held by active branches and in-flight commands. The locks of prepared branches are in the durable
//! state.

use std::collections::{BTreeMap, BTreeSet};

use handfast_protocol::Timestamp;

use super::branch::BranchId;
use crate::command::RemovalFate;
use crate::{MessageKey, QueueId};

/// The holder of a locked message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    Branch(BranchId),
    /// An in-flight command that removes the message or counts an attempt, or the probe before such a command.
    Command,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Lock {
    pub owner: Owner,
    /// Set if a purge skipped the locked message: what to do with it once it is unlocked (P17).
    pub purge: Option<RemovalFate>,
    /// When a branch received the message. It has no meaning for a command.
    pub since: Timestamp,
}

/// All locks, in the order of the messages.
#[derive(Debug, Clone, Default)]
pub(super) struct Locks {
    held: BTreeMap<MessageKey, Lock>,
    /// Contains only queues with locks.
    by_queue: BTreeMap<QueueId, usize>,
    /// The messages of rollbacks that are not complete, and of lost consumers. They may return to their positions.
    returning: BTreeSet<MessageKey>,
}

impl Locks {
    pub fn lock(&mut self, key: MessageKey, owner: Owner) {
        self.lock_since(key, owner, Timestamp::default());
    }

    pub fn lock_since(&mut self, key: MessageKey, owner: Owner, since: Timestamp) {
        let before = self.held.insert(key, Lock { owner, purge: None, since });
        assert!(before.is_none(), "{key:?} is locked by {before:?} and was given to {owner:?}");
        *self.by_queue.entry(key.queue).or_default() += 1;
    }

    /// Transfers a lock to another owner, preserving any pending purge.
    pub fn pass_on(&mut self, key: &MessageKey, owner: Owner) {
        let lock = self.held.get_mut(key).expect("only what is locked is passed on");
        lock.owner = owner;
    }

    pub fn note_returning(&mut self, key: MessageKey) {
        self.returning.insert(key);
    }

    pub fn is_returning(&self, key: &MessageKey) -> bool {
        self.returning.contains(key)
    }

    pub fn release(&mut self, key: &MessageKey) -> Lock {
        let lock = self.held.remove(key).expect("whoever unlocks a message has locked it");
        self.returning.remove(key);
        let count = self.by_queue.get_mut(&key.queue).expect("a queue with a lock is counted");
        *count -= 1;
        if *count == 0 {
            self.by_queue.remove(&key.queue);
        }
        lock
    }

    pub fn contains(&self, key: &MessageKey) -> bool {
        self.held.contains_key(key)
    }

    pub fn get(&self, key: &MessageKey) -> Option<&Lock> {
        self.held.get(key)
    }

    pub fn get_mut(&mut self, key: &MessageKey) -> Option<&mut Lock> {
        self.held.get_mut(key)
    }

    pub fn count(&self, queue: QueueId) -> usize {
        self.by_queue.get(&queue).copied().unwrap_or(0)
    }

    /// The queue's messages that a rollback is returning, in order.
    pub fn returning(&self, queue: QueueId) -> impl Iterator<Item = MessageKey> {
        let (from, through) = super::purge::full_range(queue);
        self.returning.range(from..=through).copied()
    }

    pub fn len(&self) -> usize {
        self.held.len()
    }

    pub fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// Returns the locks in `from..=through`.
    pub fn range(&self, from: MessageKey, through: MessageKey) -> impl Iterator<Item = (&MessageKey, &Lock)> {
        // A range that ends before it starts is empty here, not an error.
        self.held.range(from..).take_while(move |(key, _)| **key <= through)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&MessageKey, &Lock)> {
        self.held.iter()
    }
}
