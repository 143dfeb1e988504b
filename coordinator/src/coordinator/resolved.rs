//! Builds the response to an operator's resolution: either it is complete, or some resources have not been notified
//! yet.

use handfast_protocol::{GlobalId, Heuristic, Outcome, ResourceName};

use super::attachment::AttachState;
use super::timer::Timer;
use super::transaction::{BranchPhase, Phase};
use super::{Context, Coordinator};
use crate::limits::PHASE_TWO_ANSWER_MAX;
use crate::{BranchView, Response};

impl Coordinator {
    /// Makes the operator's request wait for one attempt to notify the branches, if an attempt is possible.
    pub(super) fn await_branches(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let transaction = &self.transactions[&id];
        if transaction.resolvers.is_empty() {
            return;
        }
        let is_attached =
            |name: &ResourceName| self.attachments.get(name).is_some_and(|at| at.attach_state == AttachState::Attached);
        let mut open = transaction.branches.iter().filter(|(_, branch)| branch.phase.is_open());
        if open.any(|(name, _)| is_attached(name)) {
            self.timers.set(cx.now.after(PHASE_TWO_ANSWER_MAX), Timer::Resolvers(id));
        } else {
            self.respond_to_resolvers(cx, id);
        }
    }

    /// Sends the current status to the operators whose decision was accepted.
    pub(super) fn respond_to_resolvers(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let Some(Phase::Ending { outcome }) = self.transactions.get(&id).map(|found| found.phase) else {
            return;
        };
        let response = self.resolved(cx, id, outcome);
        let transaction = self.transactions.get_mut(&id).expect("its phase was read above");
        let requests = std::mem::take(&mut transaction.resolvers).into_iter().map(|resolver| resolver.request);
        self.respond_all(cx, requests.collect(), &Ok(response));
    }

    /// Builds the response for a transaction that has ended, or is ending, with the outcome that the operator
    /// requested.
    pub(super) fn resolved(&self, cx: &Context<'_>, id: GlobalId, outcome: Outcome) -> Response {
        let live = |name: &ResourceName| self.transactions.get(&id)?.branches.get(name);
        // The branch has acknowledged, but the acknowledgment is not logged yet.
        let has_acknowledged =
            |name: &ResourceName| live(name).is_some_and(|branch| branch.phase == BranchPhase::Acknowledging);
        let record = cx.state.transaction(id);
        let branches = record.into_iter().flat_map(|record| &record.branches);
        let untold = branches.filter(|branch| match branch.heuristic {
            // The operator gave up on this branch, so it was never notified.
            Some(heuristic) => heuristic == Heuristic::Hazard,
            None => !branch.acknowledged && !has_acknowledged(&branch.resource),
        });
        let view = |branch: &crate::state::RecordedBranch| {
            let failure = live(&branch.resource).and_then(|live| live.failure.as_ref()).map(ToString::to_string);
            let problem = || self.attachments.get(&branch.resource)?.problem_text();
            BranchView {
                resource: branch.resource.clone(),
                state: "not told".to_owned(),
                error: failure.or_else(problem),
                heuristic: branch.heuristic,
            }
        };
        let untold: Vec<BranchView> = untold.map(view).collect();
        if untold.is_empty() { Response::Done } else { Response::Unnotified { outcome, branches: untold } }
    }
}
