//! Handles sends. A send within a branch is buffered in the branch's memory. A send outside a branch becomes its own
//! command.

use std::time::Duration;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{
    Caller, ConnectionId, DeadLetterReason, MARK_OF_END, ProducerName, ProducerSequence, QueueName, Timestamp, UserId,
    Xid,
};
use handfast_store::StoreError;

use super::branch::{BranchId, once_bytes, send_bytes};
use super::context::{Reply, StepContext, Stop};
use super::event::earlier;
use super::in_flight::{Continuation, SendName, SendReply};
use super::limits::{
    REQUEST_ENVELOPES_BYTES_MAX, REQUEST_INLINE_BYTES_MAX, REQUEST_MESSAGES_MAX, TRANSACTION_BYTES_MAX,
};
use super::replies::SendKind;
use super::send_digests::{Digests, digests};
use super::{Deliver, Manager, NewBody, NewMessage, RequestRefused, Response, bodies};
use crate::boundaries::mark_boundaries;
use crate::limits::{DUE_DATES_LEVEL, INLINE_BODY_BYTES_MAX, PRODUCER_END_LEVEL, SEND_ROWS_LEVEL};
use crate::{Actor, Body, BodyId, Command, More, Once, OutgoingMessage, QueueId, QueueRecord, Refused, SendRow};

/// The user, connection and branch that a send comes from.
#[derive(Clone, Copy)]
pub(super) struct Origin {
    pub connection: ConnectionId,
    pub user: UserId,
    pub branch: Option<BranchId>,
    pub kind: SendKind,
    /// The send is a retry of one that was already accepted, so no limit applies.
    pub is_repeated: bool,
}

/// What the leader adds to each message of a send in a branch.
#[derive(Clone, Copy, Default)]
pub(super) struct Additions<'a> {
    pub actor: Option<&'a Actor>,
    pub once: Option<&'a Once>,
    /// Whether a committed send has that key, so that no limit of the queue applies.
    pub is_repeated: bool,
}

/// A message's target queue, and the time-to-be-received that applies if the message specifies none (Q6).
pub(super) struct Target {
    pub queue: QueueId,
    pub time_to_be_received: Option<Duration>,
    pub acknowledge_queue: Option<QueueId>,
    pub addressee: Option<QueueName>,
    pub undeliverable: Option<DeadLetterReason>,
}

impl Target {
    pub(super) fn to(queue: QueueId) -> Target {
        Target { queue, time_to_be_received: None, acknowledge_queue: None, addressee: None, undeliverable: None }
    }

    pub(super) fn of(record: &QueueRecord) -> Target {
        Target { time_to_be_received: record.settings.ttbr, ..Target::to(record.id) }
    }

    /// The target of a rejected send, or of a reply that its queue cannot take.
    pub(super) fn dead_letters(addressee: QueueName, reason: DeadLetterReason) -> Target {
        Target { addressee: Some(addressee), undeliverable: Some(reason), ..Target::to(QueueId::DEAD_LETTER) }
    }
}

/// No queue ever has this id.
pub(super) const NO_QUEUE: QueueId = QueueId(QueueId::PARTS.0 - 1);

/// The messages of one request, ready to be proposed, with their staged bodies.
struct Outgoing {
    messages: Vec<OutgoingMessage>,
    bodies: Vec<BodyId>,
    staged_charge: usize,
    expires: Option<Timestamp>,
}

impl Manager {
    pub(super) fn send(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        xid: Option<Xid>,
        producer: Option<ProducerSequence>,
        messages: Vec<NewMessage>,
    ) -> Reply {
        match (xid, producer) {
            (Some(xid), Some(_)) => Err(RequestRefused::ProducerInTransaction { xid }.into()),
            (Some(xid), None) => {
                Ok(Some(self.send_in_branch(cx, caller, &xid, messages, SendKind::Plain, Additions::default())?))
            }
            (None, producer) => {
                let own = |at: ProducerSequence| ProducerSequence { producer: at.producer.of(caller.user), ..at };
                self.send_outside(cx, caller, producer.map(|at| SendName::Producer(own(at))), messages)
            }
        }
    }

