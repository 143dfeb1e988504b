//! Phase two: notifies every branch of the outcome, and retries until the branch acknowledges it.

use handfast_mutants::{Mutant, is};
use handfast_protocol::{GlobalId, Heuristic, Outcome, RequestId, ResourceKind, ResourceName, Timestamp};

use super::calls::ResourceCall;
use super::proposals::Pending;
use super::timer::{Timer, backoff};
use super::transaction::{BranchPhase, LiveBranch, LiveTransaction, Phase};
use super::{Context, Coordinator};
use crate::limits::PHASE_TWO_ANSWER_MAX;
use crate::{CallFailed, Command, Done, KnownOutcome, Refused, RequestRefused, ResourceResponse, Response, state};

/// Whether a branch's heuristic outcome matches the decision, in which case there is no damage (XA+ 2.3.3).
pub(super) fn agrees(outcome: Outcome, heuristic: Heuristic) -> bool {
    match heuristic {
        Heuristic::Commit => outcome == Outcome::Committed,
        Heuristic::Rollback => outcome == Outcome::RolledBack,
        Heuristic::Mixed | Heuristic::Hazard => false,
    }
}

impl Coordinator {
    /// Handles an applied decision. Waiting requests get their response immediately, or once the services have applied
    /// the decision (P19).
    pub(super) fn decided(&mut self, cx: &mut Context<'_>, id: GlobalId, outcome: Outcome) {
        self.unrecorded.remove(&id);
        match outcome {
            Outcome::Committed => self.ended.0.committed += 1,
            Outcome::RolledBack => self.ended.0.rolled_back += 1,
        }
        let record = cx.state.transaction(id).filter(|record| record.ended().is_none());
        let open: Vec<ResourceName> = record.map(open_branches).unwrap_or_default();
        let transaction = self.transactions.get_mut(&id).expect("a proposed transaction stays live");
        self.timers.cancel(transaction.deadline, Timer::Silence(id));
        transaction.phase = Phase::Ending { outcome };
        transaction.reached.decided = Some(cx.now);
        let resolvers = std::mem::take(&mut transaction.resolvers);
        let (agreeing, others) = resolvers.into_iter().partition(|resolver| resolver.outcome == outcome);
        transaction.resolvers = agreeing;
        for name in &open {
            let branch = transaction.branches.get_mut(name).expect("a recorded branch was one of the transaction's");
            branch.phase = BranchPhase::Notifying;
        }
        let others = others.into_iter().map(|resolver| resolver.request).collect();
        self.respond_all(cx, others, &Err(RequestRefused::DatabaseDisagrees { id, outcome }));
        if open.is_empty() {
            return self.retire(cx, id, outcome);
        }
        let transaction = self.transactions.get_mut(&id).expect("it was there above");
        if transaction.waits_for_services() {
            transaction.deadline = cx.now.after(PHASE_TWO_ANSWER_MAX);
            self.timers.set(transaction.deadline, Timer::PhaseTwo(id));
        }
        self.await_rows(cx.now, id);
        self.respond_if_acknowledged(cx, id, outcome);
        for name in open {
            if is(Mutant::ForgetsBeforeAcknowledged) {
                self.acknowledge(cx, id, &name, None, None);
            }
            self.notify(cx, id, &name);
        }
        self.await_branches(cx, id);
    }

    fn notify(&mut self, cx: &mut Context<'_>, id: GlobalId, name: &ResourceName) {
        let Some(attachment) = self.attachments.get_mut(name) else { return };
        let is_ordered = attachment.resource.kind == ResourceKind::Service && !is(Mutant::NotifiesOutOfOrder);
        match cx.state.transaction(id).filter(|record| is_ordered && record.outcome == Some(Outcome::Committed)) {
            Some(record) => {
                attachment.ordered.insert(record.decision, id);
                self.dispatch_calls(cx, name);
            }
            None => self.enqueue(cx, name, ResourceCall::Notify { id }),
        }
    }

    pub(super) fn retry_notify(&mut self, cx: &mut Context<'_>, id: GlobalId, name: &ResourceName) {
        let found = self.transactions.get_mut(&id).and_then(|transaction| transaction.branches.get_mut(name));
        if let Some(branch) = found.filter(|branch| branch.phase == BranchPhase::NotifyFailed) {
            branch.phase = BranchPhase::Notifying;
            self.notify(cx, id, name);
        }
    }

