//! Online backup of the data directory.
//!
//! A backup is a point-in-time snapshot of the store, plus a new log that starts at the snapshot's position, as after a
//! clean shutdown. The server's own log is not copied, so it can be purged and recycled meanwhile. The identity file is
//! written last, so an incomplete backup is not a valid data directory. Its marks match no file, which tells a server
//! that it is starting from a copy (P3).

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use handfast_crash_points::{CrashPoint, reach};
use handfast_replica::CopyError;
use handfast_state_machine::{Fatal, State};
use handfast_store::StoreError;
use handfast_wal::disk::{DiskError, RealDisk};
use handfast_wal::limits::SEGMENT_BYTES_MIN;
use handfast_wal::{Log, LogOptions};
use handfast_wire::v1;
use handfast_wire::v1::refusal::Code;
use tokio::task::spawn_blocking;
use uuid::Uuid;

use super::backup_directory::{BackupDirectory, Unfit};
use super::data_directory::{DirectoryError, write_identity_of_copy, write_name};
use super::flush::{FlushFailed, flush};
use super::last_backup;
use crate::auth::authenticator::Principal;
use crate::limits::{VERIFY_PAUSE_MAX, VERIFY_STEP_BYTES};
use crate::metrics::stats::ServerStats;
use crate::runtime::role::Role;
use handfast_store_rocksdb::{OpenError, RocksStore};

#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Unfit(#[from] Unfit),
    #[error(transparent)]
    Flush(#[from] FlushFailed),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the copy of the store cannot be read: {0}")]
    Open(#[from] OpenError),
    #[error("the copy of the store cannot be read: {0}")]
    State(#[from] Fatal),
    #[error("no backup was made, because a file of the store is damaged or unreadable: {0}; keep the earlier backups")]
    Damaged(StoreError),
    #[error("the log of the copy cannot be written: {0}")]
    Disk(#[from] DiskError),
    #[error("the log of the copy cannot be opened: {0}")]
    Log(#[from] handfast_wal::OpenError),
    #[error(transparent)]
    Replica(#[from] CopyError),
    #[error(transparent)]
    Identity(#[from] DirectoryError),
    #[error("the backup cannot be recorded in the audit log, so none was made: {0}")]
    Unrecorded(std::io::Error),
    #[error("the server is stopping, and the backup is not finished")]
    Cut,
    #[error("this server is streaming another backup; try again when that has ended")]
    Busy,
    #[error("--with-ca exports a private key, which this server allows only if it is started with --allow-ca-export")]
    CaNotAllowed,
    #[error("this server has no built-in CA; omit --with-ca")]
    NoCa,
    #[error("the server cannot read the files of the backup: {0}")]
    Unreadable(std::io::Error),
    #[error(
        "the backup has ended early, because the connection was lost or nothing was read for minutes; start it again"
    )]
    NoStream,
}

impl BackupError {
    pub fn code(&self) -> Code {
        match self {
            BackupError::Unfit(Unfit::NoSpace { .. }) => Code::NoSpace,
            BackupError::Unfit(_) | BackupError::CaNotAllowed | BackupError::NoCa => Code::Invalid,
            BackupError::Busy => Code::TooMuch,
            BackupError::NoStream => Code::NotFound,
            BackupError::Unrecorded(_) => Code::NotLeader,
            BackupError::Cut => Code::Stopping,
            _ => Code::Unspecified,
        }
    }
}

/// Makes a backup that stays in a new or empty directory.
pub async fn back_up(
    stats: Arc<ServerStats>,
    role: Role,
    manager_id: Uuid,
    to: PathBuf,
    by: &Principal,
) -> Result<v1::BackedUp, BackupError> {
    let (data, object) = (stats.data.clone(), to.display().to_string());
    let backed_up = copy_to(stats, role, manager_id, to, (by, &object), || true).await?;
    last_backup::write(data, backed_up.up_to_ms).await;
    Ok(backed_up)
}

/// Copies the data of this server to a new or empty directory. The audit log calls the backup `object`. The copy is given
/// up when `is_wanted` returns `false`.
pub(super) async fn copy_to(
    stats: Arc<ServerStats>,
    role: Role,
    manager_id: Uuid,
    to: PathBuf,
    (by, object): (&Principal, &str),
    is_wanted: impl Fn() -> bool + Send + 'static,
) -> Result<v1::BackedUp, BackupError> {
    let up_to = stats.core.clock.now();
    // After the flush, the store contains every acknowledged write.
    flush(&stats.core, &stats.replica, &stats.store).await?;
    let ([_, store], reserve) = (stats.directories.clone(), stats.reserve);
    let claiming = spawn_blocking(move || {
        let directory = BackupDirectory::claim(to)?;
        directory.check_space(&store, reserve)?;
        Ok::<BackupDirectory, BackupError>(directory)
    });
    let directory = claiming.await.map_err(|_| BackupError::Cut)??;
    stats.cluster.record_backup(by, object).await.map_err(BackupError::Unrecorded)?;
    let copying = spawn_blocking(move || {
        copy(&stats, &directory)?;
        verify(&directory.store(), || is_wanted() && !stats.core.has_stopped())?;
        write_name(directory.path(), stats.cluster.name())?;
        reach(CrashPoint::BackupCopied);
        write_identity_of_copy(directory.path(), role, manager_id)?;
        Ok::<u64, BackupError>(directory.keep()?)
    });
    let bytes = copying.await.map_err(|_| BackupError::Cut)??;
    Ok(v1::BackedUp { bytes, up_to_ms: up_to.0 })
}

fn copy(stats: &ServerStats, to: &BackupDirectory) -> Result<(), BackupError> {
    stats.store.copy_to(&to.store())?;
    let position = position_of(&to.store())?.ok_or(BackupError::Cut)?;
    // This log holds two records and is read once, so the smallest segment is enough.
    let options = LogOptions { segment_bytes: SEGMENT_BYTES_MIN, ..LogOptions::default() };
    let mut log = Log::open(RealDisk::open(&to.log())?, options)?;
    Ok(stats.replica.init_backup_log(&position, &mut log)?)
}

/// Reads the whole copy of the store. A checkpoint only links or copies files, so it has any damage that they have.
fn verify(store: &Path, is_wanted: impl Fn() -> bool) -> Result<(), BackupError> {
    let (mut step_bytes, mut step_began) = (0, Instant::now());
    let verified = RocksStore::open_to_read(store)?.verify(|bytes| {
        step_bytes += bytes;
        if step_bytes >= VERIFY_STEP_BYTES {
            if !is_wanted() {
                return ControlFlow::Break(());
            }
            std::thread::sleep(VERIFY_PAUSE_MAX.min(step_began.elapsed() * 2));
            (step_bytes, step_began) = (0, Instant::now());
        }
        ControlFlow::Continue(())
    });
    let ended = verified.map_err(BackupError::Damaged).inspect_err(|error| tracing::error!("{error}"))?;
    ended.continue_value().ok_or(BackupError::Cut)
}

/// Returns the position of the last entry that is in the store.
pub(crate) fn position_of(store: &Path) -> Result<Option<bytes::Bytes>, BackupError> {
    Ok(State::open(&RocksStore::open_to_read(store)?)?.position().cloned())
}
