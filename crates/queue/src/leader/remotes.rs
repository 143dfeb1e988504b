//! Accepts deliveries from other queue managers.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use handfast_mutants::{Mutant, is};
use handfast_protocol::limits::ERROR_TEXT_BYTES_MAX;
use handfast_protocol::{
    AcknowledgmentClass, Caller, ConnectionId, DeadLetterReason, DeliveryOptions, DeliveryPlace, FullQueue, MessageId,
    Priority, Properties, QueueName, RemoteName, RequestId, Require, SENDER_HEADER, Timestamp, check_order_key,
};
use handfast_store::Store;
use uuid::Uuid;

use super::branch::envelope_bytes;
use super::context::{Reply, StepContext};
use super::in_flight::Continuation;
use super::limits::{DELIVERY_BYTES_MAX, DELIVERY_MESSAGE_BYTES};
use super::window::WindowEntry;
use super::{Manager, NewBody, RequestRefused, Response, SourceName, Space};
use crate::limits::{DUE_DATES_LEVEL, INLINE_BODY_BYTES_MAX, REFUSALS_RETAINED, STREAMS_MAX, TOMBSTONES_LEVEL};
use crate::orphans::{Sent, SentBy};
use crate::remote::{Arrived, Bundle, Delivery, Refusal, RemoteCommand, ReturnPath};
use crate::state::State;
use crate::tombstone::{NOTICE_MARK, OrphanRole, remote_sender};
use crate::topic::TopicRole;
use crate::{
    Body, BodyId, Command, Done, Loads, MessageKey, More, OutgoingMessage, QueueId, QueueRecord, Refused,
    SignatureCheck,
};

/// A delivery as received from its source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incoming {
    pub source: Uuid,
    pub queue: QueueName,
    pub priority_level: u8,
    pub leadership: Uuid,
    pub follows: Option<DeliveryPlace>,
    pub written: Option<DeliveryPlace>,
    pub bundles: Vec<IncomingBundle>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IncomingBundle {
    pub first: u64,
    pub last: u64,
    pub messages: Vec<IncomingMessage>,
    /// Why the caller refuses this bundle. In an envelope, each bundle has its own sender.
    pub denied: Option<Refusal>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IncomingMessage {
    pub id: MessageId,
    pub properties: Properties,
    pub body: NewBody,
    /// The time since the message was sent, so that the source's clock does not matter (P44).
    pub age: Duration,
    /// The remaining delay of a scheduled message.
    pub deliver_in: Option<Duration>,
    /// See [`More::due_date`].
    pub due_date: Option<Timestamp>,
    pub order_key: Option<String>,
    pub options: Option<Box<DeliveryOptions>>,
    pub class: Option<AcknowledgmentClass>,
    /// The time since the message's commit, which its time to reach the queue limits.
    pub since_commit: Duration,
    pub path: ReturnPath,
    /// The temporary queue that it is for.
    pub addressee: Option<QueueName>,
    pub topic: TopicRole,
    /// Whether the source has moved or returned the message to its outgoing queue (Q82).
    pub is_moved: bool,
    /// The caller leaves [`OrphanRole::Notice`] only if it has authorized that.
    pub orphan: OrphanRole,
    /// If nonzero, the length of a body that was refused during its upload and is therefore missing.
    pub too_large: usize,
    pub signature: SignatureCheck,
}

impl IncomingMessage {
    /// The size in a log entry, without a staged body.
    fn bytes(&self) -> usize {
        let inline = match &self.body {
            NewBody::Inline(bytes) => bytes.len(),
            NewBody::Staged(_) => 0,
        };
        let letter = self.path.letter.as_ref().map_or(0, |letter| letter.size());
        let topic = if let TopicRole::Copy(copied) = &self.topic { copied.topic.as_str().len() } else { 0 };
        envelope_bytes(&self.properties)
            + self.options.as_deref().map_or(0, DeliveryOptions::size)
            + letter
            + topic
            + inline
    }

    /// Returns why the queue's setting `require` keeps the message out (S22). A subscription request is not stored, and
    /// a message without its body is refused for its size.
    pub fn unprotected(&self, queue: &QueueRecord) -> Option<crate::Unprotected> {
        let is_acknowledgment = self.class.is_some() && self.body == NewBody::Inline(Bytes::new());
        let admitted = match is_acknowledgment {
            _ if self.topic.is_request() || self.too_large > 0 => Ok(()),
            true => queue.admit_signature(&self.properties, self.signature),
            false => queue.admit(&self.properties, self.signature),
        };
        admitted.err()
    }

    fn protection_refusal(&self, queue: &QueueRecord) -> Option<Refusal> {
        self.unprotected(queue).map(|unprotected| {
            let mut text = unprotected.to_string();
            text.truncate(text.floor_char_boundary(ERROR_TEXT_BYTES_MAX));
            Refusal { reason: unprotected.reason(), text }
        })
    }

    fn is_late(&self) -> bool {
        self.options
            .as_ref()
            .and_then(|options| options.time_to_reach_queue)
            .is_some_and(|limit| self.since_commit > limit)
    }
}

impl Incoming {
    /// Returns the approximate memory that the messages use until they are written.
    pub fn bytes(&self) -> usize {
        self.bundles.iter().flat_map(|bundle| &bundle.messages).map(IncomingMessage::bytes).sum()
    }
}

/// The response to a delivery.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Taken {
    pub arrived: Arrived,
    /// Why the rest of the delivery was deferred (P38).
    pub waits: Option<String>,
}

