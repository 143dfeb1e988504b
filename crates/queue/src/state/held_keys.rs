//! Keys that a transaction holds durably: while its branch is prepared, and after its commit here until its databases
//! have committed (Q27). The key is held rather than its next message, because that message may arrive only later.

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
    /// The keys of a prepared branch follow from its messages, so only those of committed ones are stored.
    prepared: Holders,
    committed: Holders,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Holders {
    by_branch: BTreeMap<Xid, Vec<QueueKey>>,
    /// Invariant: exactly the keys in `by_branch`. Only branches from below level 33 share a key.
    by_key: BTreeMap<QueueKey, BTreeSet<Xid>>,
}

impl Holders {
    fn add(&mut self, xid: &Xid, keys: Vec<QueueKey>) {
        if !keys.is_empty() {
            keys.iter().for_each(|key| _ = self.by_key.entry(*key).or_default().insert(xid.clone()));
            self.by_branch.insert(xid.clone(), keys);
        }
    }

    fn remove(&mut self, xid: &Xid) -> Vec<QueueKey> {
        let keys = self.by_branch.remove(xid).unwrap_or_default();
        for key in &keys {
            if self.by_key.get_mut(key).is_some_and(|holders| holders.remove(xid) && holders.is_empty()) {
                self.by_key.remove(key);
            }
        }
        keys
    }
}

impl HeldKeys {
    /// Whether a committed branch holds keys.
    pub(super) fn has_branch(&self, xid: &Xid) -> bool {
        self.committed.by_branch.contains_key(xid)
    }

    pub(super) fn branches_after(&self, after: Option<&Xid>) -> impl Iterator<Item = &Xid> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.committed.by_branch.range::<Xid, _>((start, Bound::Unbounded)).map(|(xid, _)| xid)
    }

    pub(super) fn awaits_databases(&self, key: &QueueKey) -> bool {
        self.committed.by_key.contains_key(key)
    }
}

impl State {
    /// The last step of [`State::open`].
    pub(super) fn open_held_keys(&mut self, overlay: &Overlay<'_>) -> Result<(), StoreError> {
        for (key, value) in records::all(overlay, KeyKind::HeldKeys)? {
            let keys = codec::decode_held_keys(&value).map_err(|cause| records::unreadable(&key, &cause))?;
            let Key::HeldKeys(xid) = key else { unreachable!("the range holds only keys of its kind") };
            self.held_keys.committed.add(&xid, keys);
        }
        let prepared = Vec::from_iter(self.branches.prepared().map(|(xid, _)| xid.clone()));
        prepared.iter().try_for_each(|xid| self.hold_prepared_keys(overlay, xid))
    }

    pub(super) fn hold_prepared_keys(&mut self, overlay: &Overlay<'_>, xid: &Xid) -> Result<(), StoreError> {
        let keys = self.keys_among(overlay, self.branches.get(xid).into_iter().flat_map(|branch| &branch.receives))?;
        self.held_keys.prepared.add(xid, keys);
        Ok(())
    }

    /// Follows the commit or rollback of a prepared branch.
    pub(super) fn release_prepared_keys(&mut self, overlay: &Overlay<'_>, xid: &Xid) -> Result<(), StoreError> {
        self.held_keys.prepared.remove(xid).into_iter().try_for_each(|key| self.announce_key(overlay, key))
    }

    /// Holds the keys of the messages that a committing branch has received. The messages must still exist.
    pub(super) fn hold_keys<'a>(
        &mut self,
        overlay: &mut Overlay<'_>,
        xid: &Xid,
        received: impl Iterator<Item = &'a MessageKey>,
    ) -> Result<(), StoreError> {
        let keys = self.keys_among(overlay, received.filter(|place| self.counts_keys(place.queue)))?;
        if !keys.is_empty() && !is(Mutant::ReleasesKeyEarly) {
            records::put(overlay, &Key::HeldKeys(xid.clone()), codec::encode_held_keys(&keys));
            self.held_keys.committed.add(xid, keys);
        }
        Ok(())
    }

    /// Includes keys that do not count yet, so that they are held once they do.
    fn keys_among<'a>(
        &self,
        overlay: &Overlay<'_>,
        places: impl Iterator<Item = &'a MessageKey>,
    ) -> Result<Vec<QueueKey>, StoreError> {
        let mut keys = BTreeSet::new();
        for place in places {
            let hash = self.read_removable(overlay, place)?.and_then(|message| message.key_hash);
            keys.extend(hash.map(|hash| QueueKey { queue: place.queue, hash }));
        }
        Ok(keys.into_iter().collect())
    }

    pub(super) fn release_keys(&mut self, overlay: &mut Overlay<'_>, xid: &Xid) -> Result<(), StoreError> {
        let keys = self.held_keys.committed.remove(xid);
        if !keys.is_empty() {
            records::delete(overlay, &Key::HeldKeys(xid.clone()));
        }
        keys.into_iter().try_for_each(|key| self.announce_key(overlay, key))
    }

    /// The prepared branch that holds the key, or the committed one for whose databases the key waits.
    pub fn key_holder(&self, key: &QueueKey) -> Option<&Xid> {
        let HeldKeys { prepared, committed } = &self.held_keys;
        prepared.by_key.get(key).or_else(|| committed.by_key.get(key))?.first()
    }

    pub fn held_keys(&self) -> impl Iterator<Item = &QueueKey> {
        self.held_keys.prepared.by_key.keys().chain(self.held_keys.committed.by_key.keys())
    }

    pub fn held_keys_of(&self, queue: QueueId) -> impl Iterator<Item = QueueKey> {
        let HeldKeys { prepared, committed } = &self.held_keys;
        let all = [prepared, committed].into_iter();
        all.flat_map(move |holders| holders.by_key.range(QueueKey::all_of(queue))).map(|(key, _)| *key)
    }
}

impl QueueKey {
    pub(crate) fn all_of(queue: QueueId) -> std::ops::RangeInclusive<QueueKey> {
        let at = |byte| QueueKey { queue, hash: KeyHash([byte; 16]) };
        at(0)..=at(u8::MAX)
    }
}
