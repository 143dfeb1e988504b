//! Group commit for concurrent callers: [`LogWriter`] queues appends, and a dedicated thread makes them durable.
//!
//! The thread takes all queued appends, writes them as one batch, fsyncs once, and runs their callbacks in order
//! (`group_commit.rs`). Appends that arrive in the meantime form the next group, which starts immediately. Groups
//! therefore grow with the load, and no timer is involved.
//!
//! Records are readable when `append` returns, and durable when their callback reports success. The shared lock
//! protects only memory and is never held during I/O. A simulation uses [`CommitDriver`] instead of the thread.

mod driver;
mod group_commit;
mod log_thread;
mod state;

use std::ops::Range;
use std::sync::mpsc;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};

use bytes::Bytes;

use crate::disk::Disk;
use crate::error::LogError;
use crate::log::Log;
use crate::record::Record;
pub use driver::CommitDriver;
use group_commit::GroupCommitter;
use log_thread::{InlineCommit, SharedDriver, is_committing};
use state::Shared;

/// Called exactly once: with `Ok` when the records are durable, or with the error.
pub(crate) type Callback = Box<dyn FnOnce(Result<(), LogError>) + Send>;

/// A cloneable handle to the log. The writer thread stops on `shutdown`, or when the last handle is dropped.
#[derive(Clone, derive_more::Debug)]
#[debug("LogWriter({:?}, {:?})", self.first_index(), self.last_index())]
pub struct LogWriter {
    owner: Arc<Owner>,
}

/// Stops the writer thread when the last handle is dropped.
struct Owner {
    shared: Arc<Shared>,
    /// `None` if the caller runs the commits through a [`CommitDriver`].
    thread: Option<LogThread>,
}

struct LogThread {
    driver: Arc<dyn InlineCommit>,
    handle: Mutex<Option<JoinHandle<()>>>,
}

impl LogWriter {
    pub fn start<D: Disk>(log: Log<D>) -> Self {
        let committer = GroupCommitter::new(log);
        let shared = committer.shared();
        let driver = Arc::new(SharedDriver::new(CommitDriver::new(committer), Arc::clone(&shared)));
        let thread_driver = Arc::clone(&driver);
        let handle = thread::spawn(move || thread_driver.run());
        let thread = LogThread { driver, handle: Mutex::new(Some(handle)) };
        LogWriter { owner: Arc::new(Owner { shared, thread: Some(thread) }) }
    }

    /// Creates a writer without a thread. The caller runs the commits through the returned [`CommitDriver`]. Blocking
    /// would deadlock, so `append` fails where it would wait for space, and `append_blocking` must not be called.
    pub fn without_thread<D: Disk>(log: Log<D>) -> (Self, CommitDriver<D>) {
        let committer = GroupCommitter::new(log);
        let owner = Owner { shared: committer.shared(), thread: None };
        (LogWriter { owner: Arc::new(owner) }, CommitDriver::new(committer))
    }

    /// Queues the records for the next group commit. `done` runs on the committing thread once they are durable, after
    /// the callbacks of earlier appends. If the records are rejected, `done` runs immediately on this thread. An empty
    /// append completes when all earlier appends are durable.
    ///
    /// Outside a callback, the call blocks in two cases: while the queue would exceed `PENDING_BYTES_MAX`, and while
    /// the thread tries to allocate a segment that the records need (P18).
    pub fn append(&self, records: Vec<Record>, done: Callback) {
        match self.shared().append(records, done, self.may_wait()) {
            Ok(true) => self.shared().wake(),
            Ok(false) => {}
            Err((error, done)) => done(Err(error)),
        }
    }

    /// Like `append`, but runs the commit and its callbacks on the calling thread, unless another commit is running or
    /// queued. This saves two thread wake-ups for a caller that would only wait for the fsync.
    pub fn append_inline(&self, records: Vec<Record>, done: Callback) {
        match self.shared().append(records, done, self.may_wait()) {
            Ok(true) => match &self.owner.thread {
                Some(thread) if thread.driver.try_commit() => self.shared().note_inline_commit(),
                Some(_) => self.shared().wake(),
                None => {}
            },
            Ok(false) => {}
            Err((error, done)) => done(Err(error)),
        }
    }

    /// Blocking would deadlock inside a commit, or if there is no writer thread.
    fn may_wait(&self) -> bool {
        self.owner.thread.is_some() && !is_committing()
    }

    /// Appends the records and blocks until they are durable. Must not be called from a callback, which runs on the
    /// committing thread.
    pub fn append_blocking(&self, records: Vec<Record>) -> Result<(), LogError> {
        assert!(self.may_wait(), "blocking in a callback or without a writer thread would deadlock");
        let (sender, receiver) = mpsc::sync_channel(1);
        self.append(
            records,
            Box::new(move |result| {
                sender.send(result).expect("the caller waits for the result");
            }),
        );
        // The callback is dropped without being called only if the thread panicked.
        receiver.recv().unwrap_or(Err(LogError::Closed))
    }

    /// Reads the entries in `range` that exist, in order, including entries that are not durable yet. Always returns
    /// the first entry, and further entries while their payloads fit in `max_bytes`.
    pub fn read(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<(u64, Bytes)>, LogError> {
        self.shared().plan_read(range, max_bytes)?.fetch()
    }

    /// The lowest index present, or the next one if there is none.
    pub fn first_index(&self) -> u64 {
        self.shared().lock().catalog.first_index()
    }

    /// The highest index present; in an empty log the purge point, 0 if nothing was ever purged.
    pub fn last_index(&self) -> u64 {
        self.shared().lock().catalog.last_index()
    }

    pub fn state(&self) -> Option<Bytes> {
        self.shared().lock().catalog.summary().state.clone()
    }

    /// The purge point and its payload.
    pub fn purged(&self) -> Option<(u64, Bytes)> {
        self.shared().lock().catalog.summary().purged.clone()
    }

    /// The size on disk of the entries above `index`.
    pub fn bytes_since(&self, index: u64) -> u64 {
        self.shared().lock().catalog.bytes_since(index)
    }

    /// Memory that the payloads of recent and of unwritten entries take.
    pub fn memory_bytes(&self) -> usize {
        self.shared().lock().catalog.cached_bytes()
    }

    /// Like `Log::headroom`, minus the space reserved for queued records.
    pub fn headroom(&self) -> u64 {
        self.shared().lock().space.headroom()
    }

    /// Rejects new appends, makes the queued appends durable, and waits for the thread to exit. Does not wait if called
    /// from a callback.
    pub fn shutdown(&self) {
        self.owner.stop();
    }

    fn shared(&self) -> &Shared {
        &self.owner.shared
    }
}

impl Owner {
    fn stop(&self) {
        self.shared.stop();
        if let Some(thread) = self.thread.as_ref().filter(|_| !is_committing()) {
            thread.join();
        }
    }
}

impl LogThread {
    fn join(&self) {
        // Held over the join, so that every caller returns only when the thread has ended.
        let mut handle = self.handle.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(handle) = handle.take()
            && handle.join().is_err()
        {
            tracing::error!("the log writer thread panicked");
        }
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.stop();
    }
}
