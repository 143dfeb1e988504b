//! Ends a transaction's work at its databases when its timeout passes before the request to commit (P181). The server
//! cannot do that, and no database sees a deadlock that spans two of them.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use handfast_db::{BranchFailure, CutOff, RollbackCause};
use handfast_protocol::{Blame, ResourceName, RollbackReason};
use tokio::task::JoinHandle;
use tokio::time::sleep_until;

use super::Transaction;
use crate::branch::Branch;
use crate::limits::CUT_OFF_GRACE;

/// One timer for each database with a connection of the client. The script limits the others (P243).
#[derive(Debug, Default)]
pub(super) struct Timers {
    running: Vec<Timer>,
    /// What is left of the branches that were cut off.
    failure: Option<BranchFailure>,
}

struct Timer {
    resource: ResourceName,
    /// Whoever takes it first decides: the task runs it, and the end of the transaction drops it.
    cut_off: Arc<Mutex<Option<CutOff>>>,
    task: JoinHandle<()>,
}

impl Transaction {
    pub(super) fn start_timer(&mut self, resource: &ResourceName) {
        let Some(Branch::Database(branch)) = self.branches.get(resource) else { return };
        let Some(cut_off) = branch.cut_off().filter(|_| !self.is_delegated()) else { return };
        let cut_off = Arc::new(Mutex::new(Some(cut_off)));
        let (shared, id, name, deadline) = (Arc::clone(&cut_off), self.id, resource.clone(), self.own.deadline());
        let task = self.own.session.runtime().spawn(async move {
            sleep_until(deadline + CUT_OFF_GRACE).await;
            let Some(cut_off) = lock(&shared).take() else { return };
            tracing::warn!("transaction {id} has timed out; ending its session at {name}");
            cut_off.await;
        });
        self.timers.running.push(Timer { resource: resource.clone(), cut_off, task });
    }

    /// Precedes the request to commit, and every other end. It removes the branches that it is too late for, so that no
    /// connection is reused or given back while its session is being ended.
    pub(super) fn stop_timers(&mut self) {
        for Timer { resource, cut_off, task } in std::mem::take(&mut self.timers.running) {
            if lock(&cut_off).take().is_some() {
                task.abort();
                continue;
            }
            self.timers.failure = Some(self.failure_after_timeout());
            let branch = self.branches.remove(&resource);
            self.own.session.runtime().spawn(async move {
                task.await.ok();
                drop(branch);
            });
        }
    }

    /// The failure of a transaction whose timeout has ended its work at a database.
    pub(super) fn timed_out(&self) -> Option<BranchFailure> {
        let Timers { running, failure } = &self.timers;
        let has_fired = failure.is_some() || running.iter().any(|timer| lock(&timer.cut_off).is_none());
        has_fired.then(|| self.failure_after_timeout())
    }

    /// The timeout explains the errors of statements. A rejection prevails, because rows may be stored (P129).
    fn failure_after_timeout(&self) -> BranchFailure {
        let mut failures = self.branches.values().filter_map(Branch::failure).chain(self.timers.failure.clone());
        failures.find(|failure| matches!(failure.blame, Blame::Reject { .. })).unwrap_or_else(|| {
            BranchFailure::blameless(RollbackCause::Server { reason: RollbackReason::TimedOut.to_string() })
        })
    }
}

impl fmt::Debug for Timer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Timer").field("resource", &self.resource).finish_non_exhaustive()
    }
}

fn lock(cut_off: &Mutex<Option<CutOff>>) -> MutexGuard<'_, Option<CutOff>> {
    cut_off.lock().unwrap_or_else(PoisonError::into_inner)
}
