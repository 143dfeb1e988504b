//! Converts between openraft's requests and responses and the messages of `codec/messages.rs`.

use bytes::{Bytes, BytesMut};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest, VoteResponse,
};

use super::record::{encode_entry, entry_from_log, log_index};
use super::type_config::{EntryPayload, LogId, TypeConfig, Vote};
use crate::codec::messages::{self, Reply, Request};
use crate::codec::{LogIdRecord, PLAIN_HEADER_BYTES_MAX};
use crate::error::DecodeError;

#[derive(Debug)]
pub(super) enum Rpc {
    Append(AppendEntriesRequest<TypeConfig>),
    Vote(VoteRequest<TypeConfig>),
    PreVote(VoteRequest<TypeConfig>),
    /// A vote for the target of a leadership transfer. The message does not name the leader that asked for it.
    TransferVote(VoteRequest<TypeConfig>),
    Transfer(TransferLeaderRequest<TypeConfig>),
}

/// Space for a request without its entries.
const REQUEST_BYTES: usize = 64;

impl Rpc {
    /// An append that carries nothing but the leader's vote.
    pub(super) fn heartbeat(vote: Vote) -> Rpc {
        Rpc::Append(AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None })
    }

    pub(super) fn encode(&self) -> Bytes {
        let request = match self {
            Rpc::Append(append) => Request::Append {
                vote: (&append.vote).into(),
                previous: append.prev_log_id.as_ref().map(LogIdRecord::from),
                committed: append.leader_commit.as_ref().map(LogIdRecord::from),
            },
            Rpc::Vote(vote) | Rpc::PreVote(vote) | Rpc::TransferVote(vote) => Request::Vote {
                vote: (&vote.vote).into(),
                last: vote.last_log_id.as_ref().map(LogIdRecord::from),
                is_pre_vote: matches!(self, Rpc::PreVote(_)),
                is_transfer: matches!(self, Rpc::TransferVote(_)),
            },
            Rpc::Transfer(transfer) => Request::Transfer {
                vote: transfer.from_leader().into(),
                to: *transfer.to_node_id(),
                last: transfer.last_log_id().map(LogIdRecord::from),
            },
        };
        let entries = if let Rpc::Append(append) = self { append.entries.as_slice() } else { &[] };
        let sizes = entries.iter().map(|entry| match &entry.payload {
            EntryPayload::Normal(payload) => size_of::<u32>() + PLAIN_HEADER_BYTES_MAX + payload.0.len(),
            EntryPayload::Blank | EntryPayload::Membership(_) => PLAIN_HEADER_BYTES_MAX,
        });
        let mut frame = BytesMut::with_capacity(REQUEST_BYTES + sizes.sum::<usize>());
        messages::encode_request(&mut frame, &request);
        for entry in entries {
            messages::push_entry(&mut frame, |frame| encode_entry(frame, entry));
        }
        frame.freeze()
    }

    /// Fails unless the entries of an append follow its previous entry without a gap.
    pub(super) fn decode(frame: &Bytes) -> Result<Rpc, DecodeError> {
        let (request, stored) = messages::decode_request(frame)?;
        Ok(match request {
            Request::Append { vote, previous, committed } => {
                let before = previous.map_or(0, |previous| log_index(previous.index));
                let entries =
                    stored.iter().zip(1..).map(|(stored, nth)| entry_from_log(before.saturating_add(nth), stored));
                Rpc::Append(AppendEntriesRequest {
                    vote: vote.into(),
                    prev_log_id: previous.map(LogId::from),
                    entries: entries.collect::<Result<_, _>>()?,
                    leader_commit: committed.map(LogId::from),
                })
            }
            Request::Vote { vote, last, is_pre_vote, is_transfer } => {
                let request = VoteRequest::new(vote.into(), last.map(LogId::from));
                match (is_pre_vote, is_transfer) {
                    (true, _) => Rpc::PreVote(request),
                    (false, true) => Rpc::TransferVote(request),
                    (false, false) => Rpc::Vote(request),
                }
            }
            Request::Transfer { vote, to, last } => {
                Rpc::Transfer(TransferLeaderRequest::new(vote.into(), to, last.map(LogId::from)))
            }
        })
    }
}

/// Decodes a request as its receiver does, and encodes it again. This is the entry point of the fuzz target.
pub fn reencode_request(frame: &Bytes) -> Result<Bytes, DecodeError> {
    Ok(Rpc::decode(frame)?.encode())
}

/// Like [`reencode_request`], for a reply.
pub fn reencode_reply(frame: &Bytes) -> Result<Bytes, DecodeError> {
    Ok(messages::encode_reply(&messages::decode_reply(frame)?))
}

impl From<AppendResult<TypeConfig>> for Reply {
    fn from(result: AppendResult<TypeConfig>) -> Reply {
        match result {
            Ok(_) => Reply::Done,
            Err(AppendError::Conflict { .. }) => Reply::Conflict,
            Err(AppendError::HigherVote(vote)) => Reply::HigherVote((&vote).into()),
        }
    }
}

impl From<VoteResponse<TypeConfig>> for Reply {
    fn from(response: VoteResponse<TypeConfig>) -> Reply {
        let last = response.last_log_id.as_ref().map(LogIdRecord::from);
        Reply::Vote { vote: (&response.vote).into(), last, is_granted: response.vote_granted }
    }
}
