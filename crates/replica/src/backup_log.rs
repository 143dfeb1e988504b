//! The log of a copied store.

use handfast_wal::disk::Disk;
use handfast_wal::{Log, LogError, Record};

use crate::codec::{self, LogIdRecord, StateRecord};
use crate::error::DecodeError;
use crate::raft::log_index;
use crate::replica::Replica;

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CopyError {
    #[error("a record cannot be read: {0}")]
    Record(#[from] DecodeError),

    #[error("the log of the copy cannot be written: {0}")]
    Log(#[from] LogError),
}

impl Replica {
    /// Begins the log for a copy of the store that stands at `position`. It has no entries: they are purged up to there, as after a
    /// flush of the store.
    ///
    /// So the copy needs nothing of this replica's own log, which goes on and purges what it likes.
    pub fn begin_log_of_copy<D: Disk>(&self, position: &[u8], log: &mut Log<D>) -> Result<(), CopyError> {
        let log_id: LogIdRecord = codec::decode_position(position)?.log_id;
        let state = self.log_state().map(|stored| codec::decode_state(&stored)).transpose()?.unwrap_or_default();
        let state = StateRecord { committed: Some(log_id), ..state };
        let purge = Record::Purge { index: log_index(log_id.index), payload: codec::encode_log_id(&log_id) };
        log.append(&[purge, Record::State { payload: codec::encode_state(&state) }])?;
        log.mark_synced()?;
        Ok(())
    }
}