    pub(super) fn send_idempotent(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        id: ProducerName,
        messages: Vec<NewMessage>,
    ) -> Reply {
        let id = id.of(caller.user);
        let sent = self.send_outside(cx, caller, Some(SendName::Idempotent(id.clone())), messages);
        if is(Mutant::RemembersRefusals) && matches!(&sent, Err(Stop::Refused(refused)) if refused.is_full()) {
            let command = Command::SendOnce { once: Once { id, digest: 0 }, sends: Vec::new() };
            self.in_flight.propose(cx.out, command, Continuation::Unstage { staged_charge: 0 });
        }
        sent
    }

    /// Handles a send outside a transaction. If it is refused, its staged bodies are dropped.
    fn send_outside(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        name: Option<SendName>,
        messages: Vec<NewMessage>,
    ) -> Reply {
        let bodies = staged_bodies(&messages);
        let sent = self.send_autocommit(cx, caller, name, messages);
        if let Err(stop) = &sent {
            self.forget_bodies(cx, caller.connection, &bodies);
            self.capacity.refused += u64::from(matches!(stop, Stop::Refused(refused) if refused.is_full()));
        }
        sent
    }

    /// Handles a pipelined send. To preserve order, once a send is refused, all later sends of the same pipeline are
    /// refused too (Q5).
    pub(super) fn send_pipelined(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        pipeline: u64,
        once: Option<ProducerName>,
        messages: Vec<NewMessage>,
    ) -> Reply {
        let refused = self.connections.get(caller.connection).and_then(|connection| connection.refused_in(pipeline));
        if let Some(refused) = refused.cloned().filter(|_| !is(Mutant::OvertakesRefusal)) {
            self.forget_bodies(cx, caller.connection, &staged_bodies(&messages));
            return Err(refused.into());
        }
        let sent = match once {
            Some(id) => self.send_idempotent(cx, caller, id, messages),
            None => self.send(cx, caller, None, None, messages),
        };
        if let Err(Stop::Refused(refused)) = &sent {
            self.connections.entry(caller.connection).refuse_pipeline(pipeline, refused.clone());
        }
        sent
    }

    pub(super) fn send_in_branch(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        xid: &Xid,
        messages: Vec<NewMessage>,
        kind: SendKind,
        additions: Additions<'_>,
    ) -> Result<Response, RequestRefused> {
        let bodies = staged_bodies(&messages);
        let sent = self.add_to_branch(cx, caller, xid, messages, kind, additions);
        if let Err(refused) = &sent {
            self.forget_bodies(cx, caller.connection, &bodies);
            self.capacity.refused += u64::from(refused.is_full());
            self.note_refusal(xid, refused);
        }
        sent
    }

    /// Records a refusal that explains a later rollback of the branch (P131, P227).
    pub(super) fn note_refusal(&mut self, xid: &Xid, refused: &RequestRefused) {
        use RequestRefused as R;
        if refused.is_missing() {
            return self.note_missing(xid);
        }
        let is_busy = matches!(
            refused,
            R::TooMuchActive { .. } | R::TooManyHeld { .. } | R::QueueClosed { .. } | R::TimeAhead { .. }
        );
        if (is_busy || refused.is_full() || matches!(refused, R::NoSpace { .. } | R::NoSpaceForRemotes { .. }))
            && let Ok((_, branch)) = self.branches.active(xid)
        {
            branch.consumer.was_refused = true;
        }
    }