    /// Handles a branch's response to phase two, retrying after a failure. If a service refuses one commit, later
    /// commits proceed. If it is unreachable, all commits wait and are delivered later in order (P19).
    pub(super) fn notified(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        name: &ResourceName,
        result: Result<ResourceResponse, CallFailed>,
    ) {
        match result {
            Err(CallFailed::Unreachable { .. } | CallFailed::TimedOut { .. } | CallFailed::WrongResource { .. }) => {}
            _ => self.unorder(cx, id, name),
        }
        let Some(Phase::Ending { outcome }) = self.transactions.get(&id).map(|found| found.phase) else {
            return;
        };
        let transaction = self.transactions.get_mut(&id).expect("its phase was read above");
        let Some(branch) = transaction.branches.get_mut(name).filter(|branch| branch.phase == BranchPhase::Notifying)
        else {
            return;
        };
        let heuristic = match result {
            Err(failure) => {
                branch.phase = BranchPhase::NotifyFailed;
                branch.attempts += 1;
                branch.failure = Some(failure);
                let again = cx.now.after(backoff(branch.attempts));
                self.timers.set(again, Timer::Notify(id, name.clone()));
                if branch.kind != ResourceKind::Service {
                    self.rows_are_late(cx, id);
                }
                return self.respond_to_resolvers(cx, id);
            }
            Ok(ResourceResponse::Heuristic(heuristic)) => Some(heuristic),
            Ok(_) => None,
        };
        branch.phase = BranchPhase::Acknowledging;
        branch.failure = None;
        let damage = heuristic.filter(|heuristic| !agrees(outcome, *heuristic));
        branch.is_damaged = damage.is_some();
        if let Some(damage) = damage {
            self.note_damage(cx, id, Some(outcome), name, damage);
        }
        self.acknowledge(cx, id, name, damage, None);
        if heuristic.is_some() && damage.is_none() {
            self.enqueue(cx, name, ResourceCall::Forget { xid: id.branch(name.bqual()) });
        }
        if damage.is_none() {
            self.respond_if_acknowledged(cx, id, outcome);
        }
        self.resume_services(cx, id);
    }

    pub(super) fn acknowledge(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        name: &ResourceName,
        heuristic: Option<Heuristic>,
        request: Option<RequestId>,
    ) {
        let command = Command::Acknowledge { id, resource: name.clone(), heuristic };
        self.propose(cx.out, command, Pending::Acknowledge { id, resource: name.clone(), request });
    }

    pub(super) fn acknowledged(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        name: &ResourceName,
        request: Option<RequestId>,
        result: &Result<Done, Refused>,
    ) {
        if let Some(request) = request {
            let outcome = cx.state.transaction(id).and_then(|record| record.outcome);
            let reply = |_| outcome.map_or(Response::Done, |outcome| self.resolved(cx, id, outcome));
            let response = result.clone().map(reply).map_err(RequestRefused::from);
            self.respond(cx, request, response);
        }
        let Some(Phase::Ending { outcome }) = self.transactions.get(&id).map(|found| found.phase) else {
            return;
        };
        let transaction = self.transactions.get_mut(&id).expect("its phase was read above");
        let branch = transaction.branches.get_mut(name).expect("an acknowledged branch is one of the transaction's");
        if result.is_err() {
            // A refusal is unexpected here. Notifying the branch again is harmless.
            branch.phase = BranchPhase::NotifyFailed;
            branch.attempts += 1;
            let again = cx.now.after(backoff(branch.attempts));
            return self.timers.set(again, Timer::Notify(id, name.clone()));
        }
        branch.phase = BranchPhase::Acknowledged;
        self.leave(cx, id, name);
        // An operator may have given up on the branch, which others have waited for.
        self.resume_services(cx, id);
        self.dispatch_calls(cx, name);
        if cx.state.transaction(id).is_none_or(|record| record.ended().is_some()) {
            self.retire(cx, id, outcome);
        } else {
            self.respond_if_acknowledged(cx, id, outcome);
        }
    }