/// Why a queue would not accept a delivered message (P38).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    Permanent(String),
    Temporary(String),
}

/// What the destination knows about the source of a delivery.
#[derive(Clone, Copy)]
struct Source<'a> {
    name: Option<&'a SourceName>,
    /// The delivery only tests the way, so its message is neither signed nor encrypted.
    is_probe: bool,
}

/// The part of a delivery that is accepted now.
struct ValidatedBundles {
    bundles: Vec<Bundle>,
    capacity: Loads,
    waits: Option<String>,
}

impl Manager {
    /// Accepts a delivery from another queue manager. `denied` is the reason why the source may not send to the queue,
    /// if any.
    pub(super) fn accept_delivery(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        incoming: Incoming,
        denied: Option<&Refusal>,
        name: Option<&SourceName>,
    ) -> Reply {
        let Incoming { source, queue, priority_level, leadership, follows, written, bundles } = incoming;
        check_size(&bundles)?;
        self.check_bodies(caller.connection, &bundles)?;
        // Each summary replaces the earlier ones, so their loss is no reason to stop the source (P42).
        let follows = follows.filter(|_| queue.folded() != crate::remote::SUMMARIES_QUEUE);
        let empty = Delivery { source, queue, priority_level, leadership, follows, written, bundles: Vec::new() };
        let ValidatedBundles { bundles, capacity, waits } =
            self.validate_incoming(cx, caller.connection, (&empty, Source { name, is_probe: false }), bundles, denied);
        if bundles.is_empty() {
            return Ok(Some(Response::Taken(Box::new(Taken { waits, ..Taken::default() }))));
        }
        self.take_capacity(caller.connection, &capacity);
        let messages = bundles.iter().flat_map(|bundle| &bundle.messages);
        let apart = messages.filter_map(|message| match message.body {
            Body::Apart { body, .. } => Some(body),
            Body::Inline(_) => None,
        });
        let bodies = apart.collect();
        let command = Command::Remote(RemoteCommand::Arrive(Box::new(Delivery { bundles, ..empty })));
        let continuation = Continuation::Arrive { request: caller.request, capacity, waits, bodies };
        self.in_flight.propose(cx.out, command, continuation);
        Ok(None)
    }

    /// Validates a delivery of one small message, and discards it. The source therefore learns exactly what a real
    /// delivery would tell it (S7).
    pub fn probe_delivery(
        &mut self,
        (state, store, now): (&State, &dyn Store, Timestamp),
        connection: ConnectionId,
        (source, queue): (Uuid, QueueName),
        denied: Option<&Refusal>,
    ) -> Option<Obstacle> {
        let message = IncomingMessage {
            id: MessageId { manager: source, ordinal: 0 },
            properties: Properties::default(),
            body: NewBody::Inline(Bytes::from_static(b"x")),
            age: Duration::ZERO,
            deliver_in: None,
            due_date: None,
            order_key: None,
            options: None,
            class: None,
            since_commit: Duration::ZERO,
            path: ReturnPath::default(),
            addressee: None,
            topic: TopicRole::None,
            is_moved: false,
            orphan: OrphanRole::None,
            too_large: 0,
            signature: SignatureCheck::Unverified,
        };
        let delivery = Delivery {
            source,
            queue,
            priority_level: MessageKey::priority_level_of(Priority::default()),
            leadership: Uuid::nil(),
            follows: None,
            written: None,
            bundles: Vec::new(),
        };
        let bundles = vec![IncomingBundle { first: 0, last: 0, messages: vec![message], denied: None }];
        // Without a staged body, validation changes nothing and produces no action.
        let mut cx = StepContext { state, store, now, out: &mut Vec::new() };
        let mut validated = self.validate_incoming(
            &mut cx,
            connection,
            (&delivery, Source { name: None, is_probe: true }),
            bundles,
            denied,
        );
        match validated.bundles.pop() {
            Some(bundle) => {
                state.refusal_at(&delivery.queue, bundle.refused).map(|refusal| Obstacle::Permanent(refusal.text))
            }
            None => validated.waits.map(Obstacle::Temporary),
        }
    }

