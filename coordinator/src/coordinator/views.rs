//! Views of resources, live transactions and transactions that await an operator (G6).

use handfast_protocol::{Gauge, GlobalId, Outcome, RequestId, ResourceName, Timestamp};
use handfast_store::StoreError;

use super::attachment::AttachState;
use super::awaits::{InDoubtAwaits, RowLoss};
use super::suggestion::{Waits, suggestion};
use super::transaction::{BranchPhase, Hold, LiveBranch, LiveTransaction, Phase};
use super::{Context, Coordinator, Ended};
use crate::limits::{CALLS_MAX, LISTED_MAX, OPEN_TRANSACTIONS_MAX};
use crate::state::{self, Recorded};
use crate::{BranchView, ResourceView, Response, TransactionState, TransactionStep, TransactionView};

impl Coordinator {
    pub(super) fn list_resources(&mut self, cx: &mut Context<'_>, request: RequestId, only: Option<&ResourceName>) {
        let view = |resource: &crate::Resource| {
            let attachment = self.attachments.get(&resource.name);
            let state = attachment.map(|found| found.attach_state);
            ResourceView {
                resource: resource.clone(),
                attached: attachment.is_some_and(|found| {
                    found.attach_state == AttachState::Attached
                        && found.outage.is_none()
                        && found.missing.failure.is_none()
                }),
                was_attached: state == Some(AttachState::Attached),
                problem: attachment
                    .and_then(super::Attachment::problem_text)
                    .or_else(|| self.dropped_markers_text(cx, &resource.name))
                    .or_else(|| attachment?.verification.as_ref()?.problem(cx.now)),
                in_doubt: cx.state.in_doubt_of(&resource.name)
                    + attachment.map_or(0, |found| found.sweep.unknown.len() as u64),
                // Any user may look up one resource, and the alerts about repeats and a loss name queues.
                can_repeat: only.is_none()
                    && matches!(state, Some(AttachState::Blocked { found: Some(_) }))
                    && attachment.is_some_and(|found| found.verdict != Some(state::Verdict::Complete)),
                lost: cx.state.loss(&resource.name).filter(|_| only.is_none()).map(|loss| loss.commits),
                outbox: None,
            }
        };
        let views = cx.state.resources().filter(|it| only.is_none_or(|name| it.name == *name)).map(view).collect();
        self.respond(cx, request, Ok(Response::Resources(views)));
    }

    pub fn ended(&self) -> Ended {
        self.ended.0
    }

    /// Whether every resource has either responded or failed to attach in this epoch.
    pub fn has_contacted_resources(&self) -> bool {
        self.attachments.values().all(super::Attachment::was_contacted)
    }

    /// Returns gauges for the in-memory collections, each with its limit (G7).
    pub fn gauges(&self) -> [Gauge; 2] {
        let calls = "Calls to databases and services that are awaiting a response";
        [
            Gauge::new("transactions_open", "Transactions that have not ended", self.transactions.len())
                .of(OPEN_TRANSACTIONS_MAX),
            Gauge::new("calls_open", calls, self.calls.len()).of(self.attachments.len() * (CALLS_MAX + 3)),
        ]
    }

    pub(super) fn list_transactions(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        in_doubt: bool,
        after: Option<GlobalId>,
        limit: usize,
    ) {
        let limit = limit.min(LISTED_MAX);
        // In-doubt transactions are those with a record, those whose record is lost (P115), and held rollbacks (P128).
        let recorded = cx.state.transactions_after(after).map(|record| record.id);
        let start = after.map_or(std::ops::Bound::Unbounded, std::ops::Bound::Excluded);
        let live = self.transactions.range((start, std::ops::Bound::Unbounded)).map(|(id, _)| *id);
        let mut ids: Vec<GlobalId> = recorded.take(limit).collect();
        for attachment in self.attachments.values() {
            let unknown = attachment.sweep.unknown.range((start, std::ops::Bound::Unbounded));
            ids.extend(unknown.map(|(id, _)| *id).take(limit));
        }
        ids.extend(live.filter(|id| !in_doubt || self.transactions[id].phase.is_holding()).take(limit));
        ids.sort_unstable();
        ids.dedup();
        ids.truncate(limit);
        let views = ids.into_iter().filter_map(|id| self.view(cx, id)).collect();
        self.respond(cx, request, Ok(Response::Transactions(views)));
    }

    pub(super) fn show_transaction(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        id: GlobalId,
    ) -> Result<(), StoreError> {
        let response = match self.view(cx, id) {
            Some(view) => Ok(Response::Transaction(view)),
            None => match cx.state.outcome(cx.store, id)? {
                Recorded::Decided { outcome, .. } => Ok(Response::Transaction(ended_view(id, outcome))),
                Recorded::Unknown | Recorded::Delegated | Recorded::Forgotten => Err(self.not_active(cx, id)?),
            },
        };
        self.respond(cx, request, response);
        Ok(())
    }