    /// Buffers the messages in the branch. Nothing is durable before the commit, so the response is sent immediately.
    fn add_to_branch(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        xid: &Xid,
        messages: Vec<NewMessage>,
        kind: SendKind,
        additions: Additions<'_>,
    ) -> Result<Response, RequestRefused> {
        let (id, _) = self.branches.active(xid)?;
        if messages.iter().any(is_awaited) {
            return Err(RequestRefused::AwaitCombined);
        }
        let is_repeated = additions.is_repeated;
        let origin = Origin { connection: caller.connection, user: caller.user, branch: Some(id), kind, is_repeated };
        let (targets, capacity) = self.validate_opening_outgoing(cx, origin, &messages)?;
        if targets.iter().any(|target| target.queue == NO_QUEUE) {
            return Err(Refused::QueueGone { queue: NO_QUEUE }.into());
        }
        let key_bytes = additions.once.map_or(0, once_bytes);
        let sizes: Vec<usize> = messages.iter().zip(&targets).map(|send| entry_bytes(send) + key_bytes).collect();
        let bytes = sizes.iter().sum();
        if self.branches.get(id).expect("it was found active above").size_with(bytes) > TRANSACTION_BYTES_MAX {
            return Err(RequestRefused::TransactionTooLarge { xid: xid.clone(), limit: TRANSACTION_BYTES_MAX });
        }

        let outgoing_load = self.validate_outgoing_load(id, &targets, &sizes)?;
        let staged = sizes.iter().map(|bytes| super::branch::staged_bytes(*bytes)).sum();
        self.charge(bytes, staged)?;
        let outgoing = self.outgoing(cx, messages, targets, (usize::MAX, cx.state.level() >= SEND_ROWS_LEVEL));
        let mut outgoing = outgoing.inspect_err(|_| self.discharge(bytes, staged))?;
        self.take_capacity_in(caller.connection, id, &capacity);
        let ids = outgoing.messages.iter().map(|message| message.id).collect();
        let branch = self.branches.get_mut(id).expect("it was found active above");
        branch.consumer.was_refused = false;
        branch.sender.get_or_insert_with(|| self.senders.of(caller.connection));
        branch.charge += bytes;
        branch.staged_charge += staged + outgoing.staged_charge;
        branch.outgoing_load = outgoing_load.unwrap_or_default();
        branch.expires = earlier(branch.expires, outgoing.expires);
        branch.bodies.append(&mut outgoing.bodies);
        if let Some(once) = additions.once {
            for message in &mut outgoing.messages {
                message.more.get_or_insert_default().once = Some(Box::new(once.clone()));
            }
        }
        assert_eq!(bytes, outgoing.messages.iter().map(send_bytes).sum::<usize>(), "what is kept is what was charged");
        for mut message in outgoing.messages {
            branch.marks.pass_on(&mut message);
            if let Some(actor) = additions.actor {
                message.more.get_or_insert_default().actor = Some(actor.clone());
            }
            if caller.user != branch.user {
                branch.sent_by_others.insert(message.id);
            }
            branch.add_send(message);
        }
        self.stage_excess_work(cx, id);
        Ok(Response::Sent { ids, repeated: false })
    }