    /// Checks that large bodies were staged on the same connection.
    fn check_bodies(&self, connection: ConnectionId, bundles: &[IncomingBundle]) -> Result<(), RequestRefused> {
        let mut named = BTreeSet::new();
        for message in bundles.iter().flat_map(|bundle| &bundle.messages) {
            match &message.body {
                NewBody::Inline(bytes) if bytes.len() > INLINE_BODY_BYTES_MAX => {
                    return Err(RequestRefused::BodyTooLarge { bytes: bytes.len(), limit: INLINE_BODY_BYTES_MAX });
                }
                NewBody::Staged(body) if self.bodies.get(*body, connection).is_none() || !named.insert(*body) => {
                    return Err(RequestRefused::BodyNotStaged { body: *body });
                }
                NewBody::Inline(_) | NewBody::Staged(_) => {}
            }
        }
        Ok(())
    }

    /// Validates the bundles in order. If one is deferred, so are all later bundles.
    fn validate_incoming(
        &mut self,
        cx: &mut StepContext<'_>,
        connection: ConnectionId,
        (delivery, source): (&Delivery, Source<'_>),
        incoming: Vec<IncomingBundle>,
        denied: Option<&Refusal>,
    ) -> ValidatedBundles {
        let mut validated = ValidatedBundles { bundles: Vec::new(), capacity: Loads::default(), waits: None };
        let is_crowded = cx.state.refusals_unwritten(delivery) >= REFUSALS_RETAINED
            || cx.state.streams() >= STREAMS_MAX && !cx.state.has_stream(delivery);
        let queue = cx.state.queue_named(&delivery.queue);
        let refuses_when_full = queue.is_some_and(|record| record.settings.when_full == FullQueue::Refuse);
        let is_being_created = self.in_flight.gives_name(&delivery.queue, queue.map(|record| record.id))
            && !is(Mutant::EntersUncheckedQueue);
        for IncomingBundle { first, last, mut messages, denied: own } in incoming {
            messages.iter_mut().for_each(|message| self.adapt(cx, connection, (queue, &validated.capacity), message));
            let is_temporary = Manager::is_for_temporary(cx, &delivery.queue, &messages);
            // A bundle that has arrived before keeps its first response when the command is applied (P85).
            let requests = || messages.iter().filter(|message| message.topic.is_request());
            let is_exempt =
                |message: &IncomingMessage| message.topic.is_request() || message.orphan == OrphanRole::Notice;
            let needs_write = messages.is_empty() || !messages.iter().all(is_exempt);
            let refused = own.or_else(|| denied.filter(|_| needs_write && !is_temporary).cloned());
            let refused =
                refused.or_else(|| requests().find_map(|request| request.request_refusal(cx, &delivery.queue)));
            let refused = refused.or_else(|| messages.iter().any(IncomingMessage::is_late).then(late));
            let guarded = queue.filter(|record| record.settings.require != Require::None && !source.is_probe);
            let refused = refused
                .or_else(|| guarded.and_then(|queue| messages.iter().find_map(|sent| sent.protection_refusal(queue))));
            let refused = refused.or_else(|| self.refusal_of_unwanted(cx, queue?, &messages));
            let mut bundle = Bundle { first, last, messages: Vec::new(), refused };
            let is_known = cx.state.has_reached(delivery, &bundle);
            let mut capacity = Loads::default();
            let result = match validated.waits {
                Some(_) => Err(RequestRefused::BehindRefused),
                None if is_known => Ok(()),
                None if self.space >= Space::Low => Err(RequestRefused::NoSpace { reserve: self.sizes.reserve_bytes }),
                None if is_crowded => Err(RequestRefused::BehindRefused),
                // Do not reveal a queue's state or limits to a source that may not send to it (S7).
                None if bundle.refused.is_some() => Ok(()),
                // Applying the command would find a queue whose permissions and settings were not checked (P38).
                None if is_being_created => Err(RequestRefused::BeingCreated { name: delivery.queue.clone() }),
                None => self
                    .validate_bundle(cx, connection, &delivery.queue, &messages, &validated.capacity, &mut capacity)
                    .and_then(|()| self.validate_return_paths(cx, source.name, &messages))
                    .map(|refused| bundle.refused = refused),
            };
            match result {
                Ok(()) => capacity.iter().for_each(|(queue, load)| validated.capacity.add(queue, load)),
                Err(refused) if is_final(&refused) => {
                    let text = refused.to_string();
                    bundle.refused = bundle.refused.or(Some(Refusal { reason: DeadLetterReason::BodyTooLarge, text }));
                }
                Err(RequestRefused::QueueFull { name, limit }) if refuses_when_full => {
                    let text = format!("queue {name} at the remote is full ({limit})");
                    bundle.refused = Some(Refusal { reason: DeadLetterReason::QueueExceedMaximumSize, text });
                }
                Err(refused) => {
                    validated.waits.get_or_insert_with(|| refused.to_string());
                    let staged = messages.iter().filter_map(|message| match message.body {
                        NewBody::Staged(body) => Some(body),
                        NewBody::Inline(_) => None,
                    });
                    self.forget_bodies(cx, connection, &staged.collect::<Vec<_>>());
                    continue;
                }
            }
            let is_accepted = !is_known && bundle.refused.is_none();
            let name = source.name.and_then(|name| name.as_ref().ok()).filter(|_| is_accepted);
            let target = |message| match (is_temporary, is_accepted) {
                // Applying the command looks the queue up by name.
                (false, _) => QueueId::DEAD_LETTER,
                (true, false) => QueueId::NOWHERE,
                (true, true) => self.arrival_target(cx, connection, message, &mut validated.capacity),
            };
            let targets: Vec<QueueId> = messages.iter().map(target).collect();
            let arriving = |(message, target)| self.arriving(cx, (delivery, name), target, message);
            bundle.messages = messages.into_iter().zip(targets).map(arriving).collect();
            validated.bundles.push(bundle);
        }
        validated
    }

    /// Removes what must not keep a message out: newer options, and the body and headers of an acknowledgment if they
    /// do not fit. `before` is what the delivery's earlier bundles take.
    fn adapt(
        &mut self,
        cx: &mut StepContext<'_>,
        connection: ConnectionId,
        (queue, before): (Option<&QueueRecord>, &Loads),
        message: &mut IncomingMessage,
    ) {
        if message.class.is_none() {
            return;
        }
        let length = self.body_bytes(connection, &message.body);
        let fits = |record: &QueueRecord| {
            let accepted = before.of(record.id) + self.capacity.accepted.of(record.id);
            cx.state.takes_returned_body(record, length, length + message.properties.size() + accepted.bytes)
        };
        if message.too_large > 0 || length > self.sizes.body_bytes_max as u64 || !queue.is_some_and(fits) {
            message.too_large = 0;
            message.properties.extension.retain(|(name, _)| name == SENDER_HEADER);
            if let NewBody::Staged(body) = std::mem::replace(&mut message.body, NewBody::Inline(Bytes::new())) {
                self.forget_bodies(cx, connection, &[body]);
            }
        }
    }

    fn validate_bundle(
        &self,
        cx: &StepContext<'_>,
        connection: ConnectionId,
        queue: &QueueName,
        messages: &[IncomingMessage],
        before: &Loads,
        capacity: &mut Loads,
    ) -> Result<(), RequestRefused> {
        let record = cx.state.queue_named(queue);
        for message in messages {
            message.properties.check()?;
            message.order_key.as_ref().map_or(Ok(()), check_order_key)?;
            let bytes = match &message.body {
                NewBody::Inline(bytes) => bytes.len().max(message.too_large),
                NewBody::Staged(body) => self.bodies.get(*body, connection).map_or(0, |staged| staged.length),
            };
            if bytes > self.sizes.body_bytes_max {
                return Err(RequestRefused::BodyTooLarge { bytes, limit: self.sizes.body_bytes_max });
            }
            if message.too_large > 0 {
                // The limit was raised meanwhile, so the next attempt will include the body.
                return Err(RequestRefused::BehindRefused);
            }
            if let Some(record) = record.filter(|record| self.has_limits(record)) {
                self.validate_size(record, bytes as u64, message.properties.size() + bytes as u64, capacity)?;
            }
        }
        if capacity.is_empty() {
            return Ok(());
        }
        self.validate_capacity(cx, Some(connection), None, capacity)?;
        let mut all = before.clone();
        capacity.iter().for_each(|(queue, load)| all.add(queue, load));
        // The bundle would fit on its own, so it must wait for the earlier ones.
        self.validate_capacity(cx, Some(connection), None, &all).map_err(|_| RequestRefused::BehindRefused)
    }

    /// Converts an incoming message. A large body was staged here, so it has an id of this server.
    fn arriving(
        &mut self,
        cx: &mut StepContext<'_>,
        (delivery, source): (&Delivery, Option<&RemoteName>),
        target: QueueId,
        mut message: IncomingMessage,
    ) -> OutgoingMessage {
        let path = self.open_return_path(cx, (&delivery.queue, source), &mut message);
        let sent_by = match message.orphan {
            _ if cx.state.level() < TOMBSTONES_LEVEL => None,
            OrphanRole::None => None,
            OrphanRole::Marked => {
                Some(SentBy { sender: remote_sender(delivery.source, message.id).into(), sent: Sent::Unlisted })
            }
            OrphanRole::Notice => Some(NOTICE_MARK),
        };
        let IncomingMessage { id, properties, body, age, deliver_in, order_key, options, class, topic, .. } = message;
        let undeliverable = matches!(topic, TopicRole::WithheldCopy(_)).then_some(DeadLetterReason::AccessDenied);
        let copied = match topic {
            TopicRole::Copy(copied) | TopicRole::WithheldCopy(copied) => Some(copied),
            _ => None,
        };
        let deliver_at = deliver_in.map(|duration| cx.now.after(duration));
        // The earlier of the dates by both clocks, so that only a repair here can postpone the message (P109).
        let date_here =
            deliver_at.map(|at| Timestamp::default().after(at.since(Timestamp::default().after(self.date_offset))));
        let due_date = message.due_date.min(date_here).filter(|_| cx.state.level() >= DUE_DATES_LEVEL);
        let mut options = options.map(|options| *options).unwrap_or_default();
        options.rejected = None;
        // These options have served their purpose, and must not act again if the message is moved to a remote.
        (options.journal, options.await_reached, options.trace_to) = (false, false, None);
        options.time_to_reach_queue = options.time_to_reach_queue.filter(|_| path.returned.is_some());
        let more =
            More { deliver_at, due_date, order_key, options, class, copied, undeliverable, sent_by, ..path }.boxed();
        let age = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        let sent_at = Timestamp(cx.now.0.saturating_sub(age));
        let body = match body {
            NewBody::Inline(bytes) => Body::Inline(bytes),
            NewBody::Staged(body) => {
                let (body, charge) = self.claim_body(cx, body);
                self.staged.release(charge);
                body
            }
        };
        OutgoingMessage { queue: target, id, properties, body, sent_at, moved: None, more }
    }

    pub(super) fn arrive_applied(
        &mut self,
        cx: &mut StepContext<'_>,
        request: RequestId,
        (waits, bodies): (Option<String>, Vec<BodyId>),
        result: Result<Done, Refused>,
    ) {
        let response = match result {
            Ok(Done::Arrived(arrived)) => {
                arrived.places.iter().for_each(|key| self.arrive(cx, *key, WindowEntry::Fresh));
                if !arrived.places.is_empty() {
                    self.expiry.mark_stale();
                }
                Ok(Response::Taken(Box::new(Taken { arrived, waits })))
            }
            Ok(other) => unreachable!("an arrival answers Arrived, not {other:?}"),
            Err(refused) => {
                self.unstage(cx, None, &bodies, 0);
                Err(refused.into())
            }
        };
        cx.respond(request, response);
    }
}

/// The log would refuse a larger entry.
fn check_size(bundles: &[IncomingBundle]) -> Result<(), RequestRefused> {
    let of_message = |message: &IncomingMessage| message.bytes() + DELIVERY_MESSAGE_BYTES;
    let messages = bundles.iter().flat_map(|bundle| &bundle.messages).map(of_message).sum::<usize>();
    let bytes = messages + bundles.len() * DELIVERY_MESSAGE_BYTES;
    if bytes > DELIVERY_BYTES_MAX {
        return Err(RequestRefused::SendTooLarge { bytes, limit: DELIVERY_BYTES_MAX });
    }
    Ok(())
}

fn late() -> Refusal {
    let text = "the time to reach the queue had expired when the message arrived".to_owned();
    Refusal { reason: DeadLetterReason::ReachQueueTimeout, text }
}

/// Whether the refusal is permanent (P38).
fn is_final(refused: &RequestRefused) -> bool {
    matches!(
        refused,
        RequestRefused::BodyTooLarge { .. }
            | RequestRefused::AboveMaxBody { .. }
            | RequestRefused::TooLargeForMachine { .. }
            | RequestRefused::NeverFits { .. }
            | RequestRefused::Message(_)
    )
}
