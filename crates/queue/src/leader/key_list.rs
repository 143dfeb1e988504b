//! Lists the keys of a queue for operators. The blocked keys are found through locks and statuses, so listing them
//! does not read the other keys.

use std::collections::BTreeSet;

use bytes::Bytes;
use handfast_protocol::{QueueName, Timestamp, Xid};
use handfast_store::{Overlay, StoreError};

use super::context::{Reply, StepContext};
use super::limits::KEYS_LISTED_MAX;
use super::purge::full_range;
use super::queues::named;
use super::{Manager, RequestRefused, Response};
use crate::{KeyHash, MessageKey, QueueId, QueueKey};

/// A key that has messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyView {
    pub key: Bytes,
    pub messages: u64,
    /// When its first message arrived.
    pub since: Timestamp,
    pub blocked: Option<Blocked>,
}

/// Why the first message of a key cannot be received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Blocked {
    /// An active branch has received it.
    Held(Xid),
    /// A prepared branch has received it, or a committed one waits for a database (P10, Q27).
    InDoubt(Xid),
    Retry(Timestamp),
}

impl Manager {
    pub(super) fn list_keys(
        &self,
        cx: &StepContext<'_>,
        name: &QueueName,
        blocked: bool,
        after: Option<u64>,
        limit: usize,
    ) -> Reply {
        let record = named(cx, name)?;
        if !cx.state.counts_keys(record.id) {
            return Err(RequestRefused::NotKeyed { name: name.clone() }.into());
        }
        let (queue, limit) = (record.id, limit.clamp(1, KEYS_LISTED_MAX));
        let from = place_of_cursor(queue, after.map_or(0, |after| after.saturating_add(1)));
        // Each source gives one candidate more than the page takes, which shows whether another page follows.
        let locked = self.locks.range(from, full_range(queue).1).map(|(place, _)| *place);
        let mut candidates: BTreeSet<MessageKey> = locked.take(limit + 1).collect();
        for from in std::iter::once(from).chain(levels(queue).filter(|start| *start > from)) {
            candidates.extend(cx.state.scan_held(from, limit + 1));
            candidates.extend(cx.state.scan_failed(cx.store, from, limit + 1)?);
            if !blocked {
                candidates.extend(cx.state.scan_first(cx.store, from, limit + 1)?);
            }
        }
        for key in cx.state.held_keys_of(queue).chain(self.locks.keys(queue).map(|(key, _)| key)) {
            let first = cx.state.key_front(cx.store, key)?.map(|front| front.first.place_in(queue));
            candidates.extend(first.filter(|first| *first >= from));
        }
        let mut keys = Vec::new();
        for place in candidates.iter().take(limit) {
            keys.extend(self.key_view(cx, place)?.filter(|key| !blocked || key.blocked.is_some()));
        }
        let next = candidates.iter().nth(limit).map(|place| cursor_of(place) - 1);
        Ok(Some(Response::Keys { keys, next }))
    }

    /// Counts the messages of a queue that transactions hold, and those behind them in their keys.
    pub(super) fn count_behind_locks(&self, cx: &StepContext<'_>, queue: QueueId) -> Result<u64, StoreError> {
        let (from, through) = full_range(queue);
        let locked = self.locks.range(from, through).map(|(place, _)| *place);
        let (mut keys, mut count): (BTreeSet<QueueKey>, u64) = (cx.state.held_keys_of(queue).collect(), 0);
        for place in locked.chain(levels(queue).flat_map(|start| cx.state.scan_held(start, usize::MAX))) {
            match cx.state.key_of(&Overlay::new(cx.store), &place)? {
                Some((key, _)) => drop(keys.insert(key)),
                None => count += 1,
            }
        }
        for key in keys {
            count += cx.state.key_front(cx.store, key)?.map_or(0, |front| front.messages);
        }
        Ok(count)
    }

    /// Returns `None` unless the message is the first of a key.
    fn key_view(&self, cx: &StepContext<'_>, place: &MessageKey) -> Result<Option<KeyView>, StoreError> {
        let Some(message) = cx.state.message(cx.store, place)? else { return Ok(None) };
        let Some(text) = message.key_under(cx.state.order_of(place.queue)) else { return Ok(None) };
        let key = QueueKey { queue: place.queue, hash: KeyHash::of(text) };
        let Some(front) =
            cx.state.key_front(cx.store, key)?.filter(|front| front.first.place_in(place.queue) == *place)
        else {
            return Ok(None);
        };
        let not_before = cx.state.status(cx.store, place)?.not_before;
        let receiver = self.locks.branch_of(&key).and_then(|id| self.branches.get(id)).map(|branch| &branch.xid);
        let blocked = match (cx.state.holder(place).or(cx.state.key_holder(&key)), self.holder(cx, place).or(receiver))
        {
            (Some(xid), _) => Some(Blocked::InDoubt(xid.clone())),
            (None, Some(xid)) => Some(Blocked::Held(xid.clone())),
            (None, None) => (not_before > cx.now).then_some(Blocked::Retry(not_before)),
        };
        let key = Bytes::copy_from_slice(text);
        Ok(Some(KeyView { key, messages: front.messages, since: message.arrived_at, blocked }))
    }
}

/// The first position of each priority level.
fn levels(queue: QueueId) -> impl Iterator<Item = MessageKey> {
    (0..8).map(move |priority_level| MessageKey { queue, priority_level, sequence: 0 })
}

/// A page's cursor has the priority level above these bits of the sequence. JSON keeps so small a number exact.
const SEQUENCE_BITS: u32 = 48;

fn cursor_of(place: &MessageKey) -> u64 {
    u64::from(place.priority_level) << SEQUENCE_BITS | (place.sequence - place.queue.first_sequence())
}

fn place_of_cursor(queue: QueueId, cursor: u64) -> MessageKey {
    let sequence = queue.first_sequence() + cursor % (1 << SEQUENCE_BITS);
    MessageKey { queue, priority_level: (cursor >> SEQUENCE_BITS).min(8) as u8, sequence }
}
