//! Transactions delegated to a last resource, whose local commit is the decision (P11). The coordinator learns the
//! outcome from the client's report or by querying the database.

use handfast_mutants::{Mutant, is};
use handfast_protocol::{Caller, GlobalId, Heuristic, Outcome, RequestId, ResourceName};
use handfast_store::StoreError;

use super::awaits::{HoldingAwaits, InDoubtAwaits, Query, RowLoss};
use super::calls::ResourceCall;
use super::proposals::Pending;
use super::timer::{Timer, backoff};
use super::transaction::{BranchPhase, Phase};
use super::{Context, Coordinator};
use crate::limits::{OPEN_AWAITED_FOR, SILENCE_MAX, WAITING_FOR_ONE_MAX};
use crate::state::Recorded;
use crate::{CallFailed, Command, Done, Forced, Refused, Report, RequestRefused, ResourceResponse, Response};

impl Coordinator {
    /// Handles a delegation that is now durable. From here on, only a durable marker row decides the transaction.
    pub(super) fn delegated(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        self.unrecorded.remove(&id);
        let transaction = self.transactions.get_mut(&id).expect("a proposed transaction stays live");
        transaction.phase = Phase::DELEGATED;
        transaction.reached.delegated = Some(cx.now);
        if transaction.connection.is_none() {
            // The client has disconnected and cannot receive `go`. Pending commit requests get the outcome instead.
            return self.doubt(cx, id);
        }
        if transaction.has_reported() {
            // The client has given up on the prepare, and all its requests wait for the outcome.
            return self.doubt(cx, id);
        }
        let (committers, is_within) = (std::mem::take(&mut transaction.committers), transaction.is_within());
        transaction.deadline = cx.now.after(SILENCE_MAX);
        self.timers.set(transaction.deadline, Timer::Silence(id));
        if is_within {
            self.watch(cx.now, id);
            return self.respond_all(cx, committers, &Ok(Response::Closing(self.within(id))));
        }
        self.send_go(cx, id, committers, self.must_verify(id));
    }

    /// Whether the last resource may confirm a commit that its synchronous standbys lack (P124).
    fn must_verify(&self, id: GlobalId) -> bool {
        let last = self.transactions.get(&id).and_then(|transaction| transaction.last.as_ref());
        last.and_then(|name| self.attachments.get(name)).is_some_and(|attachment| attachment.has_standbys)
    }

    /// Handles the client's report of its commit. Only a report from the session that started the transaction can
    /// decide it or trigger a database query (P11). Any other report, including one from a client that reconnected, is
    /// untrusted and only waits for the outcome.
    pub(super) fn report(
        &mut self,
        cx: &mut Context<'_>,
        caller: &Caller,
        id: GlobalId,
        report: Report,
    ) -> Result<(), StoreError> {
        let verifies = self.must_verify(id);
        let has_committed = report != Report::Uncertain;
        let report = if verifies && report == Report::Committed { Report::Uncertain } else { report };
        let Some(transaction) = self.transactions.get_mut(&id) else {
            return self.report_after_the_end(cx, caller.request, id);
        };
        let leads = transaction.is_led_by(caller.connection) || is(Mutant::BelievesAnybody);
        match transaction.phase {
            Phase::Active | Phase::Preparing | Phase::Deciding | Phase::Delegating => {
                self.respond(cx, caller.request, Err(RequestRefused::NotDelegated { id }));
            }
            Phase::Holding(_) => self.outcome_requested(cx, caller.request, id, OPEN_AWAITED_FOR)?,
            Phase::Delegated(_) | Phase::InDoubt(_) if leads && transaction.is_within() => {
                self.report_within(cx, caller, id, report);
            }
            // This report is authoritative, so it is accepted even if too many other requests are waiting.
            Phase::Delegated(_) | Phase::InDoubt(_) if leads && !transaction.phase.postpones_report() => {
                transaction.committers.push(caller.request);
                let is_delegated = transaction.phase.is_delegated();
                let last = self.transactions[&id].last.as_ref();
                if has_committed && is_delegated && last.is_some_and(|name| self.needs_lookup(id, name)) {
                    self.begin_lookup(cx, id, report);
                } else {
                    self.act_on_report(cx, id, report);
                }
            }
            Phase::Delegated(_) | Phase::InDoubt(_) | Phase::Concluding { .. }
                if transaction.committers.len() >= WAITING_FOR_ONE_MAX =>
            {
                self.outcome_requested(cx, caller.request, id, std::time::Duration::ZERO)?;
            }
            Phase::Delegated(_) | Phase::InDoubt(_) => transaction.committers.push(caller.request),
            Phase::Concluding { outcome } | Phase::Ending { outcome } => match (&transaction.last, report) {
                (None, _) => self.respond(cx, caller.request, Err(RequestRefused::NotDelegated { id })),
                (Some(last), Report::Committed | Report::CommittedAhead)
                    if outcome == Outcome::RolledBack && leads && !transaction.is_within() =>
                {
                    let last = last.clone();
                    self.contradict(cx, id, last, Some(caller.request));
                }
                (Some(_), _) if transaction.phase == (Phase::Concluding { outcome }) => {
                    transaction.committers.push(caller.request);
                }
                (Some(_), _) => self.outcome_requested(cx, caller.request, id, std::time::Duration::ZERO)?,
            },
        }
        Ok(())
    }

