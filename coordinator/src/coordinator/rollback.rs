//! Rollback without a log record (presumed abort, D4). Each branch that may be prepared is rolled back by a call, or by
//! the sweep if that call fails.

use std::collections::{BTreeMap, BTreeSet};

use handfast_protocol::{
    Caller, ConnectionId, CountedBlame, GlobalId, Heuristic, Outcome, ResourceName, RollbackReason, Timestamp,
};
use handfast_store::StoreError;

use super::attachment::{AttachState, Attachment};
use super::calls::ResourceCall;
use super::dependents::refused_by;
use super::early::Owner;
use super::timer::Timer;
use super::transaction::{BranchPhase, Phase};
use super::{Action, Asker, Context, Coordinator};
use crate::limits::{OPEN_AWAITED_FOR, OUTAGE_GRACE_PERIOD};
use crate::{CallFailed, KnownOutcome, RequestRefused, Resource, ResourceResponse, Response};

impl Coordinator {
    pub(super) fn rollback_requested(
        &mut self,
        cx: &mut Context<'_>,
        caller: &Caller,
        id: GlobalId,
        blame: Option<CountedBlame>,
        asker: Asker,
    ) -> Result<(), StoreError> {
        let is_owner = asker != Asker::Dependent
            && self.transactions.get(&id).is_some_and(|found| found.is_led_by(caller.connection));
        if let Some(transaction) = self.transactions.get(&id).filter(|found| is_owner && found.early.is_some()) {
            if matches!(transaction.phase, Phase::Ending { .. }) {
                return self.outcome_requested(cx, caller.request, id, OPEN_AWAITED_FOR);
            }
            self.rollback_early(cx, (caller.request, id), blame, asker == Asker::Ahead);
            return Ok(());
        }
        if let Some(transaction) = self.transactions.get_mut(&id).filter(|found| is_owner && found.awaits_owner()) {
            transaction.committers.push(caller.request);
            self.release_join(cx, id, blame);
            return Ok(());
        }
        if let Some(transaction) = self.transactions.get_mut(&id)
            && is_owner
            && transaction.phase.is_delegated()
            && !transaction.phase.awaits_send_rows()
        {
            // The client received `go` but requests a rollback. It therefore has not committed and will not, so no
            // marker row will appear (P11).
            transaction.committers.push(caller.request);
            transaction.blame = blame;
            self.conclude(cx, id, Outcome::RolledBack);
            return Ok(());
        }
        if self.is_active(id) {
            let transaction = self.transactions.get_mut(&id).expect("it is active");
            let reason = match transaction.dependents.working_on(caller.connection) {
                Some(dependent) if !is_owner => refused_by(dependent, "it rolled back"),
                Some(_) | None => RollbackReason::Requested,
            };
            transaction.committers.push(caller.request);
            self.rollback_blaming(cx, id, reason, blame);
            return Ok(());
        }
        if let Some(held) = self.transactions.get_mut(&id).filter(|found| found.phase.is_holding())
            && held.dependents.working_on(caller.connection).is_some()
            && matches!(blame, Some(CountedBlame::Reject { .. }))
        {
            held.blame = blame;
            if held.has_reported() {
                held.early_mut().owner = Owner::Silent;
            }
        }
        let response = match self.not_active(cx, id)? {
            // The request was repeated, or the transaction has rolled back by itself.
            RequestRefused::RolledBack { reason, .. } => Ok(Response::Outcome(KnownOutcome::RolledBack(reason))),
            // The application may have committed at its database, whatever it asks for now (P127).
            refused => match cx.state.decided_by(cx.store, id)? {
                Some((_, Some(_))) => self.known(cx, id)?.map(Response::Outcome),
                _ => Err(refused),
            },
        };
        self.respond(cx, caller.request, response);
        Ok(())
    }

