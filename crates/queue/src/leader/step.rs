//! The leader's entry points. Each step takes one event and produces actions.

use std::time::Duration;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{Caller, QueueName, QueuePart, Timestamp};
use handfast_store::{Store, StoreError};

use super::context::{StepContext, Stop};
use super::event::earlier;
use super::limits::TIMERS_PER_TICK;
use super::queues::PageSize;
use super::timers::Timer;
use super::window::WindowEntry;
use super::{Action, Event, Manager, Request, Space};
use crate::state::{Promoted, State};
use crate::{Blame, QueueId};

impl Manager {
    /// Handles one event. `state` and `store` must include everything applied so far. An error is fatal (D12).
    pub fn step(
        &mut self,
        state: &State,
        store: &dyn Store,
        now: Timestamp,
        event: Event,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let mut cx = StepContext { state, store, now, out };
        if !std::mem::replace(&mut self.resumed, true) {
            self.resume_background_work(&mut cx);
        }
        match event {
            Event::Request { caller, request: req } => self.request(&mut cx, &caller, req)?,
            Event::Applied { proposal, result } => self.applied(&mut cx, proposal, result)?,
            Event::Disconnected { connection } => self.disconnected(&mut cx, connection, Some(&Blame::Vanished))?,
            Event::Interrupted { connection } => self.disconnected(&mut cx, connection, None)?,
            Event::KeepAlive { connection } => self.keep_alive(now, connection),
            Event::Tick => self.tick(&mut cx)?,
        }
        self.finish_step(&mut cx)
    }

    /// Other entry points may run before this, so what a receive relies on belongs in [`Manager::new`].
    fn resume_background_work(&mut self, cx: &mut StepContext<'_>) {
        self.check_all_journals(cx);
        self.dirty_queues.extend(cx.state.topics());
        self.resume_deletes(cx);
        self.held_since.extend(cx.state.unreleased_after(None).map(|xid| (xid.clone(), cx.now)));
        cx.state.queues_from(QueueId(0)).for_each(|record| self.index_keys(cx, record.id));
    }

    /// Returns when the next [`Event::Tick`] is due. A new leader needs a tick immediately, to resume deletes and
    /// expire messages.
    pub fn next_tick(&self) -> Option<Timestamp> {
        if !self.resumed {
            return Some(Timestamp::default());
        }
        let of_queues = earlier(self.journal_checks.next(), self.distribution.next_tick());
        earlier(earlier(self.timers.next(), self.expiry.next()), of_queues)
    }

    pub fn set_date_offset(&mut self, offset: Duration) {
        self.date_offset = offset;
    }

    pub fn set_time_ahead(&mut self, ahead: Duration) {
        self.time_ahead = ahead;
    }

    /// Tells the leader whether there is disk space for sends and prepares (P18).
    pub fn set_space(&mut self, space: Space) {
        if std::mem::replace(&mut self.space, space) == Space::Ample && space != Space::Ample {
            self.journal_checks.check_shared_space();
        }
    }

