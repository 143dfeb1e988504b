//! Caches the number of log bytes above the flush mark (P30), so that every proposal can check the limit without taking
//! a lock.

use std::sync::atomic::{AtomicU64, Ordering};

use handfast_wal::LogWriter;
use tokio::sync::watch;

use super::record::log_index;
use super::type_config::FlushMark;

/// A cached copy of a number that the log keeps behind a lock. It is updated after each append and each flush.
pub(crate) struct Unflushed {
    log: LogWriter,
    mark: watch::Receiver<Option<FlushMark>>,
    bytes: AtomicU64,
}

impl Unflushed {
    pub(crate) fn new(log: LogWriter, mark: watch::Receiver<Option<FlushMark>>) -> Self {
        let unflushed = Unflushed { log, mark, bytes: AtomicU64::new(0) };
        unflushed.refresh();
        unflushed
    }

    /// If an append and a flush refresh concurrently, the older value may win. The next append corrects it, and the
    /// limits do not need an exact value.
    pub(crate) fn refresh(&self) {
        let marked = self.mark.borrow().as_ref().and_then(|mark| mark.last_log_id);
        let index = marked.map_or(0, |log_id| log_index(log_id.index));
        self.bytes.store(self.log.bytes_since(index), Ordering::Relaxed);
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}
