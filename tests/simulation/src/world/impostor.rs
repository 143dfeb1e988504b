//! An impostor who knows a transaction's id and pretends to be its client. The requests arrive over another session, so
//! they must have no effect (P11, P100).

use handfast_coordinator::{self as coordinator, Report, Votes};
use handfast_protocol::{ConnectionId, ResourceKind};
use handfast_queue::leader;
use handfast_state_machine::Request;

use super::{ClientId, World};
use crate::names;
use crate::probes::Probe;
use crate::server::{ServerId, Waiter};

/// The impostor's connection. It began no transaction and never closes.
const IMPOSTOR: ConnectionId = ConnectionId(u64::MAX - 1);

impl World {
    /// Sends an impostor's report for the client's transaction. A report of a commit is preceded by a commit request,
    /// as if the client had finished its work.
    pub(super) fn impersonate(&mut self, client: ClientId, report: Report) {
        let Some(id) = self.slots[client.0].client.open_attempt().map(|attempt| attempt.id) else { return };
        let is_two_phase = self.plan.scenario.commit_mode.database() == Some(ResourceKind::PostgresTwoPhase);
        let prepared = if is_two_phase { vec![names::ledger()] } else { Vec::new() };
        let commit = coordinator::Request::Commit { id, votes: Votes { prepared, ..Votes::default() } };
        let claims = (report == Report::Committed).then_some(commit);
        for req in claims.into_iter().chain([coordinator::Request::Report { id, report }]) {
            self.impostor_sends(self.coordinator(), Request::Coordinator(req));
        }
    }

    /// Asks for the rollback of every prepared branch, as the recovery of a foreign transaction manager does with those that it
    /// does not know (P100).
    pub(super) fn roll_back_prepared(&mut self) {
        let Some(process) = self.server(ServerId::Queues).process.as_ref() else { return };
        let prepared: Vec<_> = process.node().state().queue.branches_after(None).cloned().collect();
        for xid in prepared {
            self.impostor_sends(ServerId::Queues, Request::Queue(leader::Request::Rollback { xid, blame: None }));
        }
    }

    fn impostor_sends(&mut self, server: ServerId, req: Request) {
        let now = self.now;
        if self.stalled.contains(&server) {
            return;
        }
        let Some(process) = self.server(server).process.as_mut() else { return };
        let result = process.request(now, IMPOSTOR, req, Waiter::Operator);
        self.probes[Probe::ImpostorRequests] += 1;
        self.settle(server, result).expect("nothing fails when an impostor sends a request");
    }
}
