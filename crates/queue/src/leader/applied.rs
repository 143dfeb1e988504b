//! Handles the results of proposed commands. The response to a durable change is sent only from here, after its command
//! was applied (D3). Express sends are the exception.

use std::collections::BTreeSet;

use handfast_protocol::{DeadLetterReason, PrepareVote, RequestId, RollbackReason, Xid};
use handfast_store::StoreError;

use super::branch::BranchId;
use super::completion::RespondTo;
use super::context::StepContext;
use super::in_flight::{Continuation, SendReply};
use super::limits::RECEIVE_BYTES;
use super::waiting::Waiter;
use super::window::WindowEntry;
use super::{Manager, Proposal, Received, RequestRefused, Response};
use crate::command::RemovalFate;
use crate::{Done, MessageKey, Refused};

/// A placeholder for a command that may have dead-lettered messages. The reason is irrelevant.
pub(super) const ANY_DEAD_LETTER: RemovalFate = RemovalFate::DeadLetter(DeadLetterReason::ReceiveTimeout);

impl Manager {
    pub(super) fn applied(
        &mut self,
        cx: &mut StepContext<'_>,
        proposal: Proposal,
        result: Result<Done, Refused>,
    ) -> Result<(), StoreError> {
        match self.in_flight.take(proposal) {
            Continuation::Create { request, .. } | Continuation::Subscription { request } => {
                respond_done(cx, request, result);
            }
            Continuation::CreateTemporary { request, name } => self.temporary_created(cx, request, name, result),
            Continuation::SetQueue { request, queue } => {
                self.dirty_queues.insert(queue);
                self.recheck_journal(queue);
                self.end_waits_by_key(cx, queue);
                respond_done(cx, request, result);
            }
            Continuation::Send { reply, ids, bodies, staged_charge, expires, capacity, name: _ } => {
                self.release_capacity(&capacity);
                let sent = self.sent(cx, result, ids, &bodies, staged_charge);
                if expires.is_some() {
                    self.expiry.mark_stale();
                }
                match reply {
                    SendReply::Pending(request) => cx.respond(request, sent),
                    SendReply::Acknowledged { charge } => self.express.release(charge),
                }
            }
            Continuation::StageBody { reply } => {
                if let Some((request, body)) = reply {
                    let staged = result.map(|_| Response::Staged { body });
                    cx.respond(request, staged.map_err(RequestRefused::Refused));
                }
            }
            // If the part was refused, the commit that references its stage will fail.
            Continuation::StageWork { charge } => self.active.release(charge),
            Continuation::Unstage { staged_charge } => self.staged.release(staged_charge),
            Continuation::Receive { waiter, received } => self.receive_applied(cx, waiter, received, &result),
            Continuation::CommitBranch { branch, request } => self.branch_committed(cx, branch, request, result),
            Continuation::PrepareBranch { branch, request } => self.branch_prepared(cx, branch, request, result),
            Continuation::PhaseTwo(phase_two) => self.phase_two_applied(cx, phase_two, result),
            Continuation::OrderedCommit(commit) => self.ordered_commit_applied(cx, *commit, result),
            Continuation::Confirm { request } => cx.respond(request, Ok(Response::Done)),
            Continuation::Return { messages, reply, is_postponed } => {
                let staying = if is_postponed { self.set_postponed_aside(cx, messages)? } else { messages };
                self.attempt_counted(cx, &staying, reply, result);
            }
            Continuation::EndDelays { messages, progress } => self.delays_ended(cx, &messages, progress, result)?,
            Continuation::LastTry { key } => self.requeue(cx, key),
            Continuation::AwaitSchema => {}
            Continuation::IndexKeys { queue } => {
                self.dirty_queues.insert(queue);
                self.index_keys(cx, queue);
            }
            Continuation::RejectSetAside { request, message, blame } => {
                self.reject_set_aside(cx, request, message, blame, result);
            }
            Continuation::DeleteQueue { queue } => self.delete_applied(cx, queue, result),
            Continuation::Sweep { queue, through, locked } => {
                self.sweep_applied(cx, queue, through, &locked, result)?;
            }
            Continuation::SweepFreed { key, fate } => {
                self.unlock_removed(&key);
                self.arrived_by(cx.state, fate);
            }
            Continuation::RemoveMessage { request, key, id } => self.message_removed(cx, request, (key, id), &result),
            Continuation::Expire { messages, from_scan } => self.expire_applied(cx, &messages, from_scan, result),
            Continuation::Distribute { topic, step } => self.step_applied(cx, topic, *step, result),
            Continuation::Due { messages } => self.due_applied(cx, &messages, result),
            Continuation::ReturnDeadLetters { request, messages } => {
                self.dead_letters_returned(cx, request, &messages, result);
            }
            Continuation::Replay { request, messages } => self.replay_changed(cx, request, &messages, result),
            // If the command was refused, the sends to that queue are refused too.
            Continuation::OpenOutgoing { name } => {
                self.opening.remove(&name);
                self.reserved.remove(&name);
            }
            Continuation::Arrive { request, capacity, waits, bodies } => {
                self.release_capacity(&capacity);
                self.arrive_applied(cx, request, (waits, bodies), result);
            }
        }
        self.resume_deferred(cx, proposal)
    }

