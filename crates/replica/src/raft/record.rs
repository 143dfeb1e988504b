//! Converts between openraft's types and the stored records of `codec.rs`.
//!
//! Raft indexes start at 0, with `None` for an empty log. Log indexes start at 1, with 0 for an empty log. The public
//! API of this crate uses log indexes, and [`log_index`] is the only conversion.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use openraft::impls::leader_id_std::LeaderId;

use super::type_config::{
    CommittedLeaderId, Entry, EntryPayload, FlushMark, LogId, Membership, Payload, StoredMembership, Vote,
};
use crate::codec::{self, EntryHeader, EntryKind, LogIdRecord, MembershipRecord, PositionRecord, VoteRecord};
use crate::error::DecodeError;

/// Converts a Raft index to a log index. Cannot overflow, because decoding rejects indexes above `RAFT_INDEX_MAX`.
pub(crate) fn log_index(raft_index: u64) -> u64 {
    raft_index + 1
}

impl From<LogIdRecord> for LogId {
    fn from(record: LogIdRecord) -> Self {
        LogId::new(CommittedLeaderId::new(record.term), record.index)
    }
}

impl From<&LogId> for LogIdRecord {
    fn from(log_id: &LogId) -> Self {
        LogIdRecord { term: log_id.leader_id.term, index: log_id.index }
    }
}

impl From<VoteRecord> for Vote {
    fn from(record: VoteRecord) -> Self {
        let leader_id = LeaderId { term: record.term, voted_for: record.voted_for };
        Vote { leader_id, committed: record.granted }
    }
}

impl From<&Vote> for VoteRecord {
    fn from(vote: &Vote) -> Self {
        VoteRecord { term: vote.leader_id.term, voted_for: vote.leader_id.voted_for, granted: vote.committed }
    }
}

impl From<MembershipRecord> for Membership {
    fn from(record: MembershipRecord) -> Self {
        let voters: Vec<BTreeSet<u64>> = record.voters.into_iter().map(|config| config.into_iter().collect()).collect();
        let mut descriptions = record.descriptions.into_iter();
        let mut members: BTreeMap<u64, Bytes> = voters.iter().flatten().map(|&id| (id, Bytes::new())).collect();
        members.extend(record.members.iter().map(|&id| (id, descriptions.next().unwrap_or_default())));
        // Only a record without voters is invalid, and no such membership is ever written.
        Membership::new(voters.clone(), members)
            .unwrap_or_else(|_| Membership::new_with_defaults(voters, record.members))
    }
}

impl From<&Membership> for MembershipRecord {
    fn from(membership: &Membership) -> Self {
        let configs = membership.get_joint_config();
        let is_described = membership.nodes().any(|(_, description)| !description.is_empty());
        MembershipRecord {
            voters: configs.iter().map(|config| config.iter().copied().collect()).collect(),
            members: membership.nodes().map(|(&id, _)| id).collect(),
            descriptions: membership.nodes().filter(|_| is_described).map(|(_, described)| described.clone()).collect(),
        }
    }
}

pub(super) fn public_membership(stored: &StoredMembership) -> crate::Membership {
    let (term, index) = stored.log_id().map_or((0, 0), |log_id| (log_id.leader_id.term, log_index(log_id.index)));
    let voters = stored.membership().get_joint_config().clone();
    let members = stored.nodes().map(|(&id, description)| (id, description.clone())).collect();
    crate::Membership { term, index, voters, members }
}

impl From<PositionRecord> for FlushMark {
    fn from(record: PositionRecord) -> Self {
        FlushMark {
            last_log_id: Some(record.log_id.into()),
            last_membership: StoredMembership::new(record.membership_log_id.map(LogId::from), record.membership.into()),
        }
    }
}

/// Appends the stored form of `entry` to `out`. This is the only copy of the payload that is made before it reaches the
/// log.
pub(crate) fn encode_entry(out: &mut BytesMut, entry: &Entry) {
    let log_id = LogIdRecord::from(&entry.log_id);
    let (kind, payload): (_, &[u8]) = match &entry.payload {
        EntryPayload::Blank => (EntryKind::Blank, &[]),
        EntryPayload::Normal(Payload(bytes)) => (EntryKind::Normal, bytes),
        EntryPayload::Membership(membership) => (EntryKind::Membership(membership.into()), &[]),
    };
    codec::encode_entry(out, &EntryHeader { kind, log_id }, payload);
}

/// Decodes the entry stored at log index `at`. Its payload is a slice of `stored`.
pub(crate) fn entry_from_log(at: u64, stored: &Bytes) -> Result<Entry, DecodeError> {
    let (EntryHeader { kind, log_id }, payload) = codec::decode_entry(stored)?;
    let claimed = log_index(log_id.index);
    if claimed != at {
        return Err(DecodeError::Misplaced { at, claimed });
    }
    let payload = match kind {
        EntryKind::Blank => EntryPayload::Blank,
        EntryKind::Normal => EntryPayload::Normal(Payload(payload)),
        EntryKind::Membership(membership) => EntryPayload::Membership(membership.into()),
    };
    Ok(Entry { log_id: log_id.into(), payload })
}