    /// The final call, when leadership is lost or the process stops. Responds to all pending requests with "unknown",
    /// because this leader will not learn their results.
    pub fn settle(&mut self, out: &mut Vec<Action>) {
        let in_flight: Vec<_> = self.in_flight.drain().filter_map(|continuation| continuation.request()).collect();
        let removals = self.removals.drain().filter_map(|removal| removal.request);
        let waiting = self.waiting.drain().map(|waiter| waiter.request);
        let peeks = self.peeks.drain().map(|peek| peek.caller.request);
        let openers = self.exclusive.drain_openers().map(|opener| opener.request);
        let senders = self.capacity.drain().map(|sender| sender.request);
        let open = in_flight.into_iter().chain(removals).chain(waiting).chain(peeks).chain(openers).chain(senders);
        let open = open.chain(self.reach_waits.drain());
        let unknown = |request| Action::Response { request, response: Err(super::RequestRefused::Unknown) };
        out.extend(open.chain(self.deferred.drain()).map(unknown));
    }

    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    #[expect(clippy::too_many_lines, reason = "one arm for each request")]
    pub(super) fn request(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        req: Request,
    ) -> Result<(), StoreError> {
        if let Some(waiting) = self.deferred.list_for(&req) {
            waiting.push((*caller, req));
            return Ok(());
        }
        let reply = match req {
            Request::CreateQueue { name, settings } => self.create_queue(cx, caller, name, settings),
            Request::CreateTemporaryQueue { name, changes } => self.create_temporary(cx, caller, name, &changes),
            Request::SetQueue { name, changes } => self.set_queue(cx, caller, &name, changes, false),
            Request::SetQueueTrimming { name, changes } => self.set_queue(cx, caller, &name, changes, true),
            Request::DeleteQueue { name, discard, journal } => self.delete_queue(cx, caller, &name, discard, journal),
            Request::Purge { name, to_dead_letter, within } => {
                self.purge(cx, caller, &name, to_dead_letter, within.as_deref())
            }
            Request::RemoveMessage { id, place } => self.remove_message(cx, caller, id, place),
            Request::SetFilters(all) => self.set_filters(cx, caller, all),
            Request::Subscription(request) => self.change_subscription(cx, caller, *request),
            Request::ListQueues => Ok(Some(self.list_queues(cx))),
            Request::FindQueues(search) => self.find_queues(cx, &search),
            Request::ShowQueue { name } => self.show_queue(cx, &name),
            Request::ShowRecipient { name } => Manager::show_recipient(cx, &name),
            Request::MoveQueue { name, to, count, since, before, received_by, discard_sends, within } => {
                let arrived = (since, before, within.as_deref());
                self.move_queue(cx, caller, (&name, &to, discard_sends), count, arrived, received_by.as_deref())
            }
            Request::Replay(request) => self.replay(cx, caller, *request),

            Request::Send { xid, producer, messages } => self.send(cx, caller, xid, producer, messages),
            Request::SendPipelined { line, messages } => self.send_pipelined(cx, caller, line, None, messages),
            Request::SendOnce { id, line: 0, messages } => self.send_idempotent(cx, caller, id, messages),
            Request::SendOnce { id, line, messages } => self.send_pipelined(cx, caller, line, Some(id), messages),
            Request::SendOnceIn { xid, id, messages } => self.send_idempotent_in(cx, caller, &xid, id, messages),
            Request::SendReply(reply) => self.send_reply(cx, caller, *reply),
            Request::SendExpress { messages } => self.send_express(cx, caller, messages),
            Request::ReserveCapacity { queue, load, wait } => self.wait_for_capacity(cx, caller, &queue, load, wait),
            Request::AwaitReached { id, wait } => self.await_reached(cx, caller, id, wait),
            Request::StageBody { body, bytes, rejected } => self.stage_body(cx, caller, body, bytes, rejected),
            Request::ReadStagedBody { body, part } => self.read_staged_body(cx, caller.connection, body, part),
            Request::ForgetSenders => self.forget_senders(cx, caller),
            Request::ShowProducer { producer } => Ok(Some(Manager::show_producer(cx, caller, producer))),

            Request::Receive { xid, queue, wait, passes_failed } => {
                self.receive(cx, caller, xid.as_ref(), &queue, (wait, passes_failed), None)
            }
            Request::ReceiveMany { xid, queue, wait, batch } => {
                self.receive(cx, caller, Some(&xid), &queue, (wait, batch.passes_failed), Some(&batch))
            }
            Request::StopWaiting { request } => self.stop_waiting(cx, caller.connection, request),
            Request::ListKeys { queue, blocked, after, limit } => self.list_keys(cx, &queue, blocked, after, limit),
            Request::ReportStall(report) => self.report_stall(cx, *report),
            Request::ListStalls { queue } => self.list_stalls(cx, queue.as_ref()),
            Request::RetryNow { queue } => self.retry_now(cx, caller, &queue),
            Request::RejectStalled { queue, ids, on_return } => {
                self.reject_stalled(cx, caller, &queue, &ids, on_return)
            }
            Request::ReceiveAt { xid, queue, place } => self.receive_at(cx, caller, &xid, &queue, place),
            Request::DiscardSends { xid, ids } => self.discard_sends(cx, caller, &xid, ids.into_iter().collect()),
            Request::Cancel { xid, queue, id } => self.cancel(cx, caller, &xid, &queue, id),
            Request::MoveReceived { xid, id, from, way } => {
                self.move_received(cx, caller, &xid, (id, from), way).inspect_err(|stop| {
                    if let Stop::Refused(refused) = stop {
                        self.note_refusal(&xid, refused);
                    }
                })
            }
            Request::PeekBack { queue, before, limit, body_bytes, held } => {
                self.peek_back(cx, &queue, before, PageSize { limit, body_bytes, held })
            }
            Request::Peek { queue, selector, after, limit, body_bytes, held } => {
                self.peek(cx, (&queue, selector.as_ref()), None, after, PageSize { limit, body_bytes, held })
            }
            Request::PeekNext { queue, after, held, wait, in_order } => {
                self.peek_next(cx, caller, queue, (after, held), (wait, in_order))
            }
            Request::PeekDeadLettersOf { origins, selector, after, limit, body_bytes } => {
                let size = PageSize { limit, body_bytes, held: false };
                self.peek(cx, (&QueueName::dead_letter(), selector.as_ref()), Some(&origins), after, size)
            }
            Request::ReadBody { body, part } => Manager::read_body(cx, body, part),
            Request::OpenExclusive { queue, wait } => self.open_exclusive(cx, caller, &queue, wait),
            Request::CloseExclusive { queue } => self.close_exclusive(cx, caller, &queue),

            Request::Start { xid, timeout } => self.start_branch(cx, caller, &xid, timeout),
            Request::Join { xid } => self.join_branch(caller.connection, &xid),
            Request::End { xid } => self.end_branch(cx, caller.connection, &xid),
            Request::Prepare { xid } => self.prepare(cx, caller, &xid),
            Request::Commit { xid, one_phase } => self.commit(cx, caller, &xid, one_phase),
            Request::CommitMany { commits } => self.commit_many(cx, caller, commits),
            Request::Rollback { xid, blame } => self.rollback_requested(cx, caller, &xid, None, blame),
            Request::Abort { xid, cause } => self.abort(cx, caller, &xid, cause),
            Request::Recover { of, after, limit } => Ok(Some(Manager::recover(cx, of, after.as_ref(), limit))),
            Request::Forget { xid } => self.forget(cx, caller, &xid),
            Request::UndoSends { xid, rows } => self.undo_prepared(cx, caller, xid, rows),
            Request::Resolve { xid, outcome, force } => self.resolve(cx, caller, &xid, outcome, force),

            Request::ShowDeadLetter { id } => Manager::show_dead_letter(cx, id),
            Request::ReturnDeadLetters { ids, to } => self.return_dead_letters(cx, caller, &ids, to),
            Request::ListGroups => Ok(Some(Manager::list_groups(cx))),
            Request::ReturnGroup { group, to, part } => self.return_group(cx, caller, group, to.as_ref(), &part),
            Request::TakeIn { incoming, denied, source_name } => {
                self.accept_delivery(cx, caller, *incoming, denied.as_ref(), source_name.as_ref())
            }
            Request::DiscardGroup { group, part } => {
                self.end_group(cx, caller, group, crate::command::RemovalFate::DiscardGroup(group), &part)
            }
        };
        match reply {
            Ok(Some(response)) => cx.respond(caller.request, Ok(response)),
            Ok(None) => {}
            Err(Stop::Refused(refused)) => cx.respond(caller.request, Err(refused)),
            Err(Stop::Store(error)) => return Err(error),
        }
        Ok(())
    }