    fn send_autocommit(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        name: Option<SendName>,
        messages: Vec<NewMessage>,
    ) -> Reply {
        if messages.len() > REQUEST_MESSAGES_MAX {
            return Err(RequestRefused::TooManyMessages { count: messages.len(), limit: REQUEST_MESSAGES_MAX }.into());
        }
        let bytes = messages.iter().map(NewMessage::envelope_bytes).sum();
        if bytes > REQUEST_ENVELOPES_BYTES_MAX {
            return Err(RequestRefused::SendTooLarge { bytes, limit: REQUEST_ENVELOPES_BYTES_MAX }.into());
        }
        let has_awaited = messages.iter().any(is_awaited);
        if has_awaited && name.is_some() {
            return Err(RequestRefused::AwaitCombined.into());
        }
        let is_repeated = match &name {
            None => false,
            Some(name) => is_known(cx, name)?,
        };
        if let Some(SendName::Idempotent(id)) = &name
            && is_repeated
            && messages.first().is_some_and(|message| message.deliver.is_none())
        {
            cx.state.check_not_scheduled(cx.store, id, cx.now)??;
        }
        let origin = Origin {
            connection: caller.connection,
            user: caller.user,
            branch: None,
            kind: SendKind::Plain,
            is_repeated,
        };
        // The original send may still be in flight and may have taken the last capacity.
        let is_in_flight = name.as_ref().is_some_and(|name| self.in_flight.has_send(name));
        let (targets, capacity) = match self.validate_opening_outgoing(cx, origin, &messages) {
            Err(_) if is_in_flight => self.validate(cx, Origin { is_repeated: true, ..origin }, &messages)?,
            validated => validated?,
        };
        if messages.is_empty() && !ends_producer(cx, name.as_ref())? {
            let repeated = is_repeated && matches!(name, Some(SendName::Idempotent(_)));
            return Ok(Some(Response::Sent { ids: Vec::new(), repeated }));
        }
        let digests = if matches!(name, Some(SendName::Idempotent(_))) {
            digests(&messages, cx.state.level())
        } else {
            Digests::default()
        };
        let outgoing = self.outgoing(cx, messages, targets, (REQUEST_INLINE_BYTES_MAX, false))?;
        self.take_capacity(caller.connection, &capacity);
        let Outgoing { messages: mut sends, bodies, staged_charge, expires } = outgoing;
        mark_boundaries(&mut sends);
        if has_awaited {
            let awaited = sends.iter().filter(|send| send.more.as_ref().is_some_and(|more| more.options.await_reached));
            awaited.for_each(|send| self.follow_message(cx, caller.connection, send.id));
        }
        let ids = sends.iter().map(|message| message.id).collect();
        let continuation = Continuation::Send {
            reply: SendReply::Pending(caller.request),
            ids,
            bodies,
            staged_charge,
            expires,
            capacity,
            name: name.clone().map(Box::new),
        };
        let command = match name {
            None => Command::Send { producer: None, sends },
            Some(SendName::Producer(at)) => Command::Send { producer: Some(at), sends },
            Some(SendName::Idempotent(id)) => {
                // Up to feature level 7, digests did not include delivery times.
                let untimed = Once { id, digest: digests.untimed };
                let digest = match digests.timed {
                    Some(_) if is_repeated && cx.state.repeats_with_time(cx.store, &untimed, &sends)? => untimed.digest,
                    timed => timed.unwrap_or(untimed.digest),
                };
                let once = match digests.traced.map(|digest| Once { digest, ..untimed.clone() }) {
                    Some(traced) if is_repeated && cx.state.repeats(cx.store, &traced, &sends)? => traced,
                    _ => Once { digest, ..untimed },
                };
                Command::SendOnce { once, sends }
            }
        };
        self.in_flight.propose(cx.out, command, continuation);
        Ok(None)
    }

    /// Assigns message ids and decides where each body is stored. The messages are already validated, so this fails
    /// only if the staging budget or the ids are exhausted.
    fn outgoing(
        &mut self,
        cx: &mut StepContext<'_>,
        messages: Vec<NewMessage>,
        targets: Vec<Target>,
        (inline_max, keeps_rows): (usize, bool),
    ) -> Result<Outgoing, RequestRefused> {
        let (mut inline, mut charge) = (0, 0);
        // The id of a message, and whether its body must be stored out of line.
        let mut places = Vec::with_capacity(messages.len());
        for message in &messages {
            let mut is_out_of_line = false;
            if let NewBody::Inline(bytes) = &message.body {
                is_out_of_line = !is_stored_inline(bytes.len()) || inline + bytes.len() > inline_max;
                if is_out_of_line { charge += bodies::staged_charge(bytes.len()) } else { inline += bytes.len() }
            }
            let id = message.reserved_id.map_or_else(|| self.ordinals.allocate_message_id(), Ok)?;
            places.push((id, is_out_of_line));
        }
        self.charge(0, charge)?;

        let sends = Vec::with_capacity(messages.len());
        let mut outgoing = Outgoing { messages: sends, bodies: Vec::new(), staged_charge: charge, expires: None };
        // Messages are large, so they are not copied into the zipped pairs.
        let mut rest = targets.into_iter().zip(places);
        for NewMessage { mut properties, body, deliver, order_key, options, may_reply, send_row, .. } in messages {
            let (target, (id, is_out_of_line)) = rest.next().expect("both lists have an entry for each message");
            let Target { queue, time_to_be_received, acknowledge_queue, addressee, undeliverable } = target;
            properties.time_to_be_received = properties.time_to_be_received.or(time_to_be_received);
            let body = match body {
                NewBody::Inline(bytes) if is_out_of_line => self.store_out_of_line(cx, BodyId(id.ordinal), &bytes),
                NewBody::Inline(bytes) => Body::Inline(bytes),
                NewBody::Staged(body) => {
                    let (body, charge) = self.claim_body(cx, body);
                    outgoing.staged_charge += charge;
                    body
                }
            };
            if let Body::Apart { body, .. } = &body {
                outgoing.bodies.push(*body);
            }
            let deliver_at = deliver.and_then(|deliver| deliver.future_time(cx.now, self.date_offset));
            let due_date = match deliver {
                Some(Deliver::At(date)) if cx.state.level() >= DUE_DATES_LEVEL => deliver_at.and(Some(date)),
                _ => None,
            };
            let expires = properties.time_to_be_received.map(|duration| cx.now.after(duration));
            outgoing.expires = earlier(outgoing.expires, deliver_at.or(expires));
            let has_more =
                deliver_at.is_some() || order_key.is_some() || options.is_some() || addressee.is_some() || may_reply;
            let send_row = send_row.filter(|_| keeps_rows).map(SendRow::Number);
            let more = (has_more || send_row.is_some()).then(|| {
                let options = options.map(|options| *options).unwrap_or_default();
                let trace_queue = options.trace_to.as_ref().and_then(|name| Some(cx.state.queue_named(name)?.id));
                Box::new(More {
                    trace_queue,
                    deliver_at,
                    due_date,
                    order_key,
                    options,
                    acknowledge_queue,
                    addressee,
                    undeliverable,
                    may_reply,
                    send_row,
                    marked_queue: cx.state.queue_to_mark(&properties).filter(|_| may_reply),
                    ..More::default()
                })
            });
            outgoing.messages.push(OutgoingMessage { queue, id, properties, body, sent_at: cx.now, moved: None, more });
        }
        Ok(outgoing)
    }

