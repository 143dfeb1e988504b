//! One step: an event in, actions out.

use handfast_mutants::{Mutant, is};
use handfast_protocol::{Caller, QueueName, QueuePart, Timestamp};
use handfast_store::{Store, StoreError};

use super::event::earlier;
use super::limits::TIMERS_PER_TICK;
use super::queues::PageSize;
use super::timers::Timer;
use super::turn::{Stop, Turn};
use super::{Action, Event, Manager, Request, Space};
use crate::state::State;

impl Manager {
    /// Handles one event. `state` and `store` have everything that was applied so far. An error is fatal (D12).
    pub fn step(
        &mut self,
        state: &State,
        store: &dyn Store,
        now: Timestamp,
        event: Event,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let mut turn = Turn { state, store, now, out };
        self.resume_deletes(&mut turn);
        match event {
            Event::Request { caller, ask } => self.request(&mut turn, &caller, ask)?,
            Event::Applied { proposal, result } => self.applied(&mut turn, proposal, result)?,
            Event::Disconnected { connection } => self.disconnected(&mut turn, connection)?,
            Event::KeepAlive { connection } => self.keep_alive(now, connection),
            Event::Tick => self.tick(&mut turn)?,
        }
        self.round_off(&mut turn)
    }

    /// The time at which the manager needs an [`Event::Tick`]. A new manager needs one at once: there may be deletes to
    /// resume and expired messages.
    pub fn next_tick(&self) -> Option<Timestamp> {
        if !self.resumed {
            return Some(Timestamp::default());
        }
        earlier(earlier(self.timers.next(), self.expiry.next()), self.journal_looks.next())
    }

    /// Tells the manager whether sends and prepares have room (P18).
    pub fn set_space(&mut self, space: Space) {
        self.space = space;
    }

    /// The manager's last call, when leadership is lost or the process stops. It answers all open requests with
    /// "unknown", because nobody will learn their results.
    pub fn settle(&mut self, out: &mut Vec<Action>) {
        let in_flight: Vec<_> = self.in_flight.drain().filter_map(|continuation| continuation.request()).collect();
        let removals = self.removals.drain().filter_map(|removal| removal.request);
        let waiting = self.waiting.drain().map(|waiter| waiter.request);
        let openers = self.exclusive.drain_openers().map(|opener| opener.request);
        let senders = self.room.drain().map(|sender| sender.request);
        let open = in_flight.into_iter().chain(removals).chain(waiting).chain(openers).chain(senders);
        let unknown = |request| Action::Answer { request, answer: Err(super::RequestRefused::Unknown) };
        out.extend(open.map(unknown));
    }