    fn expire_applied(
        &mut self,
        cx: &mut StepContext<'_>,
        messages: &[MessageKey],
        from_scan: bool,
        result: Result<Done, Refused>,
    ) {
        self.removal_applied(cx, messages, result);
        if from_scan {
            self.expiry.end(None);
        }
        self.expiry.mark_stale();
    }

    fn sent(
        &mut self,
        cx: &mut StepContext<'_>,
        result: Result<Done, Refused>,
        ids: Vec<handfast_protocol::MessageId>,
        bodies: &[crate::BodyId],
        staged_charge: usize,
    ) -> Result<Response, RequestRefused> {
        let response = match result {
            Ok(Done::Sent(keys)) => {
                self.staged.release(staged_charge);
                keys.into_iter().for_each(|key| self.arrive(cx, key, WindowEntry::Fresh));
                return Ok(Response::Sent { ids, repeated: false });
            }
            Ok(Done::Repeated(ids)) => Ok(Response::Sent { ids, repeated: true }),
            Ok(other) => unreachable!("a send answers Sent or Repeated, not {other:?}"),
            Err(refused) => Err(RequestRefused::Refused(refused)),
        };
        self.unstage(cx, None, bodies, staged_charge);
        response
    }

    /// Completes a receive outside a transaction. If the message was removed in the meantime, the receive returns to
    /// its position in the wait list.
    fn receive_applied(
        &mut self,
        cx: &mut StepContext<'_>,
        waiter: Waiter,
        received: Box<Received>,
        result: &Result<Done, Refused>,
    ) {
        if let Ok(done) = result {
            self.unlock_removed(&received.key);
            self.forget_returned(&received.key);
            self.failing.end_streak(received.key.queue);
            // The received message was added to its queue's journal, which may now exceed its quota.
            if let Done::Committed(places) = done {
                places.iter().for_each(|key| self.arrive(cx, *key, WindowEntry::Fresh));
            }
            self.close_wait(&waiter);
            self.active.release(RECEIVE_BYTES);
            cx.respond(waiter.request, Ok(Response::Received(received)));
            return;
        }
        self.requeue(cx, received.key);
        let connected = self.connections.get(waiter.connection).is_some_and(|open| open.waits.contains(&waiter.id));
        let queue_exists = cx.state.queue_named(&received.queue).is_some_and(|record| record.id == waiter.queue);
        if connected && queue_exists && self.exclusive.admits(waiter.queue, waiter.connection) {
            self.timers.set(waiter.deadline, super::timers::Timer::Receive(waiter.id));
            self.enqueue_waiter(waiter);
            return;
        }
        self.close_wait(&waiter);
        self.active.release(RECEIVE_BYTES);
        let name = received.queue;
        let response = match (connected, queue_exists) {
            (false, _) => Ok(Response::NoMessage(None)),
            (true, false) => Err(RequestRefused::QueueNotFound { name }),
            (true, true) => Err(RequestRefused::SharingViolation { name }),
        };
        cx.respond(waiter.request, response);
    }