    fn tick(&mut self, cx: &mut StepContext<'_>) -> Result<(), StoreError> {
        for _ in 0..TIMERS_PER_TICK {
            let Some(timer) = self.timers.pop_due(cx.now) else { break };
            match timer {
                Timer::Branch(branch) => self.time_out_branch(cx, branch),
                Timer::Receive(wait) => self.time_out_receive(cx, wait)?,
                Timer::Peek(wait) => self.end_peek(cx, wait, Ok(None)),
                Timer::PeekRetry(wait) => self.dirty_queues.extend(self.peeks.get(wait).map(|peek| peek.queue)),
                Timer::Reach(id) => self.end_reach_wait(cx, id),
                Timer::Opener(queue, wait) => self.time_out_opener(cx, queue, wait),
                Timer::Lease(connection) => self.lose_lease(cx, connection),
                Timer::Body(body) => self.forget_body(cx, body),
                Timer::Sender(queue, wait) => self.time_out_sender(cx, queue, wait),
                Timer::Reservation(connection, queue) => self.cancel_reservation(connection, queue),
                Timer::Delete(queue) => self.recheck_delete(cx, queue),
                Timer::Queue(queue) => {
                    self.ready.touch(queue, |window| window.wake = None);
                    self.dirty_queues.insert(queue);
                }
            }
        }
        self.check_due_journals(cx.now);
        self.process_due(cx)
    }

    /// Suspends dispatch until [`Manager::caught_up`], while the leader processes the results of commands that are
    /// already applied. Otherwise it could dispatch a message before learning that an earlier one is available (G4).
    pub fn falls_behind(&mut self) {
        self.is_behind = !is(Mutant::ServesBehind);
    }

    /// Resumes dispatch after the leader has processed the results of all applied commands. `promoted` is the result of
    /// [`State::finish`].
    pub fn caught_up(
        &mut self,
        state: &State,
        store: &dyn Store,
        now: Timestamp,
        promoted: Promoted,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let mut cx = StepContext { state, store, now, out };
        self.is_behind = false;
        if promoted.has_changed_senders {
            self.senders_changed(state);
        }
        promoted.reordered.into_iter().for_each(|queue| self.keys_reordered(queue));
        for key in promoted.first.into_iter().chain(promoted.placed) {
            self.arrive(&cx, key, WindowEntry::Unread);
        }
        promoted.settled.into_iter().for_each(|settled| self.message_settled(&mut cx, settled));
        if promoted.has_retries {
            self.expiry.mark_stale();
        }
        self.finish_step(&mut cx)
    }

    /// Ends every step by serving the waiting peeks, receives and senders of the queues that changed.
    pub(super) fn finish_step(&mut self, cx: &mut StepContext<'_>) -> Result<(), StoreError> {
        if self.is_behind {
            return Ok(());
        }
        if cx.state.ordered_replay().is_some() || !self.replaying.is_empty() {
            self.follow_replay(cx.state);
        }
        self.announce_released_keys(cx)?;
        while let Some(queue) = self.dirty_queues.pop_first() {
            if queue.is_outgoing() {
                self.departures.insert(queue);
            }
            if cx.state.topics().contains(&queue) {
                self.distribution.due.insert(queue);
            }
            self.serve_peeks(cx, queue)?;
            self.serve(cx, queue)?;
            self.serve_senders(cx, queue);
            if queue.part() == Some(QueuePart::Journal) {
                self.trim_journal(cx, queue)?;
            }
        }
        if self.expiry.take_stale() {
            self.expiry.note(cx.state.next_expiry(cx.store)?);
        }
        Ok(())
    }
}