    fn request(&mut self, turn: &mut Turn<'_>, caller: &Caller, ask: Request) -> Result<(), StoreError> {
        let reply = match ask {
            Request::CreateQueue { name, settings } => self.create_queue(turn, caller, name, settings),
            Request::SetQueue { name, changes } => self.set_queue(turn, caller, &name, changes),
            Request::DeleteQueue { name, discard, journal } => self.delete_queue(turn, caller, &name, discard, journal),
            Request::Purge { name, to_dead_letter } => self.purge(turn, caller, &name, to_dead_letter),
            Request::ListQueues => Ok(Some(self.list_queues(turn))),
            Request::FindQueues(search) => self.find_queues(turn, &search),
            Request::ShowQueue { name } => self.show_queue(turn, &name),
            Request::MoveQueue { name, to, count, since, before } => {
                self.move_queue(turn, caller, (&name, &to), count, (since, before))
            }

            Request::Send { xid, producer, messages } => self.send(turn, caller, xid, producer, messages),
            Request::SendInLine { line, messages } => self.send_in_line(turn, caller, line, messages),
            Request::SendOnce { id, messages } => self.send_once(turn, caller, id, messages),
            Request::AskRoom { queue, load, wait } => self.ask_room(turn, caller, &queue, load, wait),
            Request::StageBody { body, bytes } => self.stage_body(turn, caller, body, bytes),
            Request::ShowProducer { producer } => Ok(Some(Manager::show_producer(turn, caller, producer))),

            Request::Receive { xid, queue, wait } => self.receive(turn, caller, xid.as_ref(), &queue, wait),
            Request::ReceiveAt { xid, queue, place } => self.receive_at(turn, caller, &xid, &queue, place),
            Request::Cancel { xid, queue, id } => self.cancel(turn, caller, &xid, &queue, id),
            Request::MoveReceived { xid, id, from, way } => self.move_received(turn, caller, &xid, (id, from), way),
            Request::PeekBack { queue, before, limit, body_bytes, held } => {
                self.peek_back(turn, &queue, before, PageSize { limit, body_bytes, held })
            }
            Request::Peek { queue, after, limit, body_bytes, held } => {
                self.peek(turn, &queue, None, after, PageSize { limit, body_bytes, held })
            }
            Request::PeekDeadLettersOf { origins, after, limit, body_bytes } => {
                let size = PageSize { limit, body_bytes, held: false };
                self.peek(turn, &QueueName::dead_letter(), Some(&origins), after, size)
            }
            Request::ReadBody { body, part } => Manager::read_body(turn, body, part),
            Request::OpenExclusive { queue, wait } => self.open_exclusive(turn, caller, &queue, wait),
            Request::CloseExclusive { queue } => self.close_exclusive(turn, caller, &queue),

            Request::Start { xid, timeout } => self.start_branch(turn, caller, xid, timeout),
            Request::End { xid } => self.end_branch(turn, &xid),
            Request::Prepare { xid } => self.prepare(turn, caller, &xid),
            Request::Commit { xid, one_phase } => self.commit(turn, caller, &xid, one_phase),
            Request::Rollback { xid, blame } => self.rollback_asked(turn, caller, &xid, blame),
            Request::Recover { after, limit } => Ok(Some(Manager::recover(turn, after.as_ref(), limit))),
            Request::Forget { xid: _ } => Ok(Some(super::Answer::Done)),

            Request::ShowDeadLetter { id } => Manager::show_dead_letter(turn, id),
            Request::ReturnDeadLetters { ids, to } => self.return_dead_letters(turn, caller, &ids, to),
            Request::ListGroups => Ok(Some(Manager::list_groups(turn))),
            Request::ReturnGroup { group, to } => self.return_group(turn, caller, group, to.as_ref()),
            Request::TakeIn { incoming, denied } => self.take_in(turn, caller, *incoming, denied.as_ref()),
            Request::DiscardGroup { group } => {
                self.end_group(turn, caller, group, crate::command::RemovalFate::DiscardGroup(group))
            }
        };
        match reply {
            Ok(Some(answer)) => turn.answer(caller.request, Ok(answer)),
            Ok(None) => {}
            Err(Stop::Refused(refused)) => turn.answer(caller.request, Err(refused)),
            Err(Stop::Store(error)) => return Err(error),
        }
        Ok(())
    }

    fn tick(&mut self, turn: &mut Turn<'_>) -> Result<(), StoreError> {
        for _ in 0..TIMERS_PER_TICK {
            let Some(timer) = self.timers.pop_due(turn.now) else { break };
            match timer {
                Timer::Branch(branch) => self.time_out_branch(turn, branch),
                Timer::Receive(wait) => self.time_out_receive(turn, wait),
                Timer::Opener(queue, wait) => self.time_out_opener(turn, queue, wait),
                Timer::Lease(connection) => self.lose_lease(turn, connection),
                Timer::Body(body) => self.forget_body(turn, body),
                Timer::Sender(queue, wait) => self.time_out_sender(turn, queue, wait),
                Timer::Room(connection, queue) => self.give_up_room(connection, queue),
                Timer::Queue(queue) => {
                    self.ready.touch(queue, |window| window.wake = None);
                    self.stirred.insert(queue);
                }
            }
        }
        self.look_at_old_journals(turn.now);
        self.look_at_times(turn)
    }

    /// From here to [`Manager::caught_up`] the manager hears, one by one, of commands that are all applied already.
    /// Meanwhile no receive is served: an earlier message may be free too, and the manager may hear of it only later
    /// (G4).
    pub fn falls_behind(&mut self) {
        self.is_behind = !is(Mutant::ServesBehind);
    }

    /// The manager has heard of everything that is in the state: serves receives again.
    pub fn caught_up(
        &mut self,
        state: &State,
        store: &dyn Store,
        now: Timestamp,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        self.is_behind = false;
        self.round_off(&mut Turn { state, store, now, out })
    }

    /// The end of every step: the lines of the queues where something changed are served.
    pub(super) fn round_off(&mut self, turn: &mut Turn<'_>) -> Result<(), StoreError> {
        if self.is_behind {
            return Ok(());
        }
        while let Some(queue) = self.stirred.pop_first() {
            if queue.is_outgoing() {
                self.departures.insert(queue);
            }
            self.serve(turn, queue)?;
            self.serve_senders(turn, queue);
            if queue.part() == Some(QueuePart::Journal) {
                self.trim_journal(turn, queue)?;
            }
        }
        if self.expiry.take_stale() {
            self.expiry.note(turn.state.next_expiry(turn.store)?);
        }
        Ok(())
    }
}