    /// Whether the transaction's client has reported the end of its last resource, and the conclusion is due shortly.
    pub fn is_reported(&self, id: GlobalId) -> bool {
        self.is_nearly_committed(id) && {
            let transaction = &self.transactions[&id];
            !transaction.committers.is_empty() || matches!(transaction.phase, Phase::Concluding { .. })
        }
    }

    /// Whether the transaction is in doubt, or its conclusion waits for that of a predecessor (C5).
    pub fn is_unconcluded(&self, id: GlobalId) -> bool {
        self.transactions.get(&id).is_some_and(|transaction| match transaction.phase {
            Phase::Concluding { outcome: Outcome::Committed } => transaction.link.is_committed,
            phase => phase.is_in_doubt() || phase.awaits_send_rows(),
        })
    }

    /// Whether the transaction's databases may have committed, and no failure keeps the coordinator from learning that.
    pub fn is_nearly_committed(&self, id: GlobalId) -> bool {
        self.transactions.get(&id).is_some_and(|transaction| {
            let is_committing = matches!(
                transaction.phase,
                Phase::Delegated(_)
                    | Phase::InDoubt(_)
                    | Phase::Concluding { outcome: Outcome::Committed }
                    | Phase::Ending { outcome: Outcome::Committed }
            );
            let mut failures = transaction.branches.values().map(|branch| &branch.failure);
            is_committing && transaction.failure.is_none() && failures.all(Option::is_none)
        })
    }

    /// The transactions that [`Self::is_committing_at`] this resource.
    pub fn committing_at(&self, name: &ResourceName) -> impl Iterator<Item = GlobalId> {
        let users = self.attachments.get(name).into_iter().flat_map(|attachment| &attachment.users);
        users.copied().filter(move |id| self.is_committing_at(*id, name))
    }

    /// Whether the transaction commits, and this two-phase database has neither confirmed that nor failed.
    pub fn is_committing_at(&self, id: GlobalId, name: &ResourceName) -> bool {
        use Outcome::Committed;
        self.transactions.get(&id).is_some_and(|transaction| {
            matches!(transaction.phase, Phase::Concluding { outcome: Committed } | Phase::Ending { outcome: Committed })
                && transaction.branches.get(name).is_some_and(|branch| {
                    let is_pending = matches!(branch.phase, BranchPhase::Prepared | BranchPhase::Notifying);
                    is_pending && branch.kind.is_database() && branch.failure.is_none()
                })
        })
    }

    pub(super) fn act_on_report(&mut self, cx: &mut Context<'_>, id: GlobalId, report: Report) {
        match report {
            Report::Committed | Report::CommittedAhead => self.conclude(cx, id, Outcome::Committed),
            Report::Uncertain if is(Mutant::TakesDoubtForRollback) => self.conclude(cx, id, Outcome::RolledBack),
            Report::Uncertain => {
                let verifies = self.must_verify(id);
                let transaction = self.transactions.get_mut(&id).expect("the caller found it");
                if verifies {
                    // This query is routine, so `doubt` must not log it.
                    transaction.phase.doubt();
                }
                // The client has reported, so a later disconnect does not count as abandoning the transaction.
                if let Some(connection) = transaction.connection.take() {
                    self.unlead(connection, id);
                }
                self.doubt(cx, id);
            }
        }
    }

