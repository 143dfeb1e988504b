//! The messages of each order key, in order. This is the only module that writes `Front` and `Follower` records.
//!
//! Finding a follower in the store opens an iterator, which costs more than the rest of a receive. So the keys in use
//! are cached with their next followers. Every change goes to both the overlay and the cache.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use handfast_protocol::Aside;
use handfast_store::{Overlay, StoreError};

use super::keys::Key;
use super::records;
use crate::codec::{self, KeyRecord};
use crate::limits::{CACHED_FOLLOWERS_MAX, CACHED_KEYS_MAX};
use crate::{QueueKey, Turn};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct KeyLists {
    /// Contains only keys that have messages. It is cleared when it is full.
    cache: Aside<BTreeMap<QueueKey, CachedKey>>,
    cached_max: Aside<usize>,
}

#[derive(Debug, Clone)]
pub(super) struct CachedKey {
    pub record: KeyRecord,
    /// Invariant: a prefix of the turns of the key's followers.
    pub followers: VecDeque<Turn>,
}

/// The place that a message takes or leaves in its key.
pub(super) enum Place {
    Follower,
    /// With the message behind it, if any.
    First(Option<Turn>),
}

impl CachedKey {
    fn new(record: KeyRecord) -> CachedKey {
        CachedKey { record, followers: VecDeque::new() }
    }

    fn has_all_followers(&self) -> bool {
        self.followers.len() as u64 + 1 == self.record.messages
    }
}

impl KeyLists {
    pub fn new() -> KeyLists {
        KeyLists { cache: Aside::default(), cached_max: Aside(CACHED_KEYS_MAX) }
    }

    pub fn limit_cache(&mut self, keys: usize) {
        self.cached_max.0 = keys.min(CACHED_KEYS_MAX);
    }

    pub fn cached(&self) -> &BTreeMap<QueueKey, CachedKey> {
        &self.cache.0
    }

    /// Returns `None` if the key has no messages.
    pub fn record(&self, overlay: &Overlay<'_>, key: QueueKey) -> Result<Option<KeyRecord>, StoreError> {
        self.cached().get(&key).map_or_else(|| read_record(overlay, key), |cached| Ok(Some(cached.record)))
    }

    /// Returns the key's next follower after `after`.
    pub fn follower(&self, overlay: &Overlay<'_>, key: QueueKey, after: Turn) -> Result<Option<Turn>, StoreError> {
        if let Some(cached) = self.cached().get(&key) {
            let next = cached.followers.iter().copied().find(|turn| *turn > after);
            if next.is_some() || cached.has_all_followers() {
                return Ok(next);
            }
        }
        Ok(read_followers(overlay, key, after, 1)?.pop_front())
    }

    /// Returns the message before the one with this turn. The store reads only forwards, so this is an exponential
    /// search over the ranks.
    pub fn predecessor(&self, overlay: &Overlay<'_>, key: QueueKey, turn: Turn) -> Result<Option<Turn>, StoreError> {
        let Some(KeyRecord { first, .. }) = self.record(overlay, key)?.filter(|it| it.first < turn) else {
            return Ok(None);
        };
        let (mut latest, mut end, mut ranks) = (first, turn, 1);
        loop {
            let from = Turn { rank: end.rank.saturating_sub(ranks), place: None }.max(latest);
            let found = read_between(overlay, key, (from, end), CACHED_FOLLOWERS_MAX)?;
            match found.back() {
                Some(&last) if found.len() < CACHED_FOLLOWERS_MAX => return Ok(Some(last)),
                Some(&last) => (latest, ranks) = (last, (end.rank - last.rank) / 2 + 1),
                None if from == latest => return Ok(Some(latest)),
                None => (end, ranks) = (from, ranks.saturating_mul(2)),
            }
        }
    }