    pub(super) fn respond_if_acknowledged(&mut self, cx: &mut Context<'_>, id: GlobalId, outcome: Outcome) {
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        if !transaction.waits_for_services() {
            let mut pending = std::mem::take(&mut transaction.committers);
            pending.append(&mut transaction.watchers);
            let response = Ok(Response::Outcome(super::outcomes::ended_as(cx.state, id, outcome)));
            self.respond_all(cx, pending, &response);
        }
    }

    /// Handles a service that takes too long to apply the decision. The client is told that the transaction is
    /// unfinished, because reads at the service may not see it yet (P19).
    pub(super) fn phase_two_is_late(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let Some(transaction) = self.transactions.get_mut(&id) else {
            return;
        };
        let response = Ok(Response::Outcome(KnownOutcome::Undecided(transaction.state())));
        let committers = std::mem::take(&mut transaction.committers);
        self.respond_all(cx, committers, &response);
    }

    /// Retires a transaction whose branches have all completed. Only its outcome is retained, or its heuristic outcome
    /// for the operator.
    fn retire(&mut self, cx: &mut Context<'_>, id: GlobalId, outcome: Outcome) {
        let response = Ok(Response::Outcome(super::outcomes::ended_as(cx.state, id, outcome)));
        let transaction = self.take(id);
        if !transaction.resolvers.is_empty() {
            let resolvers = transaction.resolvers.iter().map(|resolver| resolver.request).collect();
            let resolved = Ok(self.resolved(cx, id, outcome));
            self.respond_all(cx, resolvers, &resolved);
        }
        for name in transaction.resources() {
            if let Some(attachment) = self.attachments.get_mut(name) {
                attachment.markers.due = true;
            }
            self.leave(cx, id, name);
        }
        self.respond_all(cx, transaction.committers, &response);
        self.respond_all(cx, transaction.watchers, &response);
    }

    /// Resumes a transaction of an earlier leadership: notifies the branches if it is decided. The
    /// calls wait until their resource is attached (P3).
    pub(super) fn resume(&mut self, record: &state::Transaction, now: Timestamp) {
        if record.ended().is_some() {
            return;
        }
        let id = record.id;
        let phase = record.outcome.map_or(Phase::IN_DOUBT, |outcome| Phase::Ending { outcome });
        let mut transaction = LiveTransaction::new(None, record.since, now, phase);
        transaction.last = record.delegated_to.clone();
        if let Some(attachment) = record.delegated_to.as_ref().and_then(|last| self.attachments.get_mut(last)) {
            attachment.users.insert(id);
            attachment.markers.unended.insert(id);
        }
        for recorded in &record.branches {
            let Some(attachment) = self.attachments.get_mut(&recorded.resource) else {
                continue;
            };
            let kind = attachment.resource.kind;
            let phase = match record.outcome {
                None => BranchPhase::Prepared,
                Some(_) if recorded.acknowledged => BranchPhase::Acknowledged,
                Some(_) => BranchPhase::Notifying,
            };
            match (phase, record.outcome) {
                (BranchPhase::Notifying, Some(Outcome::Committed)) if kind == ResourceKind::Service => {
                    attachment.ordered.insert(record.decision, id);
                }
                (BranchPhase::Notifying, _) => attachment.queue.push_back(ResourceCall::Notify { id }),
                _ => {}
            }
            attachment.markers.unended.insert(id);
            if phase != BranchPhase::Acknowledged {
                attachment.users.insert(id);
            }
            transaction.branches.insert(recorded.resource.clone(), LiveBranch::new(kind, phase));
        }
        self.transactions.insert(id, transaction);
        let last = record.delegated_to.clone().filter(|_| record.is_undecided() && !is(Mutant::ForgetsSendRows));
        self.note_send_rows(id, Vec::from_iter(last.map(|last| (last, record.send_rows.clone()))));
        self.await_rows(now, id);
    }
}

fn open_branches(record: &state::Transaction) -> Vec<ResourceName> {
    let open = record.branches.iter().filter(|branch| !branch.acknowledged);
    open.map(|branch| branch.resource.clone()).collect()
}
