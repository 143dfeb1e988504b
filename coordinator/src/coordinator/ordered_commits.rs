//! Commits at a service, such as another queue manager. One call at a time carries the commits in the order of their
//! decisions (P19). A commit whose databases are not done waits for them, unless they are late or a later commit is
//! ready. It is then sent with a hold, and again afterwards as the release (P200).

use handfast_protocol::{COMMITS_AT_ONCE_MAX, CommitResult, GlobalId, Outcome, ResourceName, Timestamp};

use super::timer::Timer;
use super::transaction::{BranchPhase, Hold, LiveTransaction, Phase};
use super::{Context, Coordinator};
use crate::limits::ROWS_AWAITED_FOR;
use crate::{CallFailed, ResourceResponse};

/// Whether a service has answered at least one commit, and has kept back only those with a hold.
pub(super) fn results_fit(commits: &[(GlobalId, bool)], results: &[CommitResult]) -> bool {
    let fits = |((_, hold), result): (&(GlobalId, bool), &CommitResult)| {
        *hold || !matches!(result, CommitResult::Held | CommitResult::Deferred)
    };
    (1..=commits.len()).contains(&results.len()) && commits.iter().zip(results).all(fits)
}

impl Coordinator {
    /// Returns the service's next call, if one is due: the commits, each with whether it is held.
    pub(super) fn next_commits(&self, name: &ResourceName) -> Option<Vec<(GlobalId, bool)>> {
        let (mut commits, mut due) = (Vec::new(), 0);
        for id in self.attachments[name].ordered.values() {
            let Some(transaction) = self.transactions.get(id) else { continue };
            let (branch, hold) = (&transaction.branches[name], transaction.awaits_rows());
            match branch.hold.filter(|_| hold) {
                _ if branch.phase == BranchPhase::NotifyFailed => break,
                // Later commits pass only late rows, so that a database that is down does not stop the service (P202).
                Some(Hold::Deferred) if !transaction.has_late_rows => break,
                Some(Hold::Deferred | Hold::Held) => continue,
                None => commits.push((*id, hold)),
            }
            if commits.len() == COMMITS_AT_ONCE_MAX {
                return Some(commits);
            }
            if !hold || transaction.has_late_rows {
                due = commits.len();
            }
        }
        commits.truncate(due);
        (due > 0).then_some(commits)
    }

    pub(super) fn committed_many(
        &mut self,
        cx: &mut Context<'_>,
        name: &ResourceName,
        commits: &[(GlobalId, bool)],
        result: Result<ResourceResponse, CallFailed>,
    ) {
        match result {
            Ok(ResourceResponse::Committed(results)) => {
                for (&(id, _), result) in commits.iter().zip(results) {
                    match result {
                        CommitResult::Done => self.notified(cx, id, name, Ok(ResourceResponse::Done)),
                        CommitResult::Heuristic(how) => {
                            self.notified(cx, id, name, Ok(ResourceResponse::Heuristic(how)))
                        }
                        CommitResult::Held => self.kept_back(cx, id, name, Hold::Held),
                        CommitResult::Deferred => self.kept_back(cx, id, name, Hold::Deferred),
                    }
                }
            }
            failed => self.notified(cx, commits[0].0, name, failed),
        }
        // Until here no call has started, which would have repeated the commits whose results were still to come.
        self.attachments.get_mut(name).expect("the caller found it").is_committing = false;
    }

    fn kept_back(&mut self, cx: &mut Context<'_>, id: GlobalId, name: &ResourceName, hold: Hold) {
        let found = self.transactions.get_mut(&id).and_then(|transaction| transaction.branches.get_mut(name));
        if let Some(branch) = found.filter(|branch| branch.phase == BranchPhase::Notifying) {
            (branch.hold, branch.failure) = (Some(hold), None);
            self.respond_if_acknowledged(cx, id, Outcome::Committed);
        }
    }

    /// Limits the time for which the services of a decided transaction wait for its databases.
    pub(super) fn await_rows(&mut self, now: Timestamp, id: GlobalId) {
        let transaction = &self.transactions[&id];
        if transaction.open_services().next().is_some() && transaction.awaits_rows() {
            self.timers.set(now.after(ROWS_AWAITED_FOR), Timer::Rows(id));
        }
    }

    pub(super) fn rows_are_late(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let commits = |found: &&mut LiveTransaction| found.phase == Phase::Ending { outcome: Outcome::Committed };
        if let Some(transaction) = self.transactions.get_mut(&id).filter(commits) {
            transaction.has_late_rows = true;
            self.respond_if_acknowledged(cx, id, Outcome::Committed);
            self.resume_services(cx, id);
        }
    }

    /// Goes on with the commits at the transaction's services, after one of its other branches has changed.
    pub(super) fn resume_services(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let services = self.transactions.get(&id).into_iter().flat_map(LiveTransaction::open_services);
        services.cloned().collect::<Vec<_>>().iter().for_each(|name| self.dispatch_calls(cx, name));
    }

    /// Removes a commit from a service's order.
    pub(super) fn unorder(&mut self, cx: &Context<'_>, id: GlobalId, name: &ResourceName) {
        if let Some((attachment, record)) = self.attachments.get_mut(name).zip(cx.state.transaction(id)) {
            attachment.ordered.remove(&record.decision);
        }
    }
}
