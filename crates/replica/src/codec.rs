//! The on-disk encoding of Raft's data, and the only module in this crate that uses bincode (P31).
//!
//! Each record starts with a version byte. The record types are independent of openraft; `raft/record.rs` converts
//! between the two. An entry's payload follows its header unencoded, so reading it needs no copy.
//!
//! | record   | bytes                             | stored in                        |
//! |----------|-----------------------------------|----------------------------------|
//! | entry    | version, [`EntryHeader`], payload | log, one record per entry        |
//! | state    | version, [`StateRecord`]          | log, its latest state record     |
//! | log id   | version, [`LogIdRecord`]          | log, payload of the purge record |
//! | position | version, [`PositionRecord`]       | the state machine's store        |
//!
//! Version 2 of an entry or a position is version 1 followed by the descriptions of the members. It is written only if
//! there are any, which is the case in a cluster. [`messages`] has the records that members send to each other.
//!
//! Decoding never panics on arbitrary input, reads at most [`RECORD_BYTES_MAX`] of a record, and rejects trailing
//! bytes.

use bincode::config::{Configuration, Limit, LittleEndian, Varint};
use bytes::{BufMut, Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::DecodeError;
use crate::limits::{RAFT_INDEX_MAX, RECORD_BYTES_MAX};

pub(crate) mod messages;

const ENTRY_VERSION: u8 = 1;
const STATE_VERSION: u8 = 1;
const LOG_ID_VERSION: u8 = 1;
const POSITION_VERSION: u8 = 1;

/// The version of an entry or a position whose membership has descriptions.
const DESCRIBED_VERSION: u8 = 2;

/// Largest header of a blank or normal entry: version, kind, and two integers of at most nine bytes.
pub(crate) const PLAIN_HEADER_BYTES_MAX: usize = 1 + 1 + 9 + 9;

/// Indexes here are Raft's, which begin at 0; the log's are one higher (`raft/record.rs`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogIdRecord {
    pub term: u64,
    pub index: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VoteRecord {
    pub term: u64,
    pub voted_for: u64,
    /// Granted by a quorum: the voted node leads this term.
    pub granted: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StateRecord {
    pub vote: Option<VoteRecord>,
    /// May be stale, because it is written only with the next append. If it is lost, the election after a restart
    /// recovers it.
    pub committed: Option<LogIdRecord>,
}

/// The voters of each configuration (two during a joint-consensus change), and all members including learners.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MembershipRecord {
    pub voters: Vec<Vec<u64>>,
    pub members: Vec<u64>,
    /// One for each of `members`, or none at all. They are stored after the record that contains the membership.
    #[serde(skip)]
    pub descriptions: Vec<Bytes>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum EntryKind {
    Blank,
    Normal,
    Membership(MembershipRecord),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EntryHeader {
    pub kind: EntryKind,
    pub log_id: LogIdRecord,
}

/// The position of a state machine: the last applied entry, and the membership in force there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PositionRecord {
    pub log_id: LogIdRecord,
    pub membership_log_id: Option<LogIdRecord>,
    pub membership: MembershipRecord,
}

/// Appends the stored form of an entry to `out`. The caller splits the buffer between entries, so
/// that a batch is one allocation.
pub(crate) fn encode_entry(out: &mut BytesMut, header: &EntryHeader, payload: &[u8]) {
    match &header.kind {
        EntryKind::Membership(membership) => encode_described(out, ENTRY_VERSION, header, membership),
        EntryKind::Blank | EntryKind::Normal => encode_versioned(out, ENTRY_VERSION, header),
    }
    out.extend_from_slice(payload);
}

/// Only a normal entry may have a payload.
pub(crate) fn decode_entry(stored: &Bytes) -> Result<(EntryHeader, Bytes), DecodeError> {
    const RECORD: &str = "log entry";
    let (header, consumed) =
        decode_described(RECORD, ENTRY_VERSION, stored, |header: &mut EntryHeader| match &mut header.kind {
            EntryKind::Membership(membership) => Some(membership),
            EntryKind::Blank | EntryKind::Normal => None,
        })?;
    check_log_id(RECORD, stored, header.log_id)?;
    let payload = stored.slice(consumed..);
    if header.kind != EntryKind::Normal && !payload.is_empty() {
        return Err(DecodeError::TrailingBytes { record: RECORD, bytes: payload.len() });
    }
    Ok((header, payload))
}

pub(crate) fn encode_state(state: &StateRecord) -> Bytes {
    encode_whole(STATE_VERSION, state)
}

pub(crate) fn decode_state(stored: &[u8]) -> Result<StateRecord, DecodeError> {
    const RECORD: &str = "replica state";
    let state: StateRecord = decode_whole(RECORD, STATE_VERSION, stored)?;
    state.committed.map_or(Ok(()), |committed| check_log_id(RECORD, stored, committed))?;
    Ok(state)
}

pub(crate) fn encode_log_id(log_id: &LogIdRecord) -> Bytes {
    encode_whole(LOG_ID_VERSION, log_id)
}

pub(crate) fn decode_log_id(stored: &[u8]) -> Result<LogIdRecord, DecodeError> {
    const RECORD: &str = "log id";
    let log_id = decode_whole(RECORD, LOG_ID_VERSION, stored)?;
    check_log_id(RECORD, stored, log_id)?;
    Ok(log_id)
}

/// Appends a position to `out`, as [`encode_entry`] does.
pub(crate) fn encode_position(out: &mut BytesMut, position: &PositionRecord) {
    encode_described(out, POSITION_VERSION, position, &position.membership);
}

pub(crate) fn decode_position(stored: &[u8]) -> Result<PositionRecord, DecodeError> {
    const RECORD: &str = "position";
    let (position, consumed) = decode_described(RECORD, POSITION_VERSION, stored, |position: &mut PositionRecord| {
        Some(&mut position.membership)
    })?;
    check_consumed(RECORD, stored, consumed)?;
    check_log_id(RECORD, stored, position.log_id)?;
    position.membership_log_id.map_or(Ok(()), |log_id| check_log_id(RECORD, stored, log_id))?;
    Ok(position)
}

fn check_log_id(record: &'static str, stored: &[u8], log_id: LogIdRecord) -> Result<(), DecodeError> {
    if log_id.index > RAFT_INDEX_MAX {
        return Err(DecodeError::Malformed { record, bytes: stored.len() });
    }
    Ok(())
}

type Format = Configuration<LittleEndian, Varint, Limit<RECORD_BYTES_MAX>>;

/// The standard format, with a limit on the bytes that decoding may read.
fn format() -> Format {
    bincode::config::standard().with_limit::<RECORD_BYTES_MAX>()
}

fn encode_versioned<T: Serialize>(out: &mut BytesMut, version: u8, record: &T) {
    out.put_u8(version);
    bincode::serde::encode_into_std_write(record, &mut out.writer(), format())
        .expect("a growing buffer takes every byte, and plain integers and lists encode");
}

fn encode_described<T: Serialize>(out: &mut BytesMut, plain_version: u8, record: &T, membership: &MembershipRecord) {
    if membership.descriptions.is_empty() {
        encode_versioned(out, plain_version, record);
    } else {
        encode_versioned(out, DESCRIBED_VERSION, &(record, &membership.descriptions));
    }
}

/// Decodes either version of a record. `membership` selects the part of it that takes the descriptions.
fn decode_described<T: DeserializeOwned>(
    record: &'static str,
    plain_version: u8,
    stored: &[u8],
    membership: impl FnOnce(&mut T) -> Option<&mut MembershipRecord>,
) -> Result<(T, usize), DecodeError> {
    if stored.first() == Some(&plain_version) {
        return decode_versioned(record, plain_version, stored);
    }
    let ((mut value, descriptions), consumed): ((T, Vec<Bytes>), _) =
        decode_versioned(record, DESCRIBED_VERSION, stored)?;
    match membership(&mut value) {
        Some(membership) if membership.members.len() == descriptions.len() => membership.descriptions = descriptions,
        _ => return Err(DecodeError::Malformed { record, bytes: stored.len() }),
    }
    Ok((value, consumed))
}

fn encode_whole<T: Serialize>(version: u8, record: &T) -> Bytes {
    let mut out = BytesMut::with_capacity(64);
    encode_versioned(&mut out, version, record);
    out.freeze()
}

/// The record and the number of bytes that it took, version byte included.
fn decode_versioned<T: DeserializeOwned>(
    record: &'static str,
    known: u8,
    stored: &[u8],
) -> Result<(T, usize), DecodeError> {
    let Some((&found, body)) = stored.split_first() else {
        return Err(DecodeError::Empty { record });
    };
    if found != known {
        return Err(DecodeError::Version { record, found, known });
    }
    match bincode::serde::decode_from_slice(body, format()) {
        Ok((value, consumed)) => Ok((value, 1 + consumed)),
        Err(_) => Err(DecodeError::Malformed { record, bytes: stored.len() }),
    }
}

fn decode_whole<T: DeserializeOwned>(record: &'static str, known: u8, stored: &[u8]) -> Result<T, DecodeError> {
    let (value, consumed) = decode_versioned(record, known, stored)?;
    check_consumed(record, stored, consumed)?;
    Ok(value)
}

fn check_consumed(record: &'static str, stored: &[u8], consumed: usize) -> Result<(), DecodeError> {
    match stored.len() - consumed {
        0 => Ok(()),
        bytes => Err(DecodeError::TrailingBytes { record, bytes }),
    }
}

#[cfg(test)]
mod codec_test;
