//! Dispatch of messages with keys, of which one transaction at a time holds any.
//!
//! The state says which message is the first of its key (Q16), and any receive may take that one. The branch that has it
//! may go on with its followers. The window holds every free first message up to its frontier. It may also hold
//! followers that have just arrived or were returned, so an entry is checked against the state before its dispatch,
//! unless a refill has read it as a first message.

use std::collections::{BTreeMap, BTreeSet};

use handfast_mutants::{Mutant, is};
use handfast_protocol::Order;
use handfast_store::{Overlay, StoreError};

use super::branch::BranchId;
use super::context::StepContext;
use super::dispatch::{Found, Search};
use super::in_flight::Continuation;
use super::window::WindowEntry;
use super::{Manager, RequestRefused};
use crate::{Command, KeyHash, MessageKey, QueueId, QueueKey, Turn};

/// The keys that one branch holds in one queue.
#[derive(Debug, Clone, Default)]
pub(super) struct BranchKeys {
    /// For each key, the message up to which the branch is known to have received all.
    last: BTreeMap<KeyHash, Option<Turn>>,
    /// The keys whose next message has not been looked up. Most branches never receive again, so the lookup is lazy.
    unsearched: BTreeSet<KeyHash>,
    /// The next messages that were found.
    followers: BTreeSet<MessageKey>,
}

impl Manager {
    pub(super) fn serve_by_key(&mut self, cx: &mut StepContext<'_>, search: &mut Search) -> Result<(), StoreError> {
        let queue = search.queue;
        if !self.waiting.has_by_key(queue) {
            return Ok(());
        }
        for place in self.waiting.take_available(queue) {
            if let Some((key, _)) = cx.state.key_of(&Overlay::new(cx.store), &place)? {
                self.waiting.recheck_key(queue, key.hash);
            }
        }
        if let Some(wait) = self.overdue(cx, queue) {
            self.serve_one(cx, search, wait, true)?;
        }
        while self.gate(cx, queue).has_room()
            && let Some(wait) = self.waiting.take_due(queue)
        {
            self.serve_one(cx, search, wait, false)?;
        }
        Ok(())
    }

    /// Finds the next message for a receive: the first in the queue that its branch may take. While other receives
    /// wait, followers are preferred, so that a batch takes few keys and leaves the rest to them.
    pub(super) fn next_for_branch(
        &mut self,
        cx: &mut StepContext<'_>,
        search: &mut Search,
        only: Option<KeyHash>,
    ) -> Result<Option<Found>, StoreError> {
        let (queue, branch) = (search.queue, search.branch);
        if let Some(hash) = only {
            let Some(place) = self.next_of_key(cx, branch, QueueKey { queue, hash })? else { return Ok(None) };
            return self.examine_at(cx, place, search);
        }
        loop {
            let follower = self.next_follower(cx, branch, queue)?;
            if follower.is_none() || self.waiting.wait_list(queue).all(|waiter| waiter.branch == branch) {
                let first = self.next_receivable(cx, search, follower)?;
                if first.is_some() || search.is_awaiting || search.unfinished {
                    return Ok(first);
                }
            }
            let Some(place) = follower else { return Ok(None) };
            let found = self.examine_at(cx, place, search)?;
            if found.is_some() {
                return Ok(found);
            }
            self.keys_of(branch, queue).expect("it has a follower").followers.remove(&place);
        }
    }

    /// Returns the first known follower of the messages that the branch holds.
    fn next_follower(
        &mut self,
        cx: &StepContext<'_>,
        branch: Option<BranchId>,
        queue: QueueId,
    ) -> Result<Option<MessageKey>, StoreError> {
        while let Some(hash) = self.keys_of(branch, queue).and_then(|keys| keys.unsearched.pop_first()) {
            let next = self.next_of_key(cx, branch, QueueKey { queue, hash })?;
            self.keys_of(branch, queue).expect("it has a key").followers.extend(next);
        }
        Ok(self.keys_of(branch, queue).and_then(|keys| keys.followers.first().copied()))
    }

    /// A key that had no receivable follower earlier may have one now. Returns whether the branch has keys.
    pub(super) fn recheck_followers(&mut self, search: &Search) -> bool {
        self.keys_of(search.branch, search.queue).map(|keys| keys.unsearched.extend(keys.last.keys())).is_some()
    }

    /// Returns the only message of `key` that the branch may receive next, unless it names another one. That message may
    /// be locked or delayed.
    pub(super) fn next_of_key(
        &mut self,
        cx: &StepContext<'_>,
        branch: Option<BranchId>,
        key: QueueKey,
    ) -> Result<Option<MessageKey>, StoreError> {
        if self.awaits_key(cx, key, branch) {
            return Ok(None);
        }
        let mut last = self.keys_of(branch, key.queue).and_then(|keys| *keys.last.get(&key.hash)?);
        loop {
            let next = match last {
                Some(last) => cx.state.next_of_key(cx.store, key, last)?,
                None => cx.state.key_front(cx.store, key)?.map(|front| front.first),
            };
            let place = next.map(|turn| turn.place_in(key.queue));
            if !place.is_some_and(|place| self.locks.is_held_by(&place, branch)) {
                return Ok(place);
            }
            last = next;
            self.keys_of(branch, key.queue).map(|keys| keys.last.insert(key.hash, last));
        }
    }

