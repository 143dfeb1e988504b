//! Serialization of log commands and store records. This is the only module that depends on bincode.
//!
//! Each record starts with a version byte. The serialized types are private and simple, so changes elsewhere cannot
//! alter the stored bytes. Decoding accepts arbitrary input: it never panics, and reads at most [`RECORD_BYTES_MAX`].

#[cfg(test)]
mod codec_test;
mod command;
mod dropped;
mod history;
mod record;
mod restore;

use bincode::config::{Configuration, Limit, LittleEndian, Varint};
use bytes::Bytes;
use handfast_protocol::{CoordinatorId, GlobalId, Heuristic, Incarnation, Outcome, ResourceKind, ResourceName};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::limits::RECORD_BYTES_MAX;

pub use command::{decode_command, encode_command};
pub(crate) use dropped::{decode_dropped, encode_dropped};
pub(crate) use history::{
    HistoryRecord, decode_commit, decode_confirmed, decode_history, encode_commit, encode_confirmed, encode_discarded,
    encode_history,
};
pub(crate) use record::{
    HorizonRecord, OrderRecord, OutcomeRecord, decode_horizon, decode_identity, decode_order, decode_outcome,
    decode_resource, decode_transaction, encode_horizon, encode_identity, encode_order, encode_outcome,
    encode_resource, encode_transaction,
};
pub(crate) use restore::{decode_restore, encode_restore};

/// The version byte of the stored formats. A type with a second format encodes that itself.
const VERSION: u8 = 1;

/// A log command that this version cannot decode.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommandUnreadable {
    #[error("the command has format version {version}; this version of Handfast reads up to {newest}")]
    Version { version: u8, newest: u8 },
    #[error("the command is malformed: {cause}")]
    Malformed { cause: String },
}

/// A stored record that this version cannot decode. The caller adds the key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RecordUnreadable {
    #[error("it is empty")]
    Empty,
    #[error("it has format version {version}; this version of Handfast does not know it")]
    Version { version: u8 },
    #[error("{0}")]
    Malformed(String),
}

const FORMAT: Configuration<LittleEndian, Varint, Limit<RECORD_BYTES_MAX>> =
    bincode::config::standard().with_limit::<RECORD_BYTES_MAX>();

fn encode<T: Serialize>(record: &T, into: &mut Vec<u8>) {
    encode_version(VERSION, record, into);
}

fn encode_version<T: Serialize>(version: u8, record: &T, into: &mut Vec<u8>) {
    into.push(version);
    bincode::serde::encode_into_std_write(record, into, FORMAT).expect("plain records in memory always encode");
}

fn encode_whole<T: Serialize>(record: &T) -> Bytes {
    encode_whole_version(VERSION, record)
}

fn encode_whole_version<T: Serialize>(version: u8, record: &T) -> Bytes {
    let mut bytes = Vec::with_capacity(64);
    encode_version(version, record, &mut bytes);
    bytes.into()
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, RecordUnreadable> {
    decode_version(VERSION, bytes)
}

fn decode_version<T: DeserializeOwned>(known: u8, bytes: &[u8]) -> Result<T, RecordUnreadable> {
    let (version, rest) = bytes.split_first().ok_or(RecordUnreadable::Empty)?;
    if *version != known {
        return Err(RecordUnreadable::Version { version: *version });
    }
    let malformed = |cause: String| RecordUnreadable::Malformed(cause);
    let (record, read) =
        bincode::serde::decode_from_slice(rest, FORMAT).map_err(|cause| malformed(cause.to_string()))?;
    match rest.len() - read {
        0 => Ok(record),
        left => Err(malformed(format!("{left} bytes are left over"))),
    }
}

/// `before_first` is the number after which the ids of an epoch begin (P115).
pub(crate) fn encode_epoch(before_first: u64) -> Bytes {
    encode_whole(&before_first)
}

pub(crate) fn decode_epoch(bytes: &[u8]) -> Result<u64, RecordUnreadable> {
    decode(bytes)
}

/// The components of a gtrid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct IdForm {
    coordinator: u128,
    incarnation: u64,
    epoch: u64,
    sequence: u64,
}

impl From<GlobalId> for IdForm {
    fn from(id: GlobalId) -> IdForm {
        IdForm {
            coordinator: id.coordinator.0.as_u128(),
            incarnation: id.incarnation.0,
            epoch: id.epoch,
            sequence: id.sequence,
        }
    }
}

impl From<IdForm> for GlobalId {
    fn from(id: IdForm) -> GlobalId {
        GlobalId {
            coordinator: CoordinatorId(Uuid::from_u128(id.coordinator)),
            incarnation: Incarnation(id.incarnation),
            epoch: id.epoch,
            sequence: id.sequence,
        }
    }
}

fn name(text: String) -> Result<ResourceName, RecordUnreadable> {
    ResourceName::new(text).map_err(|cause| RecordUnreadable::Malformed(cause.to_string()))
}

/// Maps each value of a small enum to a stored number. An unknown number is malformed.
macro_rules! numbered {
    ($to:ident, $from:ident, $type:ty { $($value:path = $number:literal),+ $(,)? }) => {
        fn $to(value: $type) -> u8 {
            match value {
                $($value => $number),+
            }
        }

        fn $from(number: u8) -> Result<$type, RecordUnreadable> {
            match number {
                $($number => Ok($value),)+
                other => Err(RecordUnreadable::Malformed(format!("{other} is no {}", stringify!($type)))),
            }
        }
    };
}

numbered!(outcome_number, outcome, Outcome { Outcome::Committed = 1, Outcome::RolledBack = 2 });
numbered!(heuristic_number, heuristic, Heuristic {
    Heuristic::Commit = 1,
    Heuristic::Rollback = 2,
    Heuristic::Mixed = 3,
    Heuristic::Hazard = 4,
});
numbered!(kind_number, kind, ResourceKind {
    ResourceKind::PostgresMarker = 1,
    ResourceKind::PostgresTwoPhase = 2,
    ResourceKind::SqliteMarker = 3,
    ResourceKind::Service = 4,
    ResourceKind::MysqlMarker = 5,
    ResourceKind::MysqlTwoPhase = 6,
    ResourceKind::Participant = 7,
    ResourceKind::OdbcMarker = 8,
});
