//! Lists the keys of a keyed queue for operators. The blocked keys are found through locks and statuses, so listing them
//! does not read the other keys.

use std::collections::BTreeSet;

use bytes::Bytes;
use handfast_protocol::{QueueName, Timestamp, Xid};
use handfast_store::{Overlay, StoreError};

use super::context::{Reply, StepContext};
use super::limits::KEYS_LISTED_MAX;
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
        if !record.order().is_keyed() {
            return Err(RequestRefused::NotKeyed { name: name.clone() }.into());
        }
        let (limit, at) = (limit.clamp(1, KEYS_LISTED_MAX), |sequence| MessageKey::keyed(record.id, sequence));
        let from = at(after.map_or(0, |after| after.saturating_add(1)));
        // Each source gives one candidate more than the page takes, which shows whether another page follows.
        let locked = self.locks.range(from, at(u64::MAX)).map(|(place, _)| *place);
        let mut candidates: BTreeSet<MessageKey> = locked.take(limit + 1).collect();
        candidates.extend(cx.state.scan_held(from, limit + 1));
        candidates.extend(cx.state.scan_failed(cx.store, from, limit + 1)?);
        for key in cx.state.held_keys_of(record.id) {
            candidates
                .extend(cx.state.key_front(cx.store, key)?.map(|front| front.first).filter(|first| *first >= from));
        }
        if !blocked {
            candidates.extend(cx.state.scan_first(cx.store, record.id, after.map(at), limit + 1)?);
        }
        let mut keys = Vec::new();
        for place in candidates.iter().take(limit) {
            keys.extend(self.key_view(cx, place)?.filter(|key| !blocked || key.blocked.is_some()));
        }
        let next = candidates.iter().nth(limit).map(|place| place.sequence - 1);
        Ok(Some(Response::Keys { keys, next }))
    }

    /// Counts the messages of a keyed queue that transactions hold, and those behind them in their keys.
    pub(super) fn count_behind_locks(&self, cx: &StepContext<'_>, queue: QueueId) -> Result<u64, StoreError> {
        let at = |sequence| MessageKey::keyed(queue, sequence);
        let locked = self.locks.range(at(0), at(u64::MAX)).map(|(place, _)| *place);
        let (mut keys, mut count): (BTreeSet<QueueKey>, u64) = (cx.state.held_keys_of(queue).collect(), 0);
        for place in locked.chain(cx.state.scan_held(at(0), usize::MAX)) {
            match cx.state.key_of(&Overlay::new(cx.store), &place)? {
                Some(key) => drop(keys.insert(key)),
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
        let Some(front) = cx.state.key_front(cx.store, key)?.filter(|front| front.first == *place) else {
            return Ok(None);
        };
        let not_before = cx.state.status(cx.store, place)?.not_before;
        let blocked = match (cx.state.holder(place).or(cx.state.key_holder(&key)), self.holder(cx, place)) {
            (Some(xid), _) => Some(Blocked::InDoubt(xid.clone())),
            (None, Some(xid)) => Some(Blocked::Held(xid.clone())),
            (None, None) => (not_before > cx.now).then_some(Blocked::Retry(not_before)),
        };
        let key = Bytes::copy_from_slice(text);
        Ok(Some(KeyView { key, messages: front.messages, since: message.arrived_at, blocked }))
    }
}
