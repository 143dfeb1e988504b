//! Serialization of commands and state records. This is the only module that depends on bincode.
//!
//! Every record is a version byte followed by a private record type in bincode's standard configuration. Decoding
//! borrows message bodies instead of copying them. A released record type never changes: a new format gets a new
//! version next to the old one. The order of enum variants and fields is part of the format, and the fixtures in
//! `codec_test.rs` detect any change.

mod actors;
mod command;
mod foreign;
mod more;
mod order;
mod orphans;
mod parts;
mod pending;
mod receipt;
mod remote;
mod replay;
mod stored;
mod tombstones;
mod topic;

#[cfg(test)]
mod codec_test;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Command;

pub(crate) use actors::{decode_choice, decode_subscribers, encode_choice, encode_subscribers};
pub(crate) use foreign::{decode_foreign, encode_foreign};
pub(crate) use order::{KeyRecord, decode_held_keys, decode_key_record, encode_held_keys, encode_key_record};
pub(crate) use orphans::{
    decode_lost_sender, decode_lost_senders, decode_ordinal, decode_send_record, encode_lost_sender,
    encode_lost_senders, encode_ordinal, encode_send_record,
};
pub(crate) use pending::{decode_next_pending, decode_pending, encode_next_pending, encode_pending};
pub use pending::{decode_pending_command, encode_pending_command};
pub(crate) use receipt::{Receipt, decode_receipt, encode_receipt};
pub(crate) use remote::{
    StoredRefusal, decode_leadership, decode_outgoing, decode_refusal, decode_remote, decode_stream, encode_leadership,
    encode_outgoing, encode_refusal, encode_remote, encode_stream,
};
pub(crate) use replay::{
    decode_replay_counts, decode_replay_slot, decode_replays, encode_replay_counts, encode_replay_slot, encode_replays,
};
pub(crate) use stored::{
    BranchRecord, Counters, FirstResult, FirstSend, IdRun, OrderMarks, ProducerRecord, ProducerResult, Run,
    decode_branch, decode_counters, decode_first_send, decode_generated, decode_group, decode_held, decode_message,
    decode_message_key, decode_meta, decode_producer, decode_producer_result, decode_queue, decode_staged_body,
    decode_status, decode_work, encode_branch, encode_counters, encode_first_send, encode_generated, encode_group,
    encode_held, encode_message, encode_message_key, encode_meta, encode_producer, encode_producer_result,
    encode_queue, encode_staged_body, encode_status, encode_work, presence,
};
pub(crate) use tombstones::{
    Slot, decode_lost_inputs, decode_sent_row, decode_slot, decode_tombstone, encode_lost_inputs, encode_sent_row,
    encode_slot, encode_tombstone,
};
pub(crate) use topic::{decode_references, decode_subscription, encode_references, encode_subscription};

/// A log command that this version cannot decode.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CommandUnreadable {
    #[error("a log command has format version {version}; this version of Handfast reads up to {newest}")]
    Version { version: u8, newest: u8 },
    #[error("a log command is malformed: {cause}")]
    Malformed { cause: String },
}

/// Appends the serialized form of `command`.
pub fn encode_command(command: &Command, into: &mut Vec<u8>) {
    append(&command::CommandRecord::from(command), into);
}

/// Reads what [`encode_command`] wrote. Bodies are slices of `bytes`, not copies.
pub fn decode_command(bytes: &Bytes) -> Result<Command, CommandUnreadable> {
    let record: Result<command::CommandRecord<'_>, Unreadable> = read(bytes);
    Ok(record?.into_command(bytes)?)
}

impl From<Unreadable> for CommandUnreadable {
    fn from(unreadable: Unreadable) -> CommandUnreadable {
        match unreadable {
            Unreadable::Version { version, newest } => CommandUnreadable::Version { version, newest },
            Unreadable::Malformed { cause } => CommandUnreadable::Malformed { cause },
        }
    }
}

/// The version byte of every record that has only one format.
const VERSION: u8 = 1;

/// A record that cannot be decoded. The caller adds the key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unreadable {
    #[error("it has format version {version}; this version of Handfast reads up to {newest}")]
    Version { version: u8, newest: u8 },
    #[error("{cause}")]
    Malformed { cause: String },
}

impl Unreadable {
    #[allow(clippy::needless_pass_by_value, reason = "it is what map_err calls")]
    fn malformed(cause: impl ToString) -> Unreadable {
        Unreadable::Malformed { cause: cause.to_string() }
    }
}

fn append<R: Serialize>(record: &R, into: &mut Vec<u8>) {
    append_as(VERSION, record, into);
}

fn append_as<R: Serialize>(version: u8, record: &R, into: &mut Vec<u8>) {
    into.push(version);
    append_form(record, into);
}

fn append_form<R: Serialize>(record: &R, into: &mut Vec<u8>) {
    bincode::serde::encode_into_writer(record, Appender(into), bincode::config::standard())
        .expect("a Vec takes every byte, and the records hold only types of known length");
}

/// Unlike bincode's adapter for `io::Write`, this writer is inlined, so that a small field costs no call of `memcpy`.
struct Appender<'a>(&'a mut Vec<u8>);

impl bincode::enc::write::Writer for Appender<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<(), bincode::error::EncodeError> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

fn write<R: Serialize>(record: &R, capacity: usize) -> Bytes {
    let mut bytes = Vec::with_capacity(capacity);
    append(record, &mut bytes);
    Bytes::from(bytes)
}

fn read<'a, R: Deserialize<'a>>(bytes: &'a [u8]) -> Result<R, Unreadable> {
    match version_of(bytes)? {
        (VERSION, rest) => read_form(rest),
        (version, _) => Err(Unreadable::Version { version, newest: VERSION }),
    }
}

/// Splits a record into its version and its payload.
fn version_of(bytes: &[u8]) -> Result<(u8, &[u8]), Unreadable> {
    let split = bytes.split_first().ok_or_else(|| Unreadable::malformed("it is empty"));
    split.map(|(version, rest)| (*version, rest))
}

fn read_form<'a, R: Deserialize<'a>>(rest: &'a [u8]) -> Result<R, Unreadable> {
    let read = bincode::serde::borrow_decode_from_slice(rest, bincode::config::standard());
    let (record, length): (R, usize) = read.map_err(Unreadable::malformed)?;
    if length != rest.len() {
        return Err(Unreadable::malformed(format_args!("{} trailing bytes", rest.len() - length)));
    }
    Ok(record)
}