    fn view(&self, cx: &Context<'_>, id: GlobalId) -> Option<TransactionView> {
        match (self.transactions.get(&id), cx.state.transaction(id)) {
            (Some(live), record) => Some(self.live_view(cx, id, live, record)),
            (None, Some(record)) => Some(forced_view(cx.now, record)),
            (None, None) => self.unknown_view(cx.now, id),
        }
    }

    fn live_view(
        &self,
        cx: &Context<'_>,
        id: GlobalId,
        live: &LiveTransaction,
        record: Option<&state::Transaction>,
    ) -> TransactionView {
        let heuristic = |name: &ResourceName| record?.branch(name)?.heuristic;
        let outcome = record.and_then(|record| record.outcome);
        let two_phase = live.branches.iter().map(|(name, branch)| BranchView {
            resource: name.clone(),
            state: branch_state(live.phase, branch).to_owned(),
            error: branch.failure.as_ref().map(ToString::to_string).or_else(|| self.link_problem(name, branch.phase)),
            heuristic: heuristic(name),
        });
        let last = live.last.iter().map(|name| BranchView {
            resource: name.clone(),
            state: last_state(live).to_owned(),
            error: live.failure.as_ref().map(ToString::to_string).or_else(|| self.fence_problem(name, live.phase)),
            heuristic: heuristic(name),
        });
        let waiting = live.waiting.iter().map(|place| BranchView {
            resource: place.resource.clone(),
            state: "waiting for a slot".to_owned(),
            error: None,
            heuristic: None,
        });
        let mut view = TransactionView {
            id,
            state: live.state(),
            outcome,
            began_at: Some(live.began_at),
            age: Some(cx.now.since(live.began_at)),
            branches: two_phase.chain(last).chain(waiting).collect(),
            suggestion: String::new(),
            steps: steps(live, outcome),
        };
        let waits = match (self.predecessor(id), &live.last) {
            (Some(after), _) => Waits::ForPredecessor(after),
            (None, Some(name)) if live.phase.is_elsewhere() => Waits::Elsewhere(name),
            (None, Some(name)) if live.phase.row_loss() == Some(RowLoss::Drop) => Waits::Dropped(name),
            (None, _) => self.waits(live),
        };
        view.suggestion = suggestion(&view, waits);
        view
    }

    /// Returns what the transaction is waiting for. A blocked resource takes precedence.
    fn waits<'a>(&'a self, live: &'a LiveTransaction) -> Waits<'a> {
        let mut open = live.branches.iter().filter(|(_, branch)| branch.phase.is_open()).map(|(name, _)| name);
        let pending = live.last.iter().filter(|_| matches!(live.phase, Phase::InDoubt(_) | Phase::Holding(_)));
        let blocked = |name: &&ResourceName| {
            let attach_state = self.attachments.get(*name).map(|attachment| attachment.attach_state);
            matches!(attach_state, Some(AttachState::Blocked { .. }))
        };
        if let Some(name) = open.clone().chain(pending).find(blocked) {
            return Waits::Blocked(name);
        }
        let unreplicated = |name| Some((name, self.attachments.get(name)?.replication_problem()?));
        let deciding = live.last.iter().filter(|_| matches!(live.phase, Phase::Delegated(_) | Phase::InDoubt(_)));
        let notified = open.clone().filter(|_| matches!(live.phase, Phase::Ending { .. }));
        match (live.phase, &live.last, open.next()) {
            _ if let Some((name, cause)) = deciding.chain(notified).find_map(unreplicated) => {
                Waits::ForReplication(name, cause)
            }
            _ if live.awaits_owner() => Waits::ForOwner,
            (Phase::Holding(_), Some(name), _) => Waits::ForCheck(name),
            (Phase::Delegated(_) | Phase::InDoubt(_), Some(name), _) if live.phase.is_open() => {
                Waits::ForApplication(name)
            }
            (Phase::Delegated(_), Some(name), _) if live.phase.awaits_send_rows() => Waits::ForRow(name),
            (Phase::Delegated(_), Some(name), _) => Waits::ForClient(name),
            (Phase::InDoubt(InDoubtAwaits::Operator(RowLoss::Restore)), ..) => Waits::ForOperator,
            (Phase::InDoubt(_), Some(name), _) => Waits::ForRow(name),
            (_, _, Some(name)) => Waits::ForNotification(name),
            _ => Waits::ForNothing,
        }
    }

    fn link_problem(&self, name: &ResourceName, phase: BranchPhase) -> Option<String> {
        let attachment = self.attachments.get(name)?;
        if phase.is_open() && attachment.attach_state != AttachState::Attached {
            attachment.problem_text()
        } else {
            None
        }
    }

