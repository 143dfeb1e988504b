//! Decides how much log a member keeps below its flush mark, for other members that lack it (P66).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use openraft::async_runtime::WatchReceiver;

use super::member::Member;
use super::record::log_index;
use super::type_config::LogId;
use crate::limits::SNAPSHOT_RETENTION_FACTOR;

/// What the purge of the log and the replication tell each other.
#[derive(Debug, Clone, Default)]
pub(super) struct CatchingUp {
    members: Arc<Mutex<BTreeSet<u64>>>,
    /// The log index up to which a purge was requested.
    purge: Arc<AtomicU64>,
}

impl CatchingUp {
    /// The members that need the log behind a snapshot: from the beginning of its transfer, through their restart,
    /// until they have caught up with the flush mark.
    pub(super) fn members(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.members.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether this entry should be purged. openraft purges nothing while it replicates such entries, so a member that
    /// is too slow would make the log grow for ever.
    pub(super) fn is_given_up(&self, entry: &LogId) -> bool {
        #[cfg(test)]
        if super::members_test::Mutant::WaitsForSlowMember.is_on() {
            return false;
        }
        log_index(entry.index) <= self.purge.load(Ordering::Relaxed)
    }
}

impl Member {
    /// Purges the log up to `index`, but not beyond the flush mark. It purges further if more than `bytes_max` would
    /// remain below the mark, or four times that while a member catches up by a snapshot.
    pub async fn purge_log(&self, index: u64, bytes_max: u64) {
        let (log, raft) = (self.replica.log(), &self.replica.node().raft);
        let (mark, is_needed) = self.mark_and_need();
        let bytes_max = if is_needed { bytes_max.saturating_mul(SNAPSHOT_RETENTION_FACTOR) } else { bytes_max };
        #[cfg(test)]
        let bytes_max = if super::members_test::Mutant::KeepsAllLog.is_on() { u64::MAX } else { bytes_max };
        let (purged, above_mark) = (log.first_index() - 1, log.bytes_since(mark));
        let (mut low, mut high) = (index.max(purged).min(mark), mark);
        while low < high {
            let middle = low + (high - low) / 2;
            if log.bytes_since(middle).saturating_sub(above_mark) > bytes_max {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        if low > purged {
            raft.trigger().purge_log(low - 1).await.ok();
            self.catching_up.purge.fetch_max(low, Ordering::Relaxed);
        }
    }

    /// The log index of the flush mark, and whether a member that gets a snapshot needs the log below it.
    fn mark_and_need(&self) -> (u64, bool) {
        let index = |log_id: &Option<LogId>| log_id.map_or(0, |log_id| log_index(log_id.index));
        let receiver = self.replica.node().raft.metrics();
        let metrics = receiver.borrow_watched();
        let mark = index(&metrics.snapshot);
        let mut catching_up = self.catching_up.members();
        let matched = |id: &u64| metrics.replication.as_ref()?.get(id).map(index);
        catching_up.retain(|id| matched(id).is_some_and(|matched| matched < mark));
        #[cfg(test)]
        catching_up.retain(|_| !super::members_test::Mutant::PurgesUnderSnapshot.is_on());
        (mark, !catching_up.is_empty())
    }
}