    /// Handles a transaction's timeout. An active or preparing transaction is still undecided, so it is rolled back
    /// (D6).
    pub(super) fn deadline_passed(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let phase = self.transactions.get(&id).map(|transaction| transaction.phase);
        if let Some(Phase::Active | Phase::Preparing) = phase {
            let is_client_late = self.is_active(id) && !self.has_outage(cx.now, id);
            self.time_out(cx, id, is_client_late.then(CountedBlame::timed_out));
        } else if phase.is_some_and(Phase::is_holding) {
            self.end_wait_for_owner(cx, id, Some(CountedBlame::timed_out()));
        }
    }

    /// Whether a resource that the transaction may need is down.
    pub fn has_outage(&self, now: Timestamp, id: GlobalId) -> bool {
        self.needed(now, &self.resources_of(id)).any(|(_, is_down)| is_down)
    }

    /// Records that the transaction has asked for a resource that is down. Its rollback tells other queue managers.
    pub fn note_outage(&mut self, id: GlobalId) {
        if let Some(transaction) = self.transactions.get_mut(&id) {
            transaction.has_met_outage = true;
        }
    }

    /// The transactions that lock their messages because their database cannot be reached.
    pub fn cut_off(&self) -> impl Iterator<Item = GlobalId> {
        use crate::CallFailed::{TimedOut, Unreachable};
        let all = self.transactions.iter();
        all.filter(|(_, live)| matches!(live.failure, Some(Unreachable { .. } | TimedOut { .. }))).map(|(id, _)| *id)
    }

    /// The resources that a live transaction has enlisted.
    pub fn resources_of(&self, id: GlobalId) -> Vec<ResourceName> {
        self.transactions.get(&id).into_iter().flat_map(|live| live.resources()).cloned().collect()
    }

    /// The resources that a transaction may need, each with whether it is down. A transaction with no enlisted resource
    /// may need any of them, because a client connects to its database first and a last resource may join with the
    /// commit. In that case only a recent outage counts, so that a retired database does not excuse the timeouts of all
    /// other consumers. A resource that waits for an `adopt` must not be called, and is left out unless it is down.
    pub fn needed(&self, now: Timestamp, enlisted: &[ResourceName]) -> impl Iterator<Item = (&Resource, bool)> {
        let is_recent = move |found: &&Attachment| found.last_up.is_some_and(|up| now.since(up) < OUTAGE_GRACE_PERIOD);
        let all = enlisted.is_empty().then(|| self.attachments.values().filter(is_recent));
        let needed = enlisted.iter().filter_map(|name| self.attachments.get(name)).chain(all.into_iter().flatten());
        needed.filter_map(|found| {
            let has_failed = found.problem.is_some() || found.outage.is_some() || found.missing.failure.is_some();
            let is_down = found.attach_state == AttachState::Attaching || has_failed || found.copies.are_in_use();
            (is_down || found.attach_state == AttachState::Attached).then_some((&found.resource, is_down))
        })
    }

    /// Handles a client's disconnect. The client can no longer commit at its last resource, unless it received `go`
    /// (P21). If it has prepared everything and requested the commit, the transaction continues without it.
    pub(super) fn disconnected(&mut self, cx: &mut Context<'_>, connection: ConnectionId, has_vanished: bool) {
        self.joining.remove(&connection);
        self.attachments.values_mut().for_each(|attachment| attachment.copies.forget(connection));
        for id in self.led.remove(&connection).unwrap_or_default() {
            // It may have rolled back with its predecessor.
            let Some(transaction) = self.transactions.get_mut(&id) else { continue };
            let blame = has_vanished.then_some(CountedBlame::Vanished);
            transaction.connection = None;
            if !transaction.has_reported() && !transaction.phase.is_holding() {
                transaction.blame = transaction.blame.take().or(blame.clone());
            }
            match transaction.phase {
                Phase::Holding(_) => self.end_wait_for_owner(cx, id, blame),
                Phase::Delegated(_) if transaction.phase.awaits_send_rows() => {}
                // A client may leave after `within`.
                Phase::Delegated(_) if transaction.is_within() => self.check_now(cx, id),
                Phase::Active => self.rollback_blaming(cx, id, RollbackReason::Disconnected, blame),
                Phase::Preparing if transaction.last.is_some() => {
                    self.rollback_blaming(cx, id, RollbackReason::Disconnected, blame)
                }
                Phase::Delegated(_) => self.doubt(cx, id),
                Phase::Preparing
                | Phase::Deciding
                | Phase::Delegating
                | Phase::InDoubt(_)
                | Phase::Concluding { .. }
                | Phase::Ending { .. } => {}
            }
        }
        self.dependents_disconnected(cx, connection, has_vanished);
    }

