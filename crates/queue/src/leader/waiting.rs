//! Receives that are waiting for a message, in one FIFO list per queue. Receives by key and by selector have their own
//! indexes, so that they block no other receive and are not all examined for each message.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use handfast_protocol::{ConnectionId, RequestId, Selector, Timestamp, UserId};

use super::batches::BatchLimits;
use super::branch::BranchId;
use crate::{KeyHash, MessageKey, QueueId};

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
    /// `None` for a receive of a single message.
    pub batch: Option<BatchLimits>,
    /// The only key that the receive accepts.
    pub key: Option<KeyHash>,
    pub selector: Option<Selector>,
    pub passes_failed: bool,
    /// Its branch takes no more messages, so it only waits for its deadline (Q61).
    pub is_barred: bool,
}

/// The waiting receives of one queue.
#[derive(Debug, Clone, Default)]
struct WaitList {
    any_key: BTreeSet<WaitId>,
    by_key: BTreeSet<(KeyHash, WaitId)>,
    by_selector: BTreeMap<Selector, BTreeSet<WaitId>>,
    /// The waits, of either kind, whose branch holds keys. They can take messages that no earlier wait can.
    holders: BTreeSet<WaitId>,
    /// Messages that may have become receivable. Recorded only while `by_key` has waits.
    available: BTreeSet<MessageKey>,
    /// The keys in `by_key` that must be examined.
    due: BTreeSet<KeyHash>,
    /// The key that was examined last. Keys take turns, because a limit may end a round early (Q39).
    examined: Option<KeyHash>,
}

impl WaitList {
    fn for_key(&self, key: KeyHash) -> impl Iterator<Item = WaitId> {
        self.by_key.range((key, WaitId(0))..=(key, WaitId(u64::MAX))).map(|(_, id)| *id)
    }

