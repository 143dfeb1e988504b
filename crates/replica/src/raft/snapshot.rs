//! Snapshots (P30): a snapshot is a flush mark, and openraft uses it only to purge the log below.
//!
//! The files behind a mark are the state machine's store as it is on disk. Sending them to a new member (as a checkpoint
//! made on demand) is not in this version: a member cannot be added. Calls that only a new member would make answer
//! [`SnapshotError`].

use std::io;

use bytes::Bytes;
use openraft::{RaftSnapshotBuilder, Snapshot};

use super::type_config::{CommittedLeaderId, FlushMark, TypeConfig};
use crate::codec;
use crate::error::DecodeError;

/// The data of a snapshot, as openraft hands it around. It is empty, because the mark says everything.
#[derive(Debug)]
pub(crate) struct NoSnapshotData;

pub(crate) type MarkSnapshot = Snapshot<CommittedLeaderId, u64, openraft::EmptyNode, NoSnapshotData>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotError {
    #[error("the store was not flushed yet: there is nothing that a snapshot could hold")]
    NothingFlushed,

    #[error("snapshots cannot be installed: members cannot be added in this version")]
    InstallUnsupported,
}

/// The mark of a position that the state machine kept.
pub(crate) fn mark_at(position: &Bytes) -> Result<FlushMark, DecodeError> {
    Ok(FlushMark::from(codec::decode_position(position)?))
}

/// Returns the mark as the snapshot. The mark was set before openraft was asked to build one.
#[derive(Debug)]
pub(crate) struct MarkBuilder {
    pub mark: Option<FlushMark>,
}

impl RaftSnapshotBuilder<TypeConfig> for MarkBuilder {
    type SnapshotData = NoSnapshotData;

    async fn build_snapshot(&mut self) -> Result<MarkSnapshot, io::Error> {
        match self.mark.clone() {
            Some(meta) => Ok(Snapshot { meta, snapshot: NoSnapshotData }),
            None => Err(io::Error::other(SnapshotError::NothingFlushed)),
        }
    }
}