    fn branch_committed(
        &mut self,
        cx: &mut StepContext<'_>,
        id: BranchId,
        request: RequestId,
        result: Result<Done, Refused>,
    ) {
        match result {
            Ok(Done::Committed(places)) => {
                self.branch_done(id, false);
                places.into_iter().for_each(|key| self.arrive(cx, key, WindowEntry::Fresh));
                cx.respond(request, Ok(Response::Done));
            }
            Ok(other) => unreachable!("a commit answers Committed, not {other:?}"),
            Err(_) => {
                let xid = self.refused_branch(cx, id);
                cx.respond(request, Err(RequestRefused::RolledBack { xid, reason: RollbackReason::Conflict }));
            }
        }
    }

    fn branch_prepared(
        &mut self,
        cx: &mut StepContext<'_>,
        id: BranchId,
        request: RequestId,
        result: Result<Done, Refused>,
    ) {
        let response = match result {
            Ok(_) => {
                self.branch_done(id, true);
                Ok(Response::Voted(PrepareVote::Commit))
            }
            Err(Refused::DuplicateXid { xid }) => {
                self.refused_branch(cx, id);
                Err(RequestRefused::DuplicateXid { xid })
            }
            Err(_) => {
                self.refused_branch(cx, id);
                Ok(Response::Voted(PrepareVote::Rollback))
            }
        };
        cx.respond(request, response);
    }

    /// Rolls back a branch whose command was refused, without counting a failed attempt (P17, P22).
    fn refused_branch(&mut self, cx: &mut StepContext<'_>, id: BranchId) -> Xid {
        let xid = self.branches.get(id).expect("a branch waits for its command").xid.clone();
        self.roll_back(cx, id, RollbackReason::Conflict, None, RespondTo::Nobody);
        xid
    }

    fn attempt_counted(
        &mut self,
        cx: &mut StepContext<'_>,
        messages: &[MessageKey],
        reply: Option<RequestId>,
        result: Result<Done, Refused>,
    ) {
        self.removal_applied(cx, messages, result);
        if let Some(request) = reply {
            cx.respond(request, Ok(Response::Done));
        }
    }

    /// Unlocks the messages that were removed or dead-lettered, and requeues the rest.
    fn removal_applied(&mut self, cx: &mut StepContext<'_>, messages: &[MessageKey], result: Result<Done, Refused>) {
        let gone: BTreeSet<MessageKey> = match result {
            Ok(Done::Removed(gone)) => gone.into_iter().collect(),
            Ok(other) => unreachable!("a return and an expiry answer Removed, not {other:?}"),
            Err(_) => BTreeSet::new(),
        };
        for key in messages {
            if gone.contains(key) {
                self.unlock_removed(key);
                self.forget_returned(key);
            } else {
                self.requeue(cx, *key);
            }
        }
        if !gone.is_empty() {
            self.arrived_by(cx.state, ANY_DEAD_LETTER);
        }
    }

    fn dead_letters_returned(
        &mut self,
        cx: &mut StepContext<'_>,
        request: RequestId,
        messages: &[MessageKey],
        result: Result<Done, Refused>,
    ) {
        let response = match result {
            Ok(Done::Committed(places)) => {
                messages.iter().for_each(|key| self.unlock_removed(key));
                places.into_iter().for_each(|key| self.arrive(cx, key, WindowEntry::Fresh));
                Ok(Response::Done)
            }
            Ok(other) => unreachable!("a return of dead letters answers Committed, not {other:?}"),
            Err(refused) => {
                messages.iter().for_each(|key| self.requeue(cx, *key));
                Err(refused.into())
            }
        };
        cx.respond(request, response);
    }
}

fn respond_done(cx: &mut StepContext<'_>, request: Option<RequestId>, result: Result<Done, Refused>) {
    if let Some(request) = request {
        cx.respond(request, result.map(|_| Response::Done).map_err(RequestRefused::Refused));
    }
}