    /// Handles a report on a transaction that has finished or that no session leads. The response is the outcome,
    /// regardless of the report's content.
    fn report_after_the_end(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        id: GlobalId,
    ) -> Result<(), StoreError> {
        let record = cx.state.transaction(id).and_then(|record| Some((record.outcome?, record.delegated_to.clone())));
        let decided = match record {
            Some(decided) => Some(decided),
            None => cx.state.decided_by(cx.store, id)?,
        };
        match decided {
            Some((_, Some(_))) => self.outcome_requested(cx, request, id, std::time::Duration::ZERO),
            // A report never makes a transaction live, nor decides one that was never delegated (P5).
            Some((_, None)) | None => {
                let refused = self.not_active(cx, id)?;
                self.respond(cx, request, Err(refused));
                Ok(())
            }
        }
    }

    pub(super) fn silence_passed(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        if self.transactions.get(&id).is_some_and(|transaction| transaction.phase.is_delegated()) {
            if is(Mutant::TakesSilenceForRollback) {
                return self.conclude(cx, id, Outcome::RolledBack);
            }
            self.doubt(cx, id);
        }
    }

    /// Marks the transaction as in doubt and queries the last resource, which alone knows the outcome. The query also
    /// prevents a late commit (P12).
    pub(super) fn doubt(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        if transaction.phase.is_delegated() {
            transaction.phase.doubt();
            transaction.reached.doubted = Some(cx.now);
            let last = transaction.last.clone().expect("only a transaction with a last resource is delegated");
            self.note_doubt(cx, &last);
        }
        self.query_marker(cx, id);
        self.fail_resolvers_if_detached(cx, id);
    }

    pub(super) fn query_marker(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let Some(transaction) = self.transactions.get_mut(&id) else { return };
        let Phase::InDoubt(awaits) = transaction.phase else { return };
        // The log does not say whether the marker of an earlier epoch is early.
        let may_be_early = transaction.early.is_some() || transaction.reached.delegated.is_none();
        match awaits {
            InDoubtAwaits::Query(Query::Due) | InDoubtAwaits::Operator(_) if !may_be_early => self.fence_alone(cx, id),
            InDoubtAwaits::Query(_) => self.check_now(cx, id),
            InDoubtAwaits::Operator(_) => {
                transaction.phase = Phase::IN_DOUBT;
                self.check_now(cx, id);
            }
            InDoubtAwaits::Move(report) => {
                transaction.phase = Phase::InDoubt(InDoubtAwaits::RepeatedLookup(report));
                let last = transaction.last.clone().expect("it was delegated");
                self.enqueue(cx, &last, ResourceCall::LookUpMarker { id });
            }
            InDoubtAwaits::Fence
            | InDoubtAwaits::Lookup(_)
            | InDoubtAwaits::RepeatedLookup(_)
            | InDoubtAwaits::SendRows
            | InDoubtAwaits::Blame(_) => {}
        }
    }

    pub(super) fn fence_alone(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        transaction.phase = Phase::InDoubt(InDoubtAwaits::Fence);
        let last = transaction.last.clone().expect("only a transaction with a last resource is delegated");
        self.enqueue(cx, &last, ResourceCall::Fence { id });
    }

    /// Handles the result of a marker query. If the database did not respond, the transaction stays in doubt and the
    /// query is retried indefinitely (P11).
    pub(super) fn fenced(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        name: &ResourceName,
        result: Result<ResourceResponse, CallFailed>,
    ) -> Result<(), StoreError> {
        if let Some(attachment) = self.attachments.get_mut(name) {
            attachment.fencing.remove(&id);
        }
        let phase = self.transactions.get(&id).map(|transaction| transaction.phase);
        match (result, phase) {
            (Ok(ResourceResponse::Fenced(outcome)), _) => {
                if self.must_verify(id) {
                    self.note_verified(cx, id, name, outcome);
                }
                self.marker_decided(cx, id, name, outcome)?;
            }
            (Err(_), Some(Phase::InDoubt(_))) if is(Mutant::TakesUnreachableForRollback) => {
                self.conclude(cx, id, Outcome::RolledBack);
            }
            (Err(failure), Some(Phase::InDoubt(_))) => {
                let transaction = self.transactions.get_mut(&id).expect("its phase was read above");
                transaction.failure = Some(failure.clone());
                self.query_later(cx, id);
                self.database_unavailable(cx, id, &failure);
            }
            (Ok(_) | Err(_), _) => {}
        }
        Ok(())
    }

