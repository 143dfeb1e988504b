//! The main loop of the writer thread, and the lock that lets a caller run a commit inline while that thread is idle.

use std::cell::Cell;
use std::sync::{Arc, Mutex, PoisonError, TryLockError};

use super::driver::CommitDriver;
use super::group_commit::close;
use super::state::{Shared, Wake};
use crate::disk::Disk;

thread_local! {
    /// Set while this thread runs a commit, including its callbacks.
    static IS_COMMITTING: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread is running a commit, in which case it must not wait for another.
pub(super) fn is_committing() -> bool {
    IS_COMMITTING.get()
}

/// Runs a commit on the caller's thread. The trait erases the disk type.
pub(super) trait InlineCommit: Send + Sync {
    /// Runs a commit. Returns false if another thread is committing or the queue is empty.
    fn try_commit(&self) -> bool;
}

/// The commit driver behind a mutex, so that only one thread commits at a time.
#[derive(Debug)]
pub(super) struct SharedDriver<D: Disk> {
    driver: Mutex<CommitDriver<D>>,
    shared: Arc<Shared>,
}

/// Marks this thread as committing. If the commit panics, the guard closes the log and fails all queued appends.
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

    /// The main loop of the writer thread. It runs every commit that no caller runs inline, and the idle maintenance.
    pub(super) fn run(&self) {
        loop {
            // Read the counter first, so that an inline commit between the two reads is noticed.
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
