//! Tracks proposed commands, and routes each result to its handler.

use handfast_protocol::{GlobalId, Heuristic, Outcome, RequestId, ResourceName, Xid};
use handfast_store::StoreError;

use super::transaction::Resolver;
use super::verification::Awaited;
use super::{Action, Context, Coordinator, Proposal};
use crate::{Command, Done, KnownOutcome, Refused, Response};

#[derive(Debug, Clone)]
pub(super) enum Pending {
    /// `Delegate` or `Decide`.
    Record {
        id: GlobalId,
    },
    Conclude {
        id: GlobalId,
        outcome: Outcome,
    },
    Resolve {
        id: GlobalId,
        resolver: Resolver,
    },
    /// `request` is set if an operator gave up on the branch.
    Acknowledge {
        id: GlobalId,
        resource: ResourceName,
        request: Option<RequestId>,
    },
    /// A branch, a marker row or a client contradicts the decision. `request` is the client's report.
    Contradiction {
        id: GlobalId,
        request: Option<RequestId>,
    },
    /// `services` lists the branches that their services may also forget.
    Forget {
        request: RequestId,
        services: Vec<(ResourceName, Xid)>,
    },
    ForgetOutcomes,
    CommitsLost,
    CommittedElsewhere,
    /// `request` is the adoption that waits for it.
    Verdict {
        name: ResourceName,
        request: RequestId,
    },
    /// `request` is set if an operator is about to recreate the tables.
    TablesMissing {
        request: Option<RequestId>,
    },
    ConfirmLoss {
        request: RequestId,
    },
    AddResource {
        name: ResourceName,
        request: RequestId,
    },
    MoveResource {
        name: ResourceName,
        request: RequestId,
    },
    RemoveResource {
        name: ResourceName,
        request: RequestId,
    },
    MarkersCleared {
        name: ResourceName,
    },
}

impl Coordinator {
    pub(super) fn propose(&mut self, out: &mut Vec<Action>, command: Command, pending: Pending) {
        self.last_proposal += 1;
        let proposal = Proposal(self.last_proposal);
        self.proposals.insert(proposal, pending);
        out.push(Action::Propose { proposal, command });
    }

    /// The operator's request that a command in flight carries out.
    pub fn request_of(&self, proposal: Proposal) -> Option<RequestId> {
        match self.proposals.get(&proposal)? {
            Pending::Forget { request, .. }
            | Pending::ConfirmLoss { request }
            | Pending::AddResource { request, .. }
            | Pending::MoveResource { request, .. }
            | Pending::Resolve { resolver: Resolver { request, .. }, .. }
            | Pending::RemoveResource { request, .. } => Some(*request),
            Pending::Conclude { id, outcome } => {
                let agreeing = self.transactions.get(id)?.resolvers.iter().filter(|found| found.outcome == *outcome);
                agreeing.min_by_key(|found| !found.force).map(|found| found.request)
            }
            // If an operator gives up on several branches, only the last command has the request.
            Pending::Acknowledge { id, .. } => self.proposals.range(proposal..).find_map(|(_, later)| match later {
                Pending::Acknowledge { id: of, request, .. } if of == id => *request,
                _ => None,
            }),
            Pending::Record { .. }
            | Pending::Contradiction { .. }
            | Pending::ForgetOutcomes
            | Pending::CommitsLost
            | Pending::CommittedElsewhere
            | Pending::Verdict { .. }
            | Pending::TablesMissing { .. }
            | Pending::MarkersCleared { .. } => None,
        }
    }

    pub(super) fn applied(
        &mut self,
        cx: &mut Context<'_>,
        proposal: Proposal,
        result: Result<Done, Refused>,
    ) -> Result<(), StoreError> {
        let pending = self.proposals.remove(&proposal).expect("only this coordinator's proposals come back, each once");
        match pending {
            Pending::Record { id } => self.record_applied(cx, id, &result),
            Pending::Conclude { id, outcome } => self.concluded(cx, id, outcome, &result),
            Pending::Resolve { id, resolver } => self.unknown_resolved(cx, id, resolver, result),
            Pending::Acknowledge { id, resource, request } => self.acknowledged(cx, id, &resource, request, &result),
            Pending::Contradiction { id, request } => self.contradicted(cx, id, request, result),
            Pending::Forget { request, services } => self.forgotten(cx, request, services, result),
            Pending::ForgetOutcomes => self.forget_outcomes(cx)?,
            Pending::CommitsLost => self.resume_verification(cx, Awaited::Proposal(proposal.0)),
            Pending::Verdict { name, request } => self.verdict_logged(cx, &name, request),
            Pending::CommittedElsewhere | Pending::TablesMissing { request: None } => {}
            Pending::ConfirmLoss { request } | Pending::TablesMissing { request: Some(request) } => {
                self.respond(cx, request, result.map(|_| Response::Done).map_err(Into::into))
            }
            Pending::AddResource { name, request } => self.resource_added(cx, request, &name, result),
            Pending::MoveResource { name, request } => self.resource_moved(cx, request, &name, result)?,
            Pending::RemoveResource { name, request } => self.resource_removed(cx, request, &name, result),
            Pending::MarkersCleared { name } => self.markers_cleared(&name),
        }
        Ok(())
    }

    /// Handles a contradiction that is now logged. The client that reported it gets the heuristic outcome.
    fn contradicted(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        request: Option<RequestId>,
        result: Result<Done, Refused>,
    ) {
        let Some(request) = request else { return };
        let recorded = cx.state.transaction(id).and_then(crate::state::Transaction::heuristic);
        let response = match result {
            Ok(_) => Ok(Response::Outcome(KnownOutcome::Heuristic(recorded.unwrap_or(Heuristic::Hazard)))),
            Err(refused) => Err(refused.into()),
        };
        self.respond(cx, request, response);
    }
}