    /// Rolls back a transaction that is not logged, or whose first record was refused.
    pub(super) fn rollback(&mut self, cx: &mut Context<'_>, id: GlobalId, reason: RollbackReason) {
        self.rollback_blaming(cx, id, reason, None);
    }

    /// Like `rollback`, when a party has refused the work or left it undone. The owner cannot count that itself (P117).
    pub(super) fn rollback_abandoning(&mut self, cx: &mut Context<'_>, id: GlobalId, reason: RollbackReason) {
        let blame = CountedBlame::Unknown { error: reason.to_string() };
        self.rollback_blaming(cx, id, reason, Some(blame));
    }

    /// Like `rollback`, and counts `blame` against the received messages at every queue manager (P117).
    pub(super) fn rollback_blaming(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        reason: RollbackReason,
        blame: Option<CountedBlame>,
    ) {
        if self.transactions[&id].early.is_some() {
            self.hold(cx, id, reason, blame);
        } else if self.awaits_join(id, &reason) {
            self.hold_for_join(cx, id, reason, blame);
        } else {
            self.discard(cx, id, reason, blame);
        }
    }

    /// Ends the work of a transaction, and keeps its messages locked.
    pub(super) fn enter_holding(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        reason: &RollbackReason,
        blame: Option<CountedBlame>,
    ) {
        self.break_chain(cx, id);
        cx.out.push(Action::CloseLocal { id, reason: reason.clone() });
        for waiting in self.leave_queues(id) {
            self.respond(cx, waiting, Err(RequestRefused::RolledBack { id, reason: reason.clone() }));
        }
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        (transaction.phase, transaction.reason, transaction.blame) = (Phase::HOLDING, reason.clone(), blame);
    }

    /// Ends an unlogged transaction whose last resource, if any, can no longer commit.
    pub(super) fn discard(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        reason: RollbackReason,
        blame: Option<CountedBlame>,
    ) {
        assert!(self.unrecorded.contains(&id), "what the log knows is not rolled back without it (P11)");
        self.ended.0.rolled_back += 1;
        // Stored rows make dead letters wherever the transaction stands (P128).
        let is_stored = matches!(reason, RollbackReason::RowsStored { .. });
        let blame = blame.filter(|_| is_stored || !self.transactions[&id].is_blameless());
        self.break_chain(cx, id);
        self.leave_chain(cx, id);
        cx.out.push(Action::RollbackLocal {
            id,
            reason: reason.clone(),
            blame: blame.clone(),
            resources: self.resources_of(id),
        });
        for waiting in self.leave_queues(id) {
            self.respond(cx, waiting, Err(RequestRefused::RolledBack { id, reason: reason.clone() }));
        }
        let transaction = self.take(id);
        if reason != RollbackReason::Requested {
            self.reasons.remember(id, reason.clone());
        }
        let is_rejected = transaction.early.is_some() && matches!(blame, Some(CountedBlame::Reject { .. }));
        self.begin_abort(cx, id, &transaction, reason, blame);
        for resolver in &transaction.resolvers {
            self.respond(cx, resolver.request, Ok(Response::Done));
        }
        for (name, branch) in &transaction.branches {
            match branch.phase {
                // The client may have prepared the branch or be preparing it, or a service may hold its work.
                BranchPhase::Enlisted | BranchPhase::Prepared => self.enqueue(cx, name, ResourceCall::Undo { id }),
                // A queue manager that has refused may hold the messages (P136).
                BranchPhase::Refused if is_rejected => self.enqueue(cx, name, ResourceCall::Undo { id }),
                // The pending vote determines whether there is anything to roll back.
                BranchPhase::Preparing => {}
                BranchPhase::ReadOnly
                | BranchPhase::Refused
                | BranchPhase::Notifying
                | BranchPhase::NotifyFailed
                | BranchPhase::Acknowledging
                | BranchPhase::Acknowledged => self.leave(cx, id, name),
            }
        }
        if let Some(name) = &transaction.last {
            self.leave(cx, id, name);
        }
    }

