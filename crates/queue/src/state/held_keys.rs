//! Keys whose last transaction has committed here, but not yet at all of its databases (Q27). The key is held rather
//! than its next message, because that message may arrive only later.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use handfast_mutants::{Mutant, is};
use handfast_protocol::Xid;
use handfast_store::{Overlay, StoreError};

use super::keys::{Key, KeyKind};
use super::{State, records};
use crate::{KeyHash, MessageKey, QueueId, QueueKey, codec};

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct HeldKeys {
    by_branch: BTreeMap<Xid, Vec<QueueKey>>,
    /// Invariant: exactly the keys in `by_branch`. Nobody receives from a held key, so it has one holder.
    holders: BTreeMap<QueueKey, Xid>,
}

impl HeldKeys {
    pub(super) fn open(overlay: &Overlay<'_>) -> Result<HeldKeys, StoreError> {
        let mut held = HeldKeys::default();
        for (key, value) in records::all(overlay, KeyKind::HeldKeys)? {
            let keys = codec::decode_held_keys(&value).map_err(|cause| records::unreadable(&key, &cause))?;
            let Key::HeldKeys(xid) = key else { unreachable!("the range holds only keys of its kind") };
            held.add(xid, keys);
        }
        Ok(held)
    }

    pub(super) fn has_branch(&self, xid: &Xid) -> bool {
        self.by_branch.contains_key(xid)
    }

    pub(super) fn branches_after(&self, after: Option<&Xid>) -> impl Iterator<Item = &Xid> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.by_branch.range::<Xid, _>((start, Bound::Unbounded)).map(|(xid, _)| xid)
    }

    fn add(&mut self, xid: Xid, keys: Vec<QueueKey>) {
        self.holders.extend(keys.iter().map(|key| (*key, xid.clone())));
        self.by_branch.insert(xid, keys);
    }
}

impl State {
    /// Holds the keys of the messages that a branch has received. The messages must still exist.
    pub(super) fn hold_keys<'a>(
        &mut self,
        overlay: &mut Overlay<'_>,
        xid: &Xid,
        received: impl Iterator<Item = &'a MessageKey>,
    ) -> Result<(), StoreError> {
        let mut keys = BTreeSet::new();
        for place in received.filter(|place| self.order_of(place.queue).is_keyed()) {
            keys.extend(self.key_of(overlay, place)?);
        }
        if !keys.is_empty() && !is(Mutant::ReleasesKeyEarly) {
            let keys: Vec<QueueKey> = keys.into_iter().collect();
            records::put(overlay, &Key::HeldKeys(xid.clone()), codec::encode_held_keys(&keys));
            self.held_keys.add(xid.clone(), keys);
        }
        Ok(())
    }

    pub(super) fn release_keys(&mut self, overlay: &mut Overlay<'_>, xid: &Xid) -> Result<(), StoreError> {
        let Some(keys) = self.held_keys.by_branch.remove(xid) else { return Ok(()) };
        records::delete(overlay, &Key::HeldKeys(xid.clone()));
        keys.into_iter().try_for_each(|key| {
            self.held_keys.holders.remove(&key);
            self.announce_key(overlay, key)
        })
    }

    /// The committed branch for whose databases the key waits.
    pub fn key_holder(&self, key: &QueueKey) -> Option<&Xid> {
        self.held_keys.holders.get(key)
    }

    pub fn held_keys_of(&self, queue: QueueId) -> impl Iterator<Item = QueueKey> {
        let at = |byte| QueueKey { queue, hash: KeyHash([byte; 16]) };
        self.held_keys.holders.range(at(0)..=at(u8::MAX)).map(|(key, _)| *key)
    }
}
