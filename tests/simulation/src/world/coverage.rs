//! Updates the coverage probes for rare states that are visible only from outside a server. Nothing here affects the
//! run.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use handfast_coordinator::{self as coordinator, CallFailed, KnownOutcome, ResourceRequest, ResourceResponse};
use handfast_protocol::{PrepareVote, RollbackReason, Xid};
use handfast_queue::MessageKey;
use handfast_state_machine::{Refusal, Response};

use super::event::SimEvent;
use super::{ClientId, SessionId, World};
use crate::batch::Batch;
use crate::client::Role;
use crate::names;
use crate::payload;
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
        let (queue, store) = (&process.node().state().queue, process.node().store());
        let Some(orders) = queue.queue_named(&names::orders()).filter(|_| self.plan.scenario.keys > 0) else { return };
        let time = process.time(self.now);
        let mut places = Vec::new();
        let scanned = queue.scan(store, orders.id, None, usize::MAX, usize::MAX, &mut |place, _| {
            places.push(place);
            ControlFlow::Continue(())
        });
        scanned.expect("a store that has just started can be read");
        let is_delayed = |place: &&MessageKey| queue.status(store, place).is_ok_and(|status| status.not_before > time);
        self.probes[Probe::KeysInRetry] += places.iter().filter(is_delayed).count() as u64;
        self.probes[Probe::KeysInDoubt] += queue.held_keys_of(orders.id).count() as u64;
    }

    /// Counts the kinds of batch that a client has received.
    pub(super) fn notice_batch(&mut self, id: ClientId, batch: &Batch) {
        let Role::Work(job) = &self.slots[id.0].role else { return };
        let keys = || batch.messages.iter().filter_map(|received| payload::received(received).order_key);
        let has_failed = batch.messages.iter().any(|received| received.message.attempts > 0);
        self.probes[Probe::Batches] += u64::from(batch.messages.len() > 1);
        self.probes[Probe::KeyBatches] += u64::from(keys().count() > keys().collect::<BTreeSet<_>>().len());
        self.probes[Probe::FailedAlone] += u64::from(job.receives > 1 && has_failed);
        self.probes[Probe::ReceivedByKey] += u64::from(self.slots[id.0].client.receives_by_key());
    }

    /// Counts the commits that arrive for branches which have ended at the queue manager.
    pub(super) fn notice_late_commits(&mut self, request: &ResourceRequest) {
        let ResourceRequest::CommitMany { commits } = request else { return };
        let Some(process) = &self.servers[&ServerId::Queues].process else { return };
        let queue = &process.node().state().queue;
        let late =
            commits.iter().filter(|commit| !queue.is_prepared(&commit.xid) && !queue.awaits_release(&commit.xid));
        self.probes[Probe::LateCommits] += late.count() as u64;
    }

    /// Counts the messages that an exclusive reader gets while its previous transaction is still prepared.
    fn notice_read_ahead(&mut self, session: SessionId) {
        let Some(process) = &self.servers[&ServerId::Queues].process else { return };
        let Some(session) = self.sessions.get(&session) else { return };
        let Role::Work(job) = &self.slots[session.client.0].role else { return };
        let queue = &process.node().state().queue;
        let is_in_doubt = queue.queue_named(&job.from).is_some_and(|from| queue.in_doubt_on(from.id) > 0);
        self.probes[Probe::ReadAhead] += u64::from(job.reads_alone && self.plan.scenario.keys == 0 && is_in_doubt);
    }

    /// Counts the expired messages that prepared branches still hold.
    pub(super) fn notice_overdue(&mut self) {
        let Some(process) = &self.servers[&ServerId::Queues].process else { return };
        let time = process.time(self.now);
        let (queue, store) = (&process.node().state().queue, process.node().store());
        let held = queue.branches().filter_map(|xid| queue.branch(xid)).flat_map(|branch| &branch.receives);
        let is_overdue = |key: &&MessageKey| {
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
        let undoes = |event: &SimEvent| match event {
            SimEvent::Call {
                request: ResourceRequest::Rollback { xid } | ResourceRequest::Abort { xid, .. }, ..
            } => *xid == prepared,
            _ => false,
        };
        self.probes[Probe::LateVotes] += u64::from(self.pending.values().any(undoes));
    }

    pub(super) fn notice_answer(&mut self, waiter: &Waiter, response: &Result<Response, Refusal>) {
        let presumed = KnownOutcome::RolledBack(RollbackReason::EpochEnded);
        match (waiter, response) {
            (Waiter::Session { .. }, Ok(Response::Coordinator(coordinator::Response::Outcome(known)))) => {
                self.probes[Probe::Presumed] += u64::from(*known == presumed);
            }
            (Waiter::Session { session, .. }, Ok(Response::Begun { .. } | Response::BegunMany { .. })) => {
                self.notice_read_ahead(*session);
            }
            _ => {}
        }
    }
}