    /// Removes a transaction from the live set, without freeing its slots.
    pub(super) fn take(&mut self, id: GlobalId) -> super::LiveTransaction {
        let transaction = self.transactions.remove(&id).expect("only live transactions end");
        for timer in [Timer::Deadline(id), Timer::PhaseTwo(id)] {
            self.timers.cancel(transaction.deadline, timer);
        }
        self.unrecorded.remove(&id);
        let has_anchor = self.anchor_row(&transaction).is_some();
        for name in transaction.resources() {
            if let Some(attachment) = self.attachments.get_mut(name) {
                attachment.markers.unended.remove(&id);
                attachment.copies.ended(id);
                if let Some(early) = transaction.early.as_ref().filter(|_| transaction.last.as_ref() == Some(name)) {
                    attachment.checks.numbers.remove(&early.number);
                    attachment.markers.has_anchors |= has_anchor;
                }
            }
        }
        if let Some(connection) = transaction.connection {
            self.unlead(connection, id);
        }
        transaction.dependents.connections().for_each(|connection| unlist(&mut self.shared, connection, id));
        transaction
    }

    /// Removes the transaction from those that the connection leads.
    pub(super) fn unlead(&mut self, connection: ConnectionId, id: GlobalId) {
        unlist(&mut self.led, connection, id);
    }

    /// Handles the result of a call that rolls back a branch. If the call failed, the sweep finds the branch (P8).
    pub(super) fn undone(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        name: &ResourceName,
        result: &Result<ResourceResponse, CallFailed>,
    ) {
        if let Ok(ResourceResponse::Heuristic(heuristic)) = result {
            self.ended_heuristically(cx, id, name, Outcome::RolledBack, *heuristic);
        }
        if result.is_err() {
            // The resource may stay away until the id is below the horizon (P115).
            self.reasons.remember(id, self.reasons.of(id));
        }
        self.leave(cx, id, name);
    }

    /// Handles a heuristic outcome of a branch that no live transaction waits for. If it matches the decision, the
    /// service may forget it. Otherwise it is logged for the operator (G6).
    pub(super) fn ended_heuristically(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        name: &ResourceName,
        outcome: Outcome,
        heuristic: Heuristic,
    ) {
        if super::phase_two::agrees(outcome, heuristic) {
            self.enqueue(cx, name, ResourceCall::Forget { xid: id.branch(name.bqual()) });
        } else {
            self.note_damage(cx, id, Some(outcome), name, heuristic);
            let resource = name.clone();
            let command = crate::Command::Acknowledge { id, resource, heuristic: Some(heuristic) };
            self.propose(cx.out, command, super::Pending::Contradiction { id, request: None });
        }
    }
}

fn unlist(lists: &mut BTreeMap<ConnectionId, BTreeSet<GlobalId>>, connection: ConnectionId, id: GlobalId) {
    if let Some(list) = lists.get_mut(&connection) {
        list.remove(&id);
        if list.is_empty() {
            lists.remove(&connection);
        }
    }
}
