//! The Raft messages between members. They have a versioned encoding of their own (P31), because openraft's serde forms
//! change between its releases. The entries of an append follow their request in stored form, each after its length.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use super::{LogIdRecord, VoteRecord, check_log_id, decode_versioned, decode_whole, encode_versioned, encode_whole};
use crate::error::DecodeError;

const VERSION: u8 = 1;
const LENGTH_BYTES: usize = size_of::<u32>();

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Request {
    Append { vote: VoteRecord, previous: Option<LogIdRecord>, committed: Option<LogIdRecord> },
    Vote { vote: VoteRecord, last: Option<LogIdRecord>, is_pre_vote: bool, is_transfer: bool },
    Transfer { vote: VoteRecord, to: u64, last: Option<LogIdRecord> },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// The entries are durable, or the transfer was handled.
    Done,
    /// The log does not have the entry that precedes the append.
    Conflict,
    HigherVote(VoteRecord),
    Vote {
        vote: VoteRecord,
        last: Option<LogIdRecord>,
        is_granted: bool,
    },
    /// The member does not take this request now. The sender treats it as unreachable.
    Unavailable,
}

pub(crate) fn encode_request(out: &mut BytesMut, request: &Request) {
    encode_versioned(out, VERSION, request);
}

/// Appends one entry to an encoded request. `encode` writes its stored form.
pub(crate) fn push_entry(out: &mut BytesMut, encode: impl FnOnce(&mut BytesMut)) {
    let start = out.len();
    out.put_u32_le(0);
    encode(out);
    let length = u32::try_from(out.len() - start - LENGTH_BYTES).expect("payloads are limited to a few MiB");
    out[start..start + LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
}

/// Returns the request and the stored forms of its entries, which are slices of `frame`.
pub(crate) fn decode_request(frame: &Bytes) -> Result<(Request, Vec<Bytes>), DecodeError> {
    const RECORD: &str = "Raft request";
    let (request, consumed) = decode_versioned(RECORD, VERSION, frame)?;
    let log_ids = match request {
        Request::Append { previous, committed, .. } => [previous, committed],
        Request::Vote { last, .. } | Request::Transfer { last, .. } => [last, None],
    };
    log_ids.into_iter().flatten().try_for_each(|log_id| check_log_id(RECORD, frame, log_id))?;
    let (mut rest, mut entries) = (frame.slice(consumed..), Vec::new());
    while !rest.is_empty() {
        let length = rest.try_get_u32_le().ok().map(|length| length as usize);
        match length {
            Some(length) if (1..=rest.len()).contains(&length) && matches!(request, Request::Append { .. }) => {
                entries.push(rest.split_to(length));
            }
            _ => return Err(DecodeError::Malformed { record: RECORD, bytes: frame.len() }),
        }
    }
    Ok((request, entries))
}

pub(crate) fn encode_reply(reply: &Reply) -> Bytes {
    encode_whole(VERSION, reply)
}

pub(crate) fn decode_reply(frame: &[u8]) -> Result<Reply, DecodeError> {
    const RECORD: &str = "Raft reply";
    let reply = decode_whole(RECORD, VERSION, frame)?;
    if let Reply::Vote { last: Some(last), .. } = reply {
        check_log_id(RECORD, frame, last)?;
    }
    Ok(reply)
}
