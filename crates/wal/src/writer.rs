//! The thread that owns the log's file, and the handle with which many callers append to it.
//!
//! In one round the thread takes all waiting appends, writes them as one batch, syncs once, and runs the callbacks in the
//! order of the appends. Appends that arrive meanwhile form the next round, which starts at once. So the group grows with
//! the load, and no timer is involved.
//!
//! The lock guards memory only. The thread releases it before it writes or syncs, and a reader before it reads a file.
//! Records are readable when `append` returns. They are durable when their callback says so.
//!
//! A simulation has no use for a thread: it takes [`CommitDriver`] instead and does the rounds when its own clock says so.

mod driver;
mod group_commit;
mod log_thread;
mod state;

use std::fmt;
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

/// Is called once, with the answer whether the records are durable.
pub(crate) type Callback = Box<dyn FnOnce(Result<(), LogError>) + Send>;

/// A handle to the log; clones share it. The thread ends with `shutdown`, or when the last handle
/// goes.
#[derive(Clone)]
pub struct LogWriter {
    owner: Arc<Owner>,
}

/// Ends the thread when the last handle goes.
struct Owner {
    shared: Arc<Shared>,
    /// `None`: the rounds are done by hand.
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

    /// A log without a thread. The owner of the [`CommitDriver`] does the thread's work, whenever it likes. Nobody can wait for
    /// that, so `append` refuses records where it would otherwise wait for room, and `append_blocking` must not be called.
    pub fn without_thread<D: Disk>(log: Log<D>) -> (Self, CommitDriver<D>) {
        let committer = GroupCommitter::new(log);
        let owner = Owner { shared: committer.shared(), thread: None };
        (LogWriter { owner: Arc::new(owner) }, CommitDriver::new(committer))
    }

    /// Takes the records in and returns; `done` runs on the log's thread once they are durable, after those of earlier
    /// appends. If the records are refused, `done` runs at once on this thread. Without records `done` tells when everything
    /// appended before is durable.
    ///
    /// The call waits in two cases, but never in a callback. If more than `PENDING_BYTES_MAX` would wait, it waits until the
    /// thread takes some. If the records need one more segment, it waits until the thread has tried to make it (P18).
    pub fn append(&self, records: Vec<Record>, done: Callback) {
        match self.shared().append(records, done, self.may_wait()) {
            Ok(true) => self.shared().wake(),
            Ok(false) => {}
            Err((error, done)) => done(Err(error)),
        }
    }

    /// Like `append`, for a caller that has nothing to do before its records are durable. Unless a round is under way, this
    /// call does the next one itself, callbacks included, before it returns. So two threads fewer have to be woken.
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

    /// Inside a round, or if rounds are done by hand, nobody would end the wait.
    fn may_wait(&self) -> bool {
        self.owner.thread.is_some() && !is_committing()
    }

    /// Appends and waits until the records are durable. Must not be called in a callback, which runs on the thread that
    /// would have to answer.
    pub fn append_blocking(&self, records: Vec<Record>) -> Result<(), LogError> {
        assert!(self.may_wait(), "a callback cannot wait for a later one, nor anybody for rounds done by hand");
        let (sender, receiver) = mpsc::sync_channel(1);
        self.append(
            records,
            Box::new(move |result| {
                sender.send(result).expect("the caller waits for its answer");
            }),
        );
        // The thread ends without answering only if it panicked.
        receiver.recv().unwrap_or(Err(LogError::Closed))
    }

    /// Those entries of the range that exist, in order, also if they are not durable yet. The first one is always included;
    /// more follow while the payloads stay within `max_bytes`.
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

    /// Bytes in the log that the entries above `index` take.
    pub fn bytes_since(&self, index: u64) -> u64 {
        self.shared().lock().catalog.bytes_since(index)
    }

    /// Memory that the payloads of recent and of unwritten entries take.
    pub fn memory_bytes(&self) -> usize {
        self.shared().lock().catalog.cached_bytes()
    }

    /// Bytes that can be appended without asking the disk for more, like `Log::headroom`, minus the room of the waiting
    /// records.
    pub fn headroom(&self) -> u64 {
        self.shared().lock().space.headroom()
    }

    /// Refuses new records, makes those that were taken in durable, and waits for the thread to end. In a callback it does
    /// not wait.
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
            tracing::error!("the log's thread ended in a panic");
        }
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.stop();
    }
}

impl fmt::Debug for LogWriter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("LogWriter")
            .field("first_index", &self.first_index())
            .field("last_index", &self.last_index())
            .finish()
    }
}
