//! The storage keys of the coordinator's records. All are in [`Family::State`](handfast_store::Family), under their own
//! prefix bytes. `docs/internals/formats.md` has the layout, value and lifetime of each.

use bytes::Bytes;
use handfast_protocol::{GlobalId, Incarnation, ResourceName};
use uuid::Uuid;

/// The kinds of records. The discriminant is the first byte of their keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(super) enum KeyKind {
    Identity = 0xC0,
    Resource = 0xC1,
    Transaction = 0xC2,
    Outcome = 0xC3,
    Order = 0xC4,
    Horizon = 0xC5,
    History = 0xC6,
    Commit = 0xC7,
    Epoch = 0xC8,
    Dropped = 0xC9,
    Restore = 0xCA,
    Complete = 0xCB,
    Confirmed = 0xCC,
}

impl KeyKind {
    #[cfg(test)]
    pub const ALL: [KeyKind; 13] = [
        KeyKind::Identity,
        KeyKind::Resource,
        KeyKind::Transaction,
        KeyKind::Outcome,
        KeyKind::Order,
        KeyKind::Horizon,
        KeyKind::History,
        KeyKind::Commit,
        KeyKind::Epoch,
        KeyKind::Dropped,
        KeyKind::Restore,
        KeyKind::Complete,
        KeyKind::Confirmed,
    ];

    fn key(self, rest: &[u8]) -> Bytes {
        [&[self as u8], rest].concat().into()
    }

    /// The first key of this kind.
    pub fn start(self) -> Bytes {
        self.key(&[])
    }

    /// The first key that is above every key of this kind.
    pub fn end(self) -> Bytes {
        Bytes::copy_from_slice(&[self as u8 + 1])
    }
}

pub(super) fn identity() -> Bytes {
    KeyKind::Identity.start()
}

pub(super) fn epoch(epoch: u64) -> Bytes {
    KeyKind::Epoch.key(&epoch.to_be_bytes())
}

pub(super) fn resource(name: &ResourceName) -> Bytes {
    KeyKind::Resource.key(name.as_str().as_bytes())
}

pub(super) fn dropped(name: &ResourceName) -> Bytes {
    KeyKind::Dropped.key(name.as_str().as_bytes())
}

pub(super) fn restore() -> Bytes {
    KeyKind::Restore.start()
}

pub(super) fn complete((database, incarnation): (Uuid, Incarnation)) -> Bytes {
    KeyKind::Complete.key(&[database.as_bytes().as_slice(), &incarnation.0.to_be_bytes()].concat())
}

pub(super) fn read_complete(key: &[u8]) -> Option<(Uuid, Incarnation)> {
    let (database, incarnation) = key.get(1..)?.split_first_chunk()?;
    Some((Uuid::from_bytes(*database), Incarnation(u64::from_be_bytes(incarnation.try_into().ok()?))))
}

pub(super) fn transaction(id: GlobalId) -> Bytes {
    KeyKind::Transaction.key(&id.to_bytes())
}

pub(super) fn outcome(id: GlobalId) -> Bytes {
    KeyKind::Outcome.key(&id.to_bytes())
}

pub(super) fn order(ordinal: u64) -> Bytes {
    KeyKind::Order.key(&ordinal.to_be_bytes())
}

pub(super) fn history(series: u64) -> Bytes {
    KeyKind::History.key(&series.to_be_bytes())
}

pub(super) fn confirmed(series: u64) -> Bytes {
    KeyKind::Confirmed.key(&series.to_be_bytes())
}

pub(super) fn commit(series: u64, slot: u64) -> Bytes {
    KeyKind::Commit.key([series.to_be_bytes(), slot.to_be_bytes()].as_flattened())
}

pub(super) fn horizon() -> Bytes {
    KeyKind::Horizon.start()
}

/// Extracts the gtrid from a transaction key or an outcome key.
pub(super) fn read_id(key: &[u8]) -> Option<GlobalId> {
    GlobalId::from_bytes(key.get(1..)?)
}

/// Extracts the name from a resource key.
pub(super) fn read_name(key: &[u8]) -> Option<ResourceName> {
    ResourceName::new(std::str::from_utf8(key.get(1..)?).ok()?).ok()
}
