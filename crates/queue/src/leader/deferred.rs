//! Makes the XA operations on a branch wait for its command in flight (P102). Until that command is applied, the branch
//! is neither active nor in its next state, and any response would be wrong a moment later.

use std::collections::BTreeMap;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{Caller, RequestId, Xid};
use handfast_store::StoreError;

use super::context::{Reply, StepContext};
use super::in_flight::Continuation;
use super::{Manager, Proposal, Request};
use crate::Command;

/// The windows of the sessions bound the number of deferred requests.
#[derive(Debug, Clone, Default)]
pub(super) struct Deferred {
    /// Each branch with a command in flight, and the requests that wait for it, in order.
    requests: BTreeMap<Xid, Vec<(Caller, Request)>>,
    branches: BTreeMap<Proposal, Xid>,
}

impl Deferred {
    pub fn has_command(&self, xid: &Xid) -> bool {
        self.requests.contains_key(xid)
    }

    /// Returns the list that the request must wait in, if any.
    pub fn list_for(&mut self, request: &Request) -> Option<&mut Vec<(Caller, Request)>> {
        match request {
            Request::Prepare { xid }
            | Request::Commit { xid, .. }
            | Request::Rollback { xid, .. }
            | Request::Abort { xid, .. }
            | Request::Forget { xid }
            | Request::Resolve { xid, .. }
                if !is(Mutant::OvertakesCommand) =>
            {
                self.requests.get_mut(xid)
            }
            Request::CommitMany { commits } if !is(Mutant::OvertakesCommand) => {
                let busy = commits.iter().find(|commit| self.has_command(&commit.xid))?;
                self.requests.get_mut(&busy.xid)
            }
            _ => None,
        }
    }

    pub fn drain(&mut self) -> impl Iterator<Item = RequestId> {
        std::mem::take(self).requests.into_values().flatten().map(|(caller, _)| caller.request)
    }
}

impl Manager {
    /// Proposes a command that changes the state of a branch.
    pub(super) fn propose_for(
        &mut self,
        cx: &mut StepContext<'_>,
        xid: &Xid,
        command: Command,
        continuation: Continuation,
    ) -> Reply {
        let proposal = self.in_flight.next_proposal();
        self.in_flight.propose(cx.out, command, continuation);
        self.deferred.branches.insert(proposal, xid.clone());
        self.deferred.requests.entry(xid.clone()).or_default();
        Ok(None)
    }

    /// Handles the requests that have waited for this command. If one of them proposes a command, the others wait
    /// again.
    pub(super) fn resume_deferred(&mut self, cx: &mut StepContext<'_>, applied: Proposal) -> Result<(), StoreError> {
        let Some(xid) = self.deferred.branches.remove(&applied) else { return Ok(()) };
        let requests = self.deferred.requests.remove(&xid).unwrap_or_default();
        requests.into_iter().try_for_each(|(caller, request)| self.request(cx, &caller, request))
    }
}
