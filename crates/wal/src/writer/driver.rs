//! Does the rounds of a log. Its owner is the log's thread, a caller in the thread's place, or a simulation, in which
//! nothing may happen by itself.

use std::time::Duration;

use super::group_commit::GroupCommitter;
use super::state::Work;
use crate::disk::Disk;

/// Does rounds when its owner says so and on the owner's thread, callbacks included. Dropping it closes the log.
#[derive(Debug)]
pub struct CommitDriver<D: Disk> {
    committer: GroupCommitter<D>,
    /// Nothing is done any more: the log has failed (D12), or was shut down.
    ended: bool,
}

impl<D: Disk> CommitDriver<D> {
    pub(super) fn new(committer: GroupCommitter<D>) -> Self {
        let ended = committer.has_failed();
        CommitDriver { committer, ended }
    }

    /// One round: all that waits is written, synced once, and answered. False if nothing waited.
    pub fn commit_pending(&mut self) -> bool {
        self.execute(GroupCommitter::ready_work)
    }

    /// Does the work of an idle log: a marker, or a spare segment. False if none is needed.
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
