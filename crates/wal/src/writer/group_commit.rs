//! Group commit: writes all queued appends as one batch, fsyncs once, and then acknowledges them. Between commits, the
//! same code recycles segments, allocates spares and writes sync markers.

use std::sync::Arc;
use std::time::Duration;

use handfast_crash_points::{CrashPoint, reach};

use super::state::{CommitGroup, Pending, Shared, Work};
use crate::catalog::EntryLocation;
use crate::disk::{Disk, DiskError};
use crate::error::LogError;
use crate::log::{Log, debug_assert_invariants, ensure_spare};
use crate::segment::Sequence;
use crate::segment_chain::SegmentChain;

/// Owns the segment files and does all writes to them. Dropping it closes the log for every handle.
#[derive(Debug)]
pub(super) struct GroupCommitter<D: Disk> {
    chain: SegmentChain<D>,
    shared: Arc<Shared>,
    /// Kept only to reuse its memory.
    locations: Vec<EntryLocation>,
}

/// An I/O error, with the appends of the group that it failed.
#[derive(Debug)]
struct Failure {
    cause: DiskError,
    appends: Vec<Pending>,
}

impl<D: Disk> GroupCommitter<D> {
    pub(super) fn new(log: Log<D>) -> Self {
        let (chain, catalog, failure) = log.into_parts();
        let shared = Arc::new(Shared::new(&chain, catalog, failure));
        GroupCommitter { chain, shared, locations: Vec::new() }
    }

    pub(super) fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.shared)
    }

    /// How long the log may be idle before maintenance is due; `None` if it needs none.
    pub(super) fn idle_after(&self) -> Option<Duration> {
        Work::when_idle(&self.chain).map(|(idle, _)| idle)
    }

    pub(super) fn has_failed(&self) -> bool {
        self.shared.lock().failure.is_some()
    }

    /// Takes the work that is ready now.
    pub(super) fn ready_work(&self) -> Option<Work> {
        self.shared.ready_work(&self.chain)
    }

    /// Takes the maintenance that is due after the idle delay.
    pub(super) fn idle_work(&self) -> Option<Work> {
        self.shared.idle_work(&self.chain)
    }

    /// Returns false if the log has shut down or failed.
    pub(super) fn execute(&mut self, work: Work) -> bool {
        let (outcome, keep_running) = match work {
            Work::CommitGroup(group) => (self.commit_group(group), true),
            Work::AddSpare => (self.add_spare().map_err(Failure::between_commits), true),
            Work::WriteMarker => (self.write_marker().map_err(Failure::between_commits), true),
            Work::End => (self.chain.mark_synced().map_err(Failure::between_commits), false),
        };
        match outcome {
            Ok(()) => keep_running,
            Err(failure) => {
                self.fail(failure);
                false
            }
        }
    }

    fn commit_group(&mut self, group: CommitGroup) -> Result<(), Failure> {
        if let Err(cause) = self.write_and_sync(&group) {
            return Err(Failure { cause, appends: group.appends });
        }
        for append in group.appends {
            (append.done)(Ok(()));
        }
        self.after_commit(group.lowest_live).map_err(Failure::between_commits)
    }

    fn write_and_sync(&mut self, group: &CommitGroup) -> Result<(), DiskError> {
        reach(CrashPoint::LogWriting);
        self.locations.clear();
        let records = group.appends.iter().flat_map(|append| &append.records);
        self.chain.append(records, &mut self.locations)?;
        {
            let mut state = self.shared.lock();
            for segment in self.chain.take_new_segments() {
                state.catalog.attach(segment);
            }
            state.catalog.set_locations(group.first_serial, &self.locations);
            debug_assert_invariants(&state.catalog);
        }
        self.shared.set_free_space(self.chain.free_space());
        reach(CrashPoint::LogWritten);
        self.chain.sync()?;
        reach(CrashPoint::LogSynced);
        Ok(())
    }

    /// Releases the segments that the commit freed, and allocates a spare. This runs after the callbacks, so that it
    /// adds no latency to the appends.
    fn after_commit(&mut self, lowest_live: Sequence) -> Result<(), DiskError> {
        let releases = self.chain.has_older_than(lowest_live);
        if releases {
            self.shared.lock().catalog.detach_below(lowest_live);
            self.chain.release_below(lowest_live)?;
        }
        let lacked = self.chain.lacks_spare();
        ensure_spare(&mut self.chain)?;
        if releases || lacked {
            self.shared.set_free_space(self.chain.free_space());
        }
        Ok(())
    }

    fn add_spare(&mut self) -> Result<(), DiskError> {
        let added = self.chain.add_spare()?;
        self.shared.spare_tried(added, self.chain.free_space());
        Ok(())
    }

    fn write_marker(&mut self) -> Result<(), DiskError> {
        self.chain.mark_synced()?;
        self.shared.set_free_space(self.chain.free_space());
        Ok(())
    }

    /// Poisons the log: every later call fails with the first error (D12).
    fn fail(&self, failure: Failure) {
        let Failure { cause, appends } = failure;
        tracing::error!(%cause, "write-ahead log I/O error; the log accepts no more writes");
        let waiting = self.shared.end(Some(cause.clone()));
        fail_all(appends, &LogError::Disk(cause.clone()));
        fail_all(waiting, &LogError::Poisoned { cause });
    }
}

impl Failure {
    fn between_commits(cause: DiskError) -> Self {
        Failure { cause, appends: Vec::new() }
    }
}

impl<D: Disk> Drop for GroupCommitter<D> {
    fn drop(&mut self) {
        close(&self.shared);
    }
}

/// Fails all queued and future appends, because no further commit will run.
pub(super) fn close(shared: &Shared) {
    fail_all(shared.end(None), &LogError::Closed);
}

fn fail_all(waiting: Vec<Pending>, error: &LogError) {
    for append in waiting {
        (append.done)(Err(error.clone()));
    }
}
