//! Message locks held by active branches and in-flight commands. The locks of prepared branches are in the durable
//! state.

use std::collections::{BTreeMap, BTreeSet};

use handfast_protocol::Timestamp;

use super::branch::BranchId;
use crate::command::RemovalFate;
use crate::{MessageKey, QueueId, QueueKey, Turn};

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
    /// The key that the lock holds too, with the message's turn.
    pub key: Option<(QueueKey, Turn)>,
}

/// The lock on a key. It lasts until each message of its holder has left or returned.
#[derive(Debug, Clone, Copy)]
struct KeyLock {
    /// `None` after the rollback of a prepared branch.
    branch: Option<BranchId>,
    messages: usize,
    /// Whether a search has skipped the key, and must be told of its release.
    is_awaited: bool,
}

/// All locks, in the order of the messages.
#[derive(Debug, Clone, Default)]
pub(super) struct Locks {
    held: BTreeMap<MessageKey, Lock>,
    /// Contains only queues with locks.
    by_queue: BTreeMap<QueueId, usize>,
    /// The messages of rollbacks that are not complete, and of lost consumers. They may return to their positions.
    returning: BTreeSet<MessageKey>,
    /// The messages without a key that have failed before.
    retried: BTreeSet<MessageKey>,
    keys: BTreeMap<QueueKey, KeyLock>,
    /// The awaited keys that were released in this step.
    pub released_keys: Vec<QueueKey>,
}

impl Locks {
    pub fn lock(&mut self, key: MessageKey, owner: Owner) {
        self.lock_since(key, owner, Timestamp::default());
    }

    pub fn lock_since(&mut self, key: MessageKey, owner: Owner, since: Timestamp) {
        let before = self.held.insert(key, Lock { owner, purge: None, since, key: None });
        assert!(before.is_none(), "{key:?} is locked by {before:?} and was given to {owner:?}");
        *self.by_queue.entry(key.queue).or_default() += 1;
    }

    /// Extends the lock of a message to its key.
    pub fn lock_key(&mut self, place: &MessageKey, branch: Option<BranchId>, (key, turn): (QueueKey, Turn)) {
        self.held.get_mut(place).expect("the message is locked first").key = Some((key, turn));
        self.keys.entry(key).or_insert(KeyLock { branch, messages: 0, is_awaited: false }).messages += 1;
    }

    /// Whether the key is locked, and not by `branch`.
    pub fn excludes(&self, key: &QueueKey, branch: Option<BranchId>) -> bool {
        self.keys.get(key).is_some_and(|lock| branch.is_none() || lock.branch != branch)
    }

    pub fn branch_of(&self, key: &QueueKey) -> Option<BranchId> {
        self.keys.get(key)?.branch
    }

    pub fn await_key(&mut self, key: &QueueKey) {
        self.keys.get_mut(key).into_iter().for_each(|lock| lock.is_awaited = true);
    }

    /// The locked keys of a queue, each with its branch.
    pub fn keys(&self, queue: QueueId) -> impl Iterator<Item = (QueueKey, Option<BranchId>)> {
        self.keys.range(QueueKey::all_of(queue)).map(|(key, lock)| (*key, lock.branch))
    }

    pub fn is_held_by(&self, key: &MessageKey, branch: Option<BranchId>) -> bool {
        branch.is_some_and(|branch| self.get(key).is_some_and(|lock| lock.owner == Owner::Branch(branch)))
    }

    pub fn note_retried(&mut self, key: MessageKey) {
        self.retried.insert(key);
    }

    pub fn retried(&self, queue: QueueId) -> impl Iterator<Item = MessageKey> {
        let (from, through) = super::purge::full_range(queue);
        self.retried.range(from..=through).copied()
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
        self.retried.remove(key);
        if let Some((key, _)) = lock.key {
            let held = self.keys.get_mut(&key).expect("a key is locked with its message");
            held.messages -= 1;
            if held.messages == 0 {
                self.released_keys.extend(held.is_awaited.then_some(key));
                self.keys.remove(&key);
            }
        }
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
        self.held.is_empty() && self.keys.is_empty()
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
