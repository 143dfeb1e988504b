//! Flushes the store to disk before it falls far behind the log, so that a restart replays little and the log can be
//! purged. Writes are already durable in the log before this happens.

use handfast_crash_points::{CrashPoint, reach};
use handfast_replica::Replica;
use tokio::sync::Notify;

use crate::limits::{FLUSH_AT_BYTES, FLUSH_AT_COMMANDS, FLUSH_AT_RECORDS, HOUSEKEEPING};
use crate::runtime::core_thread::Core;
use crate::runtime::proposer::Applied;
use handfast_store_rocksdb::Flusher;

/// A flush failed. Writes since the last one may never become durable, so the process ends (D12).
#[derive(Debug, thiserror::Error)]
pub enum FlushFailed {
    #[error(transparent)]
    Store(#[from] handfast_store::StoreError),
    #[error("could not record the flushed position in the log: {0}")]
    Replica(#[from] handfast_replica::FlushError),
    #[error("the flush did not finish")]
    Cut,
}

/// Flushes the store. The position is read first, so that the flush covers everything up to it.
pub async fn flush(core: &Core, replica: &Replica, flusher: &Flusher) -> Result<(), FlushFailed> {
    let Ok(Some(position)) = core.position().await else { return Ok(()) };
    let flusher = flusher.clone();
    reach(CrashPoint::Flushing);
    tokio::task::spawn_blocking(move || flusher.flush()).await.map_err(|_| FlushFailed::Cut)??;
    reach(CrashPoint::Flushed);
    replica.flushed(position).await?;
    reach(CrashPoint::Marked);
    Ok(())
}

/// Flushes whenever the store is [`FLUSH_AT_BYTES`], [`FLUSH_AT_COMMANDS`] or [`FLUSH_AT_RECORDS`] behind the log, or
/// `wanted` is notified. Returns only if a flush fails.
pub async fn flush_when_due(
    core: Core,
    replica: Replica,
    flusher: Flusher,
    applied: Applied,
    wanted: &Notify,
    flushed: &Notify,
) -> FlushFailed {
    // Commands that were replayed at startup count too, because they are not flushed yet.
    let mut in_files = 0;
    loop {
        let asked = tokio::select! {
            () = wanted.notified() => true,
            () = tokio::time::sleep(HOUSEKEEPING) => false,
        };
        let now = applied.count();
        let is_behind = replica.unflushed_bytes() >= FLUSH_AT_BYTES
            || now - in_files >= FLUSH_AT_COMMANDS
            || flusher.unflushed_records() >= FLUSH_AT_RECORDS;
        if asked || is_behind {
            if let Err(failed) = flush(&core, &replica, &flusher).await {
                return failed;
            }
            in_files = now;
            flushed.notify_waiters();
        }
    }
}
