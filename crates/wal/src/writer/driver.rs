//! Runs group commits one step at a time. The writer thread, an inline append and a simulation all drive the log
//! through [`CommitDriver`].

use std::time::Duration;

use super::group_commit::GroupCommitter;
use super::state::Work;
use crate::disk::Disk;

/// Runs commits and their callbacks on the calling thread, only on request. Dropping the driver closes the log.
#[derive(Debug)]
pub struct CommitDriver<D: Disk> {
    committer: GroupCommitter<D>,
    /// Set once the log has failed (D12) or was shut down.
    ended: bool,
}

impl<D: Disk> CommitDriver<D> {
    pub(super) fn new(committer: GroupCommitter<D>) -> Self {
        let ended = committer.has_failed();
        CommitDriver { committer, ended }
    }

    /// Runs one group commit: writes all queued appends, fsyncs once, and runs their callbacks. Returns false if there
    /// was nothing to do.
    pub fn commit_pending(&mut self) -> bool {
        self.execute(GroupCommitter::ready_work)
    }

    /// Writes a sync marker or allocates a spare segment. Returns false if neither is needed.
    pub fn run_idle_work(&mut self) -> bool {
        self.execute(GroupCommitter::idle_work)
    }

    pub(super) fn idle_after(&self) -> Option<Duration> {
        self.committer.idle_after()
    }

    pub(super) fn has_ended(&self) -> bool {
        self.ended
    }

    fn execute(&mut self, work: impl FnOnce(&GroupCommitter<D>) -> Option<Work>) -> bool {
        if self.ended {
            return false;
        }
        let work = work(&self.committer);
        let done = work.is_some();
        if let Some(work) = work {
            self.ended = !self.committer.execute(work);
        }
        done
    }
}
