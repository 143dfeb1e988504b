//! Raft snapshots (P30). A snapshot is only a flush mark, the position up to which the store is durable, and openraft
//! uses it only to purge the log.
//!
//! The snapshot's data is the store itself, which the server transfers ([`crate::Peers::send_store`]). The receiving
//! replica then stops, and the next one starts on the new store, so openraft never installs a snapshot.

use std::io;

use bytes::Bytes;
use openraft::{RaftSnapshotBuilder, Snapshot};

use super::type_config::{CommittedLeaderId, FlushMark, Membership, TypeConfig};
use crate::codec;
use crate::error::DecodeError;

/// The snapshot data that openraft passes around. It is empty, because the flush mark is in the snapshot's metadata.
#[derive(Debug)]
pub(crate) struct NoSnapshotData;

pub(crate) type MarkSnapshot = Snapshot<CommittedLeaderId, Membership, NoSnapshotData>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotError {
    #[error("cannot take a snapshot: the store has not been flushed yet")]
    NothingFlushed,

    #[error("a running replica cannot install a snapshot")]
    InstallUnsupported,
}

/// Decodes a position from the state machine's store into a flush mark.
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
