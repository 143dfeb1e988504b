//! Decides who does a round: the log's thread, or a caller that finds the thread idle.

use std::cell::Cell;
use std::sync::{Arc, Mutex, PoisonError, TryLockError};

use super::driver::CommitDriver;
use super::group_commit::close;
use super::state::{Shared, Wake};
use crate::disk::Disk;

thread_local! {
    /// This thread does a round, and may be in a callback of it.
    static IS_COMMITTING: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread is doing a round. If so, it cannot wait for one.
pub(super) fn is_committing() -> bool {
    IS_COMMITTING.get()
}

/// A round on the caller's thread.
pub(super) trait InlineCommit: Send + Sync {
    /// Does a round. Returns false if somebody else is doing one, or if nothing waits.
    fn try_commit(&self) -> bool;
}

/// The rounds of a log with a thread. One thread at a time can do them.
#[derive(Debug)]
pub(super) struct SharedDriver<D: Disk> {
    driver: Mutex<CommitDriver<D>>,
    shared: Arc<Shared>,
}

/// Marks this thread as doing a round. If the round panics, the log is closed and all waiting callers are told.
struct CommitGuard<'s>(&'s Shared);

impl<'s> CommitGuard<'s> {
    fn new(shared: &'s Shared) -> Self {
        IS_COMMITTING.set(true);
        CommitGuard(shared)
    }
}

impl Drop for CommitGuard<'_> {
    fn drop(&mut self) {
        IS_COMMITTING.set(false);
        if std::thread::panicking() {
            close(self.0);
        }
    }
}

impl<D: Disk> SharedDriver<D> {
    pub(super) fn new(driver: CommitDriver<D>, shared: Arc<Shared>) -> Self {
        SharedDriver { driver: Mutex::new(driver), shared }
    }

    /// The log's thread: it does every round that no caller does, and the work of an idle log.
    pub(super) fn run(&self) {
        loop {
            // The count is read first, so that a round between the two reads is noticed.
            let inline_commits = self.shared.inline_commits();
            let idle = self.driver.lock().unwrap_or_else(PoisonError::into_inner).idle_after();
            let wake = self.shared.wait(idle, inline_commits);
            let mut driver = self.driver.lock().unwrap_or_else(PoisonError::into_inner);
            let _guard = CommitGuard::new(&self.shared);
            match wake {
                Wake::WorkReady => driver.commit_pending(),
                Wake::Idle => driver.run_idle_work(),
                Wake::InlineCommit => continue,
                Wake::Ended => return,
            };
            if driver.has_ended() {
                return close(&self.shared);
            }
        }
    }
}

impl<D: Disk> InlineCommit for SharedDriver<D> {
    fn try_commit(&self) -> bool {
        let mut driver = match self.driver.try_lock() {
            Ok(driver) => driver,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return false,
        };
        let _guard = CommitGuard::new(&self.shared);
        driver.commit_pending()
    }
}