    /// Charges both budgets, or neither.
    pub(super) fn charge(&mut self, active: usize, staged: usize) -> Result<(), RequestRefused> {
        if !self.active.charge(active) {
            return Err(RequestRefused::TooMuchActive { limit: self.active.limit() });
        }
        if !self.staged.charge(staged) {
            self.active.release(active);
            return Err(RequestRefused::TooMuchStaged { limit: self.staged.limit() });
        }
        Ok(())
    }

    pub(super) fn discharge(&mut self, active: usize, staged: usize) {
        self.active.release(active);
        self.staged.release(staged);
    }
}

fn is_awaited(message: &NewMessage) -> bool {
    message.options.as_ref().is_some_and(|options| options.await_reached)
}

/// Whether a send without messages ends a producer's stream (Q88). Any other has no effect.
fn ends_producer(cx: &StepContext<'_>, name: Option<&SendName>) -> Result<bool, RequestRefused> {
    match name {
        Some(SendName::Producer(at)) if at.mark == MARK_OF_END && cx.state.level() >= PRODUCER_END_LEVEL => {
            let unknown = || Refused::ProducerUnknown { producer: at.producer.to_string() }.into();
            cx.state.producer(&at.producer).map(|_| true).ok_or_else(unknown)
        }
        _ => Ok(false),
    }
}

/// Whether the send was already accepted. If so, it gets its first result regardless of the queue's current state (P24,
/// Q20).
fn is_known(cx: &StepContext<'_>, name: &SendName) -> Result<bool, StoreError> {
    match name {
        SendName::Producer(at) => {
            let known = cx.state.producer(&at.producer);
            Ok(known.is_some_and(|known| known.epoch == at.epoch && at.sequence < known.next))
        }
        SendName::Idempotent(id) => cx.state.was_sent(cx.store, id, cx.now),
    }
}

/// Returns the staged bodies that the messages reference.
pub(super) fn staged_bodies(messages: &[NewMessage]) -> Vec<BodyId> {
    let staged = messages.iter().filter_map(|message| match message.body {
        NewBody::Staged(body) => Some(body),
        NewBody::Inline(_) => None,
    });
    staged.collect()
}

fn is_stored_inline(length: usize) -> bool {
    length <= INLINE_BODY_BYTES_MAX
}

/// The size of a branch's message in a log entry: its envelope, plus its body if that is stored inline.
fn entry_bytes((message, target): (&NewMessage, &Target)) -> usize {
    let inline = match &message.body {
        NewBody::Inline(bytes) if is_stored_inline(bytes.len()) => bytes.len(),
        NewBody::Inline(_) | NewBody::Staged(_) => 0,
    };
    message.envelope_bytes() + target.addressee.as_ref().map_or(0, |name| name.as_str().len()) + inline
}