    /// Whether a transaction other than `branch` holds the key.
    pub(super) fn is_key_held(&self, cx: &StepContext<'_>, key: QueueKey, branch: Option<BranchId>) -> bool {
        let is_locked = self.locks.excludes(&key, branch) && !is(Mutant::IgnoresKeyLocks);
        (is_locked || cx.state.key_holder(&key).is_some()) && !is(Mutant::PassesLockedKey)
    }

    /// Like [`Manager::is_key_held`], and has the key's first message announced at the release.
    fn awaits_key(&mut self, cx: &StepContext<'_>, key: QueueKey, branch: Option<BranchId>) -> bool {
        let is_held = self.is_key_held(cx, key, branch);
        if is_held {
            self.locks.await_key(&key);
        }
        is_held
    }

    pub(super) fn announce_released_keys(&mut self, cx: &StepContext<'_>) -> Result<(), StoreError> {
        while let Some(key) = self.locks.released_keys.pop() {
            if let Some(front) = cx.state.key_front(cx.store, key)? {
                self.arrive(cx, front.first.place_in(key.queue), WindowEntry::Unread);
            }
        }
        Ok(())
    }

    /// Examines a message that was not found through the window.
    fn examine_at(
        &mut self,
        cx: &mut StepContext<'_>,
        place: MessageKey,
        search: &mut Search,
    ) -> Result<Option<Found>, StoreError> {
        let found = self.examine(cx, place, WindowEntry::Unread, search)?;
        if found.is_some() || self.locks.contains(&place) {
            self.ready.touch(place.queue, |window| window.forget(&place));
        }
        Ok(found)
    }

    /// Examines an entry of the window. A message with a key that is skipped here returns to the window when it moves
    /// up, when its retry delay ends, or when its key is released.
    pub(super) fn examine_first(
        &mut self,
        cx: &mut StepContext<'_>,
        place: MessageKey,
        entry: WindowEntry,
        search: &mut Search,
    ) -> Result<Option<Found>, StoreError> {
        let is_verified = matches!(entry, WindowEntry::Read(_)) || is(Mutant::PassesLockedKey);
        let Some(found) = self.examine(cx, place, entry, search)? else { return Ok(None) };
        let Some(hash) = cx.state.key_hash(&place, &found.1.message) else { return Ok(Some(found)) };
        let is_first = is_verified || cx.state.is_first(cx.store, &place)?;
        Ok((is_first && !self.awaits_key(cx, QueueKey { queue: place.queue, hash }, None)).then_some(found))
    }

    /// Records that a branch has received a message of a key, so that its other waiting receives may take the next one.
    /// A message without a key also lets those pass `max-active` (Q39).
    pub(super) fn hold_key(&mut self, id: BranchId, place: MessageKey, key: Option<(KeyHash, Turn)>) {
        let Some(branch) = self.branches.get_mut(id) else { return };
        let keys = branch.keys.entry(place.queue).or_default();
        if let Some((hash, turn)) = key {
            self.locks.lock_key(&place, Some(id), (QueueKey { queue: place.queue, hash }, turn));
            keys.last.entry(hash).or_default();
            keys.followers.remove(&place);
            keys.unsearched.insert(hash);
        }
        for wait in &branch.waits {
            self.waiting.mark_holder(place.queue, *wait);
            self.dirty_queues.insert(place.queue);
        }
    }

    fn keys_of(&mut self, branch: Option<BranchId>, queue: QueueId) -> Option<&mut BranchKeys> {
        self.branches.get_mut(branch?)?.keys.get_mut(&queue)
    }

    /// Refuses the waiting receives whose key or selector the queue's new order does not allow.
    pub(super) fn end_waits_by_key(&mut self, cx: &mut StepContext<'_>, queue: QueueId) {
        let Some(record) = cx.state.queue(queue) else { return };
        let name = record.name.clone();
        if record.order() == Order::Strict {
            let refused = RequestRefused::ChoiceInStrictOrder { name };
            self.end_waits(cx, queue, |waiter| waiter.selector.is_some() || waiter.key.is_some(), &refused);
        } else if !cx.state.counts_keys(queue) {
            self.end_waits(cx, queue, |waiter| waiter.key.is_some(), &RequestRefused::NotKeyed { name });
        }
    }

    /// Proposes the next step for a queue with messages from below level 33 (Q71), unless it needs none.
    pub(super) fn index_keys(&mut self, cx: &mut StepContext<'_>, queue: QueueId) {
        if cx.state.is_indexing(queue) {
            self.in_flight.propose(cx.out, Command::IndexKeys { queue }, Continuation::IndexKeys { queue });
        }
    }

    /// Discards what searches know of a queue, after a key has gained a message before its end.
    pub(super) fn keys_reordered(&mut self, queue: QueueId) {
        for id in BTreeSet::from_iter(self.locks.keys(queue).map(|(_, branch)| branch)) {
            if let Some(keys) = self.keys_of(id, queue) {
                keys.last.values_mut().for_each(|last| *last = None);
                (keys.unsearched, keys.followers) = (keys.last.keys().copied().collect(), BTreeSet::new());
            }
        }
        self.waiting.recheck_keys(queue);
        self.cursors.rewind(queue);
        self.search_anew(queue);
    }
}