    pub fn insert(&mut self, overlay: &mut Overlay<'_>, key: QueueKey, turn: Turn) -> Result<Place, StoreError> {
        let Some(cached) = self.load(overlay, key)? else {
            let record = KeyRecord { first: turn, messages: 1 };
            put_record(overlay, key, &record);
            self.cache.0.insert(key, CachedKey::new(record));
            return Ok(Place::First(None));
        };
        let first = cached.record.first;
        let (place, follower) = if turn < first { (Place::First(Some(first)), first) } else { (Place::Follower, turn) };
        let at = cached.followers.partition_point(|other| *other < follower);
        if at < CACHED_FOLLOWERS_MAX && (at < cached.followers.len() || cached.has_all_followers()) {
            cached.followers.truncate(CACHED_FOLLOWERS_MAX - 1);
            cached.followers.insert(at, follower);
        }
        cached.record = KeyRecord { first: first.min(turn), messages: cached.record.messages + 1 };
        put_record(overlay, key, &cached.record);
        records::put(overlay, &Key::Follower(key, follower), codec::presence());
        Ok(place)
    }

    /// The message must be in the key.
    pub fn remove(&mut self, overlay: &mut Overlay<'_>, key: QueueKey, turn: Turn) -> Result<Place, StoreError> {
        // If more keys are in use than the cache holds, followers that are read ahead would be evicted unused.
        let read_ahead = if self.cached().contains_key(&key) { CACHED_FOLLOWERS_MAX } else { 1 };
        let missing = || records::gone(&Key::Front(key));
        let CachedKey { record, followers } = self.load(overlay, key)?.ok_or_else(missing)?;
        record.messages -= 1;
        if record.first != turn {
            followers.retain(|follower| *follower != turn);
            records::delete(overlay, &Key::Follower(key, turn));
            put_record(overlay, key, record);
            return Ok(Place::Follower);
        }
        if record.messages == 0 {
            records::delete(overlay, &Key::Front(key));
            self.cache.0.remove(&key);
            return Ok(Place::First(None));
        }
        if followers.is_empty() {
            *followers = read_followers(overlay, key, turn, record.messages.min(read_ahead as u64) as usize)?;
        }
        record.first = followers.pop_front().ok_or_else(missing)?;
        records::delete(overlay, &Key::Follower(key, record.first));
        put_record(overlay, key, record);
        Ok(Place::First(Some(record.first)))
    }

    /// Makes room for the key in the cache, and caches it unless it has no messages.
    fn load(&mut self, overlay: &Overlay<'_>, key: QueueKey) -> Result<Option<&mut CachedKey>, StoreError> {
        let cache = &mut self.cache.0;
        if cache.len() >= self.cached_max.0 && !cache.contains_key(&key) {
            cache.clear();
        }
        Ok(match cache.entry(key) {
            Entry::Occupied(cached) => Some(cached.into_mut()),
            Entry::Vacant(room) => read_record(overlay, key)?.map(|record| room.insert(CachedKey::new(record))),
        })
    }
}

fn read_record(overlay: &Overlay<'_>, key: QueueKey) -> Result<Option<KeyRecord>, StoreError> {
    records::get(overlay, &Key::Front(key), |bytes| codec::decode_key_record(bytes))
}

fn put_record(overlay: &mut Overlay<'_>, key: QueueKey, record: &KeyRecord) {
    records::put(overlay, &Key::Front(key), codec::encode_key_record(record));
}

/// The search starts behind a message that exists, so it never reads the deleted entries of a busy key.
fn read_followers(
    overlay: &Overlay<'_>,
    key: QueueKey,
    after: Turn,
    limit: usize,
) -> Result<VecDeque<Turn>, StoreError> {
    let from = Turn { place: Some(after.place.map_or((0, 0), |(level, sequence)| (level, sequence + 1))), ..after };
    read_between(overlay, key, (from, Turn { rank: u64::MAX, place: None }), limit)
}

fn read_between(
    overlay: &Overlay<'_>,
    key: QueueKey,
    (from, end): (Turn, Turn),
    limit: usize,
) -> Result<VecDeque<Turn>, StoreError> {
    let found = records::range(overlay, &Key::Follower(key, from), &Key::Follower(key, end), limit)?;
    let turn_of = |(key, _): &(Key, _)| match key {
        Key::Follower(_, turn) => *turn,
        _ => unreachable!("the range holds only keys of its kind"),
    };
    Ok(found.iter().map(turn_of).collect())
}
