//! Changes to a log that no replica is running on: for a backup, for a received snapshot, and for the recovery of a
//! cluster that has lost its quorum.

use bytes::BytesMut;
use handfast_wal::disk::Disk;
use handfast_wal::{Log, LogError, Record};

use crate::codec::{self, EntryHeader, EntryKind, LogIdRecord, MembershipRecord, StateRecord, VoteRecord};
use crate::error::DecodeError;
use crate::raft::log_index;
use crate::replica::{Replica, ReplicaConfig};

#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error("cannot decode a record: {0}")]
    Record(#[from] DecodeError),

    #[error("cannot read or write the log: {0}")]
    Log(#[from] LogError),
}

impl Replica {
    /// Initializes `log` for a copy of the store at `position`. The log is purged up to that position, as after a
    /// flush. The backup therefore needs no entries from this replica's log, which may be purged in the meantime. The
    /// backup of a cluster's member is a single server (P83).
    pub fn init_backup_log<D: Disk>(&self, position: &[u8], log: &mut Log<D>) -> Result<(), CopyError> {
        let position = codec::decode_position(position)?;
        let state = self.log().state().map(|stored| codec::decode_state(&stored)).transpose()?.unwrap_or_default();
        log.append(&restart_at(position.log_id, state))?;
        if position.membership != sole_voter() {
            make_sole_voter(log)?;
        }
        log.mark_synced()?;
        Ok(())
    }
}

/// Makes the log fit a received store at `position` (P67). Returns `false`, and changes nothing, if the log is purged
/// beyond that position, so that the store is of no use. It can be repeated after a crash.
pub fn fit_to_snapshot<D: Disk>(log: &mut Log<D>, position: &[u8]) -> Result<bool, CopyError> {
    let log_id = codec::decode_position(position)?.log_id;
    let (index, purged) = (log_index(log_id.index), log.first_index() - 1);
    if index < purged {
        return Ok(false);
    }
    // If the log has the snapshot's last entry, later entries may have been acknowledged, and must stay.
    if log_id_at(log, index)? != Some(log_id) {
        let mut records =
            Vec::from_iter((log.last_index() > purged).then_some(Record::TruncateAfter { index: purged }));
        records.extend(restart_at(log_id, state_of(log)?));
        log.append(&records)?;
        log.mark_synced()?;
    }
    Ok(true)
}

/// Appends a membership of a single server, in a new term. At the next start all entries count as committed (P83).
pub fn make_sole_voter<D: Disk>(log: &mut Log<D>) -> Result<(), CopyError> {
    let state = state_of(log)?;
    let term = state.vote.map_or(0, |vote| vote.term).max(last_term(log)?) + 1;
    let vote = Some(VoteRecord { term, voted_for: ReplicaConfig::default().node_id, granted: true });
    // The Raft index of the next entry equals the log index of the last one.
    let log_id = LogIdRecord { term, index: log.last_index() };
    let mut entry = BytesMut::new();
    codec::encode_entry(&mut entry, &EntryHeader { kind: EntryKind::Membership(sole_voter()), log_id }, &[]);
    log.append(&[
        Record::State { payload: codec::encode_state(&StateRecord { vote, ..state }) },
        Record::Entry { index: log_index(log_id.index), payload: entry.freeze() },
    ])?;
    log.mark_synced()?;
    Ok(())
}

/// The term of the log's last entry; 0 if it never had one.
pub fn last_term<D: Disk>(log: &Log<D>) -> Result<u64, CopyError> {
    Ok(log_id_at(log, log.last_index())?.map_or(0, |log_id| log_id.term))
}

/// The last proposed payload that is still in the log.
pub fn last_payload<D: Disk>(log: &Log<D>) -> Result<Option<bytes::Bytes>, CopyError> {
    for index in (log.first_index()..=log.last_index()).rev() {
        for (_, stored) in log.read(index..index + 1, 0)? {
            let (_, payload) = codec::decode_entry(&stored)?;
            if !payload.is_empty() {
                return Ok(Some(payload));
            }
        }
    }
    Ok(None)
}

fn sole_voter() -> MembershipRecord {
    let id = ReplicaConfig::default().node_id;
    MembershipRecord { voters: vec![vec![id]], members: vec![id], descriptions: Vec::new() }
}

/// The records after which an empty log continues behind the committed entry `log_id`. A crash can separate them, and
/// [`fit_to_snapshot`] takes the purge for the proof that it has finished, so that comes last.
fn restart_at(log_id: LogIdRecord, state: StateRecord) -> [Record; 2] {
    // Raft requires a vote in the term of the last entry or later. No member has the number 0.
    let abstention = VoteRecord { term: log_id.term, voted_for: 0, granted: false };
    let vote = state.vote.filter(|vote| vote.term >= log_id.term).or(Some(abstention));
    [
        Record::State { payload: codec::encode_state(&StateRecord { vote, committed: Some(log_id) }) },
        Record::Purge { index: log_index(log_id.index), payload: codec::encode_log_id(&log_id) },
    ]
}

fn state_of<D: Disk>(log: &Log<D>) -> Result<StateRecord, DecodeError> {
    Ok(log.state().map(|stored| codec::decode_state(&stored)).transpose()?.unwrap_or_default())
}

/// The id of the entry or the purge point at a log index.
fn log_id_at<D: Disk>(log: &Log<D>, index: u64) -> Result<Option<LogIdRecord>, CopyError> {
    if let Some((_, stored)) = log.purged().filter(|(purged, _)| *purged == index) {
        return Ok(Some(codec::decode_log_id(&stored)?));
    }
    let read = log.read(index..index + 1, 0)?;
    Ok(read.first().map(|(_, stored)| codec::decode_entry(stored)).transpose()?.map(|(header, _)| header.log_id))
}

#[cfg(test)]
mod offline_test;
