//! The structure of the global transaction ids (gtrids) that a Handfast coordinator issues.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use uuid::Uuid;

use crate::{Bqual, Gtrid, Xid, text};

/// Identifies a coordinator: 16 random bytes, generated when its data directory is created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CoordinatorId(pub Uuid);

/// A random 64-bit value that is regenerated whenever a data directory is found to be a restored or cloned copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation(pub u64);

/// A global transaction id issued by a Handfast coordinator. Ids are never reused, because the epoch increases with
/// each leadership term and the sequence with each transaction.
///
/// The 40-byte big-endian encoding sorts in the same order as this struct, so marker rows can be deleted by range.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GlobalId {
    pub coordinator: CoordinatorId,
    pub incarnation: Incarnation,
    pub epoch: u64,
    pub sequence: u64,
}

/// The error returned when a string or an xid does not contain a valid [`GlobalId`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a transaction id of the form COORDINATOR-INCARNATION-EPOCH-SEQUENCE")]
pub struct GlobalIdError(pub String);

impl GlobalId {
    /// The length of the binary encoding: 16 + 8 + 8 + 8 bytes.
    pub const BYTES: usize = 40;

    pub fn to_gtrid(self) -> Gtrid {
        Gtrid::new(Bytes::copy_from_slice(&self.to_bytes())).expect("40 bytes are below the limit of 64")
    }

    /// Returns the xid of this transaction's branch with the given qualifier.
    pub fn branch(self, bqual: Bqual) -> Xid {
        Xid { format_id: Xid::FORMAT_HANDFAST, gtrid: self.to_gtrid(), bqual }
    }

    /// Returns the branch's global id if any Handfast coordinator issued the xid.
    pub(crate) fn of(xid: &Xid) -> Option<GlobalId> {
        let is_ours = xid.format_id == Xid::FORMAT_HANDFAST;
        if is_ours { GlobalId::from_bytes(xid.gtrid.as_bytes()) } else { None }
    }

    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[..16].copy_from_slice(self.coordinator.0.as_bytes());
        bytes[16..24].copy_from_slice(&self.incarnation.0.to_be_bytes());
        bytes[24..32].copy_from_slice(&self.epoch.to_be_bytes());
        bytes[32..].copy_from_slice(&self.sequence.to_be_bytes());
        bytes
    }

    /// Decodes the binary encoding. Returns `None` unless `bytes` is exactly [`GlobalId::BYTES`] long.
    pub fn from_bytes(bytes: &[u8]) -> Option<GlobalId> {
        let bytes: &[u8; Self::BYTES] = bytes.try_into().ok()?;
        let word = |at: usize| Some(u64::from_be_bytes(bytes[at..at + 8].try_into().ok()?));
        Some(GlobalId {
            coordinator: CoordinatorId(Uuid::from_slice(&bytes[..16]).ok()?),
            incarnation: Incarnation(word(16)?),
            epoch: word(24)?,
            sequence: word(32)?,
        })
    }
}

/// Extracts the global id. Fails if the xid was not issued by a Handfast coordinator.
impl TryFrom<&Xid> for GlobalId {
    type Error = GlobalIdError;

    fn try_from(xid: &Xid) -> Result<GlobalId, GlobalIdError> {
        GlobalId::of(xid).ok_or_else(|| GlobalIdError(xid.to_string()))
    }
}

impl fmt::Display for GlobalId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let coordinator = self.coordinator.0.simple();
        write!(f, "{coordinator}-{:016x}-{}-{}", self.incarnation.0, self.epoch, self.sequence)
    }
}

impl fmt::Debug for GlobalId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GlobalId({self})")
    }
}

impl FromStr for GlobalId {
    type Err = GlobalIdError;

    fn from_str(text: &str) -> Result<GlobalId, GlobalIdError> {
        parse(text).ok_or_else(|| GlobalIdError(text.to_owned()))
    }
}

fn parse(text: &str) -> Option<GlobalId> {
    let mut parts = text.split('-');
    let id = GlobalId {
        coordinator: CoordinatorId(text::uuid(parts.next()?)?),
        incarnation: Incarnation(text::hexadecimal(parts.next()?)?),
        epoch: text::decimal(parts.next()?)?,
        sequence: text::decimal(parts.next()?)?,
    };
    parts.next().is_none().then_some(id)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn ids() -> impl Strategy<Value = GlobalId> {
        any::<(u128, u64, u64, u64)>().prop_map(|(coordinator, incarnation, epoch, sequence)| GlobalId {
            coordinator: CoordinatorId(Uuid::from_u128(coordinator)),
            incarnation: Incarnation(incarnation),
            epoch,
            sequence,
        })
    }

    proptest! {
        #[test]
        fn round_trips_and_keeps_its_order(one in ids(), other in ids()) {
            prop_assert_eq!(GlobalId::from_bytes(&one.to_bytes()), Some(one));
            prop_assert_eq!(one.to_string().parse(), Ok(one));
            prop_assert_eq!(one.to_bytes().cmp(&other.to_bytes()), one.cmp(&other));
            prop_assert!(one.to_string().len() < 100, "PostgreSQL allows a gid of 200 bytes");
        }

        #[test]
        fn any_text_parses_or_is_refused(text in ".{0,120}") {
            let parsed = text.parse::<GlobalId>();
            prop_assert!(parsed.map_or(true, |id| id.to_string() == text));
        }
    }

    #[test]
    fn a_foreign_xid_stays_opaque() {
        let id =
            GlobalId { coordinator: CoordinatorId(Uuid::nil()), incarnation: Incarnation(1), epoch: 2, sequence: 3 };
        let ours = id.branch(Bqual::new("q").unwrap());
        let foreign = Xid { format_id: 7, ..ours.clone() };
        assert_eq!(GlobalId::try_from(&ours), Ok(id));
        assert!(GlobalId::try_from(&foreign).is_err());
    }
}