    fn len(&self) -> usize {
        self.any_key.len() + self.by_key.len() + self.by_selector.values().map(BTreeSet::len).sum::<usize>()
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Waiting {
    waiters: BTreeMap<WaitId, Waiter>,
    /// Contains only queues with waiting receives.
    wait_lists: BTreeMap<QueueId, WaitList>,
    next: u64,
}

impl Waiting {
    pub fn next_id(&mut self) -> WaitId {
        self.next += 1;
        WaitId(self.next)
    }

    /// Inserts a waiter by its id: a new waiter goes last, and one that returns without a message regains its position.
    pub fn insert(&mut self, waiter: Waiter) {
        let wait_list = self.wait_lists.entry(waiter.queue).or_default();
        if let Some(key) = waiter.key {
            wait_list.by_key.insert((key, waiter.id));
            wait_list.due.insert(key);
        } else if let Some(selector) = &waiter.selector {
            wait_list.by_selector.entry(selector.clone()).or_default().insert(waiter.id);
        } else {
            wait_list.any_key.insert(waiter.id);
        }
        self.waiters.insert(waiter.id, waiter);
    }

    pub fn remove(&mut self, id: WaitId) -> Option<Waiter> {
        let waiter = self.waiters.remove(&id)?;
        let wait_list = self.wait_lists.get_mut(&waiter.queue).expect("a waiter stands in a line");
        if let Some(key) = waiter.key {
            wait_list.by_key.remove(&(key, id));
            if wait_list.for_key(key).next().is_none() {
                wait_list.due.remove(&key);
            }
        } else if let Some(selector) = &waiter.selector {
            if wait_list.by_selector.get_mut(selector).is_some_and(|ids| ids.remove(&id) && ids.is_empty()) {
                wait_list.by_selector.remove(selector);
            }
        } else {
            wait_list.any_key.remove(&id);
        }
        wait_list.holders.remove(&id);
        if wait_list.len() == 0 {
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

    /// The queue's waiting receives in FIFO order, without those by key or selector.
    pub fn wait_list(&self, queue: QueueId) -> impl Iterator<Item = &Waiter> {
        self.wait_lists.get(&queue).into_iter().flat_map(|list| &list.any_key).map(|id| &self.waiters[id])
    }

    /// Like [`Self::wait_list`], for the receives behind `after`.
    pub fn wait_list_after(&self, queue: QueueId, after: WaitId) -> impl Iterator<Item = &Waiter> {
        let ids =
            self.wait_lists.get(&queue).into_iter().flat_map(move |list| list.any_key.range(WaitId(after.0 + 1)..));
        ids.map(|id| &self.waiters[id])
    }

    /// The queue's waiting receives by key or selector.
    pub fn choosing(&self, queue: QueueId) -> impl Iterator<Item = &Waiter> {
        let lists = self.wait_lists.get(&queue).into_iter();
        let ids =
            lists.flat_map(|list| list.by_key.iter().map(|(_, id)| id).chain(list.by_selector.values().flatten()));
        ids.map(|id| &self.waiters[id])
    }

    /// The selectors that wait on the queue, each with its first receive.
    #[inline]
    pub fn selectors(&self, queue: QueueId) -> Vec<(WaitId, Selector)> {
        let Some(list) = self.wait_lists.get(&queue).filter(|list| !list.by_selector.is_empty()) else {
            return Vec::new();
        };
        list.by_selector.iter().filter_map(|(selector, ids)| Some((*ids.first()?, selector.clone()))).collect()
    }

    /// The queue's waiting receives with this selector behind `after`, in FIFO order.
    pub fn selecting(
        &self,
        queue: QueueId,
        selector: &Selector,
        after: WaitId,
    ) -> impl Iterator<Item = &Waiter> + use<'_> {
        let ids = self.wait_lists.get(&queue).and_then(|list| list.by_selector.get(selector));
        ids.into_iter().flat_map(move |ids| ids.range(WaitId(after.0 + 1)..)).map(|id| &self.waiters[id])
    }

    /// Records that the wait's branch holds keys of `queue`. Does nothing if the wait is on another queue.
    pub fn mark_holder(&mut self, queue: QueueId, id: WaitId) {
        if self.waiters.get(&id).is_some_and(|waiter| waiter.queue == queue) {
            self.wait_lists.entry(queue).or_default().holders.insert(id);
        }
    }

    pub fn has_by_key(&self, queue: QueueId) -> bool {
        self.wait_lists.get(&queue).is_some_and(|list| !list.by_key.is_empty())
    }

    pub fn holders(&self, queue: QueueId) -> Vec<WaitId> {
        self.wait_lists.get(&queue).into_iter().flat_map(|list| &list.holders).copied().collect()
    }

    /// Records a message that may have become receivable, for the receives by key.
    pub fn note_available(&mut self, place: MessageKey) {
        if let Some(list) = self.wait_lists.get_mut(&place.queue).filter(|list| !list.by_key.is_empty()) {
            list.available.insert(place);
        }
    }

    pub fn take_available(&mut self, queue: QueueId) -> BTreeSet<MessageKey> {
        self.wait_lists.get_mut(&queue).map(|list| std::mem::take(&mut list.available)).unwrap_or_default()
    }

    /// Has the receives for this key examined, if there are any.
    pub fn recheck_key(&mut self, queue: QueueId, key: KeyHash) {
        if let Some(list) = self.wait_lists.get_mut(&queue).filter(|list| list.for_key(key).next().is_some()) {
            list.due.insert(key);
        }
    }

    pub fn recheck_keys(&mut self, queue: QueueId) {
        if let Some(list) = self.wait_lists.get_mut(&queue) {
            list.due = list.by_key.iter().map(|(key, _)| *key).collect();
        }
    }

    /// Returns the first receive for a key that must be examined. The other receives for that key wait for it.
    pub fn take_due(&mut self, queue: QueueId) -> Option<WaitId> {
        let list = self.wait_lists.get_mut(&queue)?;
        let after = list.examined.map_or(Bound::Unbounded, Bound::Excluded);
        let key = *list.due.range((after, Bound::Unbounded)).next().or(list.due.first())?;
        list.due.remove(&key);
        list.examined = Some(key);
        list.for_key(key).next()
    }

    /// Whether a receive without a selector is waiting. The others have passed over the messages that are there.
    pub fn has_unselecting(&self, queue: QueueId) -> bool {
        self.wait_lists.get(&queue).is_some_and(|list| !list.any_key.is_empty() || !list.by_key.is_empty())
    }

    pub fn count(&self, queue: QueueId) -> usize {
        self.wait_lists.get(&queue).map_or(0, WaitList::len)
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
