//! Updates the coverage probes for rare states that are visible only from outside a server. Nothing here affects the
//! run.

use handfast_coordinator::{self as coordinator, CallFailed, KnownOutcome, ResourceRequest, ResourceResponse};
use handfast_protocol::{PrepareVote, RollbackReason, Xid};
use handfast_queue::leader::RequestRefused;
use handfast_state_machine::{Refusal, Response};

use super::World;
use super::event::SimEvent;
use crate::probes::Probe;
use crate::server::{Caller, ServerId, Waiter};

impl World {
    /// Counts the rare states that a server found on its disk when it started.
    pub(super) fn notice_recovered(&mut self, id: ServerId) {
        let (Some(process), Some(watcher)) = (&self.servers[&id].process, self.watchers.get(&id)) else { return };
        let first = process.first_index();
        let is_logged = |xid: &&Xid| watcher.prepared_at(xid).is_some_and(|index| index >= first);
        let stored_and_logged = process.stored_branches.iter().filter(is_logged).count() as u64;
        self.probes[Probe::TornTails] += u64::from(process.cut_torn_tail());
        self.probes[Probe::StoredAndLogged] += stored_and_logged;
    }

    /// Counts the expired messages that prepared branches still hold.
    pub(super) fn notice_overdue(&mut self) {
        let Some(process) = &self.servers[&ServerId::Queues].process else { return };
        let time = process.time(self.now);
        let (queue, store) = (&process.node().state().queue, process.node().store());
        let held = queue.branches().filter_map(|xid| queue.branch(xid)).flat_map(|branch| &branch.receives);
        let is_overdue = |key: &&handfast_queue::MessageKey| {
            let message = queue.message(store, key).ok().flatten();
            message.and_then(|message| message.expires_at()).is_some_and(|expires| expires <= time)
        };
        let overdue = held.filter(is_overdue).count() as u64;
        self.probes[Probe::OverdueWhilePrepared] += overdue;
    }

    /// The branch that this answer votes to commit, if it does.
    pub(super) fn prepared_by(&mut self, caller: Caller, result: &Result<ResourceResponse, CallFailed>) -> Option<Xid> {
        let at = self.preparing.iter().position(|(asker, _)| *asker == caller)?;
        let (_, xid) = self.preparing.swap_remove(at);
        (*result == Ok(ResourceResponse::Voted(PrepareVote::Commit))).then_some(xid)
    }

    /// Counts the vote if its coordinator has already given up the transaction, and so rolls back the branch.
    pub(super) fn notice_late_vote(&mut self, prepared: Option<Xid>) {
        let Some(prepared) = prepared else { return };
        let undoes = |event: &SimEvent| matches!(event, SimEvent::Call { request: ResourceRequest::Rollback { xid }, .. } if *xid == prepared);
        self.probes[Probe::LateVotes] += u64::from(self.pending.values().any(undoes));
    }

    pub(super) fn notice_answer(&mut self, waiter: &Waiter, response: &Result<Response, Refusal>) {
        let presumed = KnownOutcome::RolledBack(RollbackReason::EpochEnded);
        match (waiter, response) {
            (Waiter::Session { .. }, Ok(Response::Coordinator(coordinator::Response::Outcome(known)))) => {
                self.probes[Probe::Presumed] += u64::from(*known == presumed);
            }
            (
                Waiter::Caller { request: ResourceRequest::Commit { .. }, .. },
                Err(Refusal::Queue(RequestRefused::TransactionNotActive { .. })),
            ) => self.probes[Probe::LateCommits] += 1,
            _ => {}
        }
    }
}