    pub(super) fn query_later(&mut self, cx: &Context<'_>, id: GlobalId) {
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        transaction.phase = Phase::IN_DOUBT;
        transaction.attempts += 1;
        self.timers.set(cx.now.after(backoff(transaction.attempts)), Timer::Fence(id));
    }

    /// Acts on the outcome that a fence has made durable (P12).
    pub(super) fn marker_decided(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        name: &ResourceName,
        marker: Outcome,
    ) -> Result<(), StoreError> {
        let phase = self.transactions.get(&id).map(|transaction| transaction.phase);
        if marker == Outcome::RolledBack && self.may_be_dropped(cx, id, name) {
            match phase {
                Some(Phase::Holding(_)) => self.await_operator(cx, id, Phase::Holding(HoldingAwaits::Operator)),
                Some(Phase::Delegated(_) | Phase::InDoubt(_)) => {
                    self.await_operator(cx, id, Phase::InDoubt(InDoubtAwaits::Operator(RowLoss::Drop)))
                }
                _ => {}
            }
            return Ok(());
        }
        let logged = match phase {
            Some(Phase::Concluding { outcome } | Phase::Ending { outcome }) => outcome,
            None => match cx.state.outcome(cx.store, id)? {
                Recorded::Decided { outcome, heuristic: None } => outcome,
                _ => return Ok(()),
            },
            Some(Phase::Holding(_)) => {
                self.release(cx, id, marker);
                return Ok(());
            }
            Some(_) => {
                match marker {
                    Outcome::RolledBack if self.may_be_deleted(cx, id, name) => {
                        self.await_operator(cx, id, Phase::InDoubt(InDoubtAwaits::Operator(RowLoss::Restore)))
                    }
                    Outcome::RolledBack if self.awaits_blame(cx, id) => {}
                    Outcome::RolledBack => self.conclude_rolled_back(cx, id),
                    Outcome::Committed => self.conclude(cx, id, marker),
                }
                return Ok(());
            }
        };
        if marker != logged {
            self.contradict(cx, id, name.clone(), None);
        }
        Ok(())
    }

    pub(super) fn conclude_by_force(&mut self, cx: &mut Context<'_>, id: GlobalId, outcome: Outcome, forced: Forced) {
        self.transactions.get_mut(&id).expect("the caller found it").forced = Some(forced);
        self.conclude(cx, id, outcome);
    }

    pub(super) fn conclude(&mut self, cx: &mut Context<'_>, id: GlobalId, outcome: Outcome) {
        if outcome == Outcome::Committed {
            self.pass_turn(id);
        }
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        if outcome == Outcome::Committed && transaction.send_rows.is_some() && transaction.forced.is_none() {
            return self.await_send_rows(cx, id);
        }
        transaction.phase = Phase::Concluding { outcome };
        match outcome {
            Outcome::Committed if self.awaits_predecessor(id) => return,
            Outcome::Committed => {}
            Outcome::RolledBack => self.break_chain(cx, id),
        }
        let forced = self.transactions.get_mut(&id).expect("it was found above").forced.take();
        self.propose(cx.out, Command::Conclude { id, outcome, forced }, Pending::Conclude { id, outcome });
        self.leave_chain(cx, id);
    }

    pub(super) fn concluded(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        outcome: Outcome,
        result: &Result<Done, Refused>,
    ) {
        match result {
            Ok(_) => self.decided(cx, id, outcome),
            Err(Refused::OtherwiseDecided { outcome, .. }) => self.decided(cx, id, *outcome),
            Err(_) => self.query_later(cx, id),
        }
    }

    /// Handles a client report that contradicts the marker row. Fencing rules this out (P12), so either the row was
    /// modified or the report is false. The contradiction is logged as a heuristic hazard at the last resource (G6).
    fn contradict(&mut self, cx: &mut Context<'_>, id: GlobalId, last: ResourceName, request: Option<RequestId>) {
        self.note_damage(cx, id, None, &last, Heuristic::Hazard);
        let command = Command::Acknowledge { id, resource: last, heuristic: Some(Heuristic::Hazard) };
        self.propose(cx.out, command, Pending::Contradiction { id, request });
    }
}
