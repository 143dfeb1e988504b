//! Creates the write-ahead log that accompanies the copy of the store in a backup.

use handfast_wal::disk::Disk;
use handfast_wal::{Log, LogError, Record};

use crate::codec::{self, LogIdRecord, StateRecord};
use crate::error::DecodeError;
use crate::raft::log_index;
use crate::replica::Replica;

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CopyError {
    #[error("cannot decode a record: {0}")]
    Record(#[from] DecodeError),

    #[error("cannot write the log of the backup: {0}")]
    Log(#[from] LogError),
}

impl Replica {
    /// Initializes `log` for a copy of the store at `position`. The log has no entries and is purged up to that
    /// position, as after a flush. The backup therefore needs no entries from this replica's log, which may be purged
    /// in the meantime.
    pub fn init_backup_log<D: Disk>(&self, position: &[u8], log: &mut Log<D>) -> Result<(), CopyError> {
        let log_id: LogIdRecord = codec::decode_position(position)?.log_id;
        let state = self.log_state().map(|stored| codec::decode_state(&stored)).transpose()?.unwrap_or_default();
        let state = StateRecord { committed: Some(log_id), ..state };
        let purge = Record::Purge { index: log_index(log_id.index), payload: codec::encode_log_id(&log_id) };
        log.append(&[purge, Record::State { payload: codec::encode_state(&state) }])?;
        log.mark_synced()?;
        Ok(())
    }
}