    fn fence_problem(&self, name: &ResourceName, phase: Phase) -> Option<String> {
        let attachment = self.attachments.get(name)?;
        let pending =
            matches!(phase, Phase::InDoubt(_) | Phase::Holding(_)) && attachment.attach_state != AttachState::Attached;
        if pending { attachment.problem_text() } else { None }
    }
}

/// Lists the transaction's steps for display.
fn steps(live: &LiveTransaction, outcome: Option<Outcome>) -> Vec<TransactionStep> {
    let last = live.last.as_ref().map_or("its last resource", ResourceName::as_str);
    let decided = outcome.map_or_else(|| "Decided".to_owned(), |outcome| format!("Decided: {outcome}"));
    let reached = live.reached;
    let steps = [
        (Some(live.began_at), "Begun".to_owned()),
        (reached.commit_requested, "The client requested the commit".to_owned()),
        (reached.delegated, format!("Delegated to {last}, whose local commit decides the outcome")),
        (reached.doubted, format!("The client disconnected or did not report: querying {last}")),
        (reached.decided, decided),
    ];
    steps.into_iter().filter_map(|(at, step)| Some(TransactionStep { at: at?, step })).collect()
}

/// Builds the view of a finished transaction with a heuristic outcome, which awaits the operator's `forget`.
fn forced_view(now: Timestamp, record: &state::Transaction) -> TransactionView {
    let outcome = record.outcome;
    let state = |branch: &state::RecordedBranch| match (branch.heuristic, outcome) {
        (Some(heuristic), _) => heuristic.to_string(),
        (None, Some(outcome)) => outcome.to_string(),
        (None, None) => "prepared".to_owned(),
    };
    let branches = record.branches.iter().map(|branch| BranchView {
        resource: branch.resource.clone(),
        state: state(branch),
        error: None,
        heuristic: branch.heuristic,
    });
    let mut view = TransactionView {
        id: record.id,
        state: TransactionState::Forced,
        outcome,
        began_at: Some(record.since),
        age: Some(now.since(record.since)),
        branches: branches.collect(),
        suggestion: String::new(),
        steps: Vec::new(),
    };
    view.suggestion = suggestion(&view, Waits::ForNothing);
    view
}

/// Builds the view of a finished transaction. Only its outcome is retained, so the view has no times.
pub fn ended_view(id: GlobalId, outcome: Outcome) -> TransactionView {
    TransactionView {
        id,
        state: TransactionState::Ended,
        outcome: Some(outcome),
        began_at: None,
        age: None,
        branches: Vec::new(),
        suggestion: String::new(),
        steps: Vec::new(),
    }
}

fn branch_state(phase: Phase, branch: &LiveBranch) -> &'static str {
    let rolled_back = phase == (Phase::Ending { outcome: Outcome::RolledBack });
    match branch.phase {
        BranchPhase::Enlisted => "enlisted",
        BranchPhase::Preparing => "preparing",
        BranchPhase::Prepared => "prepared",
        BranchPhase::ReadOnly => "read-only",
        BranchPhase::Refused => "refused",
        BranchPhase::Notifying | BranchPhase::NotifyFailed if rolled_back => "prepared, to be rolled back",
        BranchPhase::Notifying | BranchPhase::NotifyFailed if branch.hold == Some(Hold::Held) => {
            "committed, messages held"
        }
        BranchPhase::Notifying | BranchPhase::NotifyFailed => "prepared, to be committed",
        BranchPhase::Acknowledging | BranchPhase::Acknowledged if rolled_back => "rolled back",
        BranchPhase::Acknowledging | BranchPhase::Acknowledged => "committed",
    }
}

fn last_state(live: &LiveTransaction) -> &'static str {
    match live.phase {
        Phase::Active | Phase::Preparing | Phase::Deciding | Phase::Delegating => "enlisted",
        _ if live.phase.is_elsewhere() || live.phase.row_loss().is_some() => "no marker row, outcome unknown",
        Phase::Holding(_) if live.phase.is_open() => "still open in the application",
        Phase::Holding(_) if live.awaits_owner() => "the application has yet to end its transaction",
        Phase::Holding(_) => "it is being asked whether rows are stored",
        Phase::Delegated(_) | Phase::InDoubt(_) if live.phase.is_open() => "decides: still open in the application",
        Phase::Delegated(_) => "decides: its client is committing",
        Phase::InDoubt(_) => "decides: it is being asked",
        Phase::Concluding { outcome: Outcome::Committed } | Phase::Ending { outcome: Outcome::Committed } => {
            "committed"
        }
        Phase::Concluding { outcome: Outcome::RolledBack } | Phase::Ending { outcome: Outcome::RolledBack } => {
            "rolled back"
        }
    }
}
