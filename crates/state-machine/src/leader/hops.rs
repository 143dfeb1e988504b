//! One hop of an envelope: accepts it from the machine before, stores it in a transit queue, and passes it on.
//!
//! A router judges only room and hops, and may drop any envelope, because its source repeats it (P46). This machine's
//! own answers wait in the transit queues too, and are sealed when they leave.

use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use handfast_directory::routing::{HOPS_MAX, Routing, Trip};
use handfast_directory::{Directory, Frame, Link, Order};
use handfast_forwarder::{ANSWER_LANE, Lane, Reference, SentDelivery};
use handfast_protocol::directory::MachineName;
use handfast_protocol::{Priority, Properties, QueueName};
use handfast_queue::command::RemovalFate;
use handfast_queue::leader::NewEnvelope;
use handfast_queue::{self as queue, MessageKey, QueueRecord, StoredMessage};
use handfast_store::StoreError;

use super::Leader;
use super::continuation::{Continuation, RemoteContinuation};
use super::machines::NextHop;
use super::opened_envelopes::Arrival;
use super::routed_deliveries::whole;
use crate::command::Command;
use crate::envelopes::{Contents, EnvelopeTask, Header, HopFrame, Purpose, Seal, Trace, Verdict};
use crate::event::Action;
use crate::limits::{
    ANSWER_BYTES_MAX, ENTRIES_FOR_ENVELOPES_MAX, ENVELOPE_BYTES_MAX, ENVELOPES_PER_STEP, EXEMPT_ANSWERS_MAX, LINGER,
    OPENING_BYTES_MAX, REFUSED_PIPELINES_MAX,
};
use crate::remotes::Outbound;
use crate::step_context::StepContext;

/// The message header in which a transit queue keeps an envelope's [`Header`].
const ENVELOPE_HEADER: &str = "handfast-envelope";

/// An envelope that was sent to `hop`.
#[derive(Debug, Clone)]
pub(super) struct Forward {
    pub link: Link,
    pub hop: MachineName,
    pub header: Header,
    pub cargo: Cargo,
}

#[derive(Debug, Clone)]
pub(super) enum Cargo {
    /// `link` is the forwarder's.
    Delivery {
        link: u64,
        reference: Reference,
        sent: SentDelivery,
    },
    Stored {
        lane: Lane,
        key: MessageKey,
        bytes: u64,
    },
}

/// Names a received envelope in the response to the machine before.
#[derive(Debug, Clone, Copy)]
pub(super) struct Receipt {
    link: Link,
    id: u64,
}

/// What is done once all commands up to now are applied.
#[derive(Debug, Clone)]
pub(super) enum Followup {
    Accept(Receipt),
    Stored(Lane),
    AnswerQuestion(Box<Arrival>, Reference),
}

fn send_payload(link: Link, payload: Bytes, out: &mut Vec<Action>) {
    out.push(Action::Machine(Box::new(Order::Send { link, frame: Frame::Payload(payload) })));
}

/// Returns the action that seals and sends an envelope of this machine, if its destination's key is known.
pub(super) fn seal(
    directory: &Directory,
    (link, (id, pipeline)): (Link, (u64, u64)),
    header: &Header,
    contents: Bytes,
    delivery: Option<Outbound>,
) -> Option<Action> {
    let recipient = directory.listing(&header.destination)?.encryption_key;
    let prefix = HopFrame::Forward { id, pipeline, header: header.clone(), sealed: Bytes::new() }.encode();
    Some(Action::Envelope(Box::new(EnvelopeTask::Seal(Seal { link, prefix, recipient, contents, delivery }))))
}

impl Receipt {
    pub fn respond(self, refusal: Option<String>, out: &mut Vec<Action>) {
        send_payload(self.link, HopFrame::Forwarded { id: self.id, refusal }.encode(), out);
    }
}

impl Leader {
    /// A payload that cannot be read, or an envelope above the limit, is dropped.
    pub(super) fn payload_received(
        &mut self,
        context: StepContext<'_>,
        (machine, link): (&MachineName, Link),
        payload: &Bytes,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let (id, pipeline, mut header, sealed) = match HopFrame::decode(payload) {
            Ok(HopFrame::Forward { id, pipeline, header, sealed }) => (id, pipeline, header, sealed),
            Ok(HopFrame::Forwarded { id, refusal }) => return self.forwarded(context, (link, id), refusal, out),
            Err(_) => return Ok(()),
        };
        let receipt = Receipt { link, id };
        header.hops += 1;
        header.passed.push(machine.clone());
        // Otherwise any machine could have a router write reports into the return queues of another.
        let sender = context.state.directory.get().and_then(|directory| directory.machine(machine));
        if header.source != *machine && !sender.is_some_and(|sender| sender.is_router) {
            header.trace = Trace::default();
        }
        let result = match self.obstacle(context, (link, pipeline), &header) {
            _ if sealed.len() > ENVELOPE_BYTES_MAX => {
                receipt.respond(None, out);
                Ok(())
            }
            Some(obstacle) => Err(obstacle),
            None => self.accept_envelope(context, Arrival { receipt, header, bytes: sealed.len() }, sealed, out)?,
        };
        if let Err(refusal) = result {
            let refused = self.envelopes.refused_pipelines.entry(link).or_default();
            if pipeline != 0 && !refused.contains(&pipeline) {
                refused.truncate(REFUSED_PIPELINES_MAX - 1);
                refused.push_front(pipeline);
            }
            receipt.respond(Some(refusal), out);
        }
        Ok(())
    }

    /// Says why an envelope has to wait at the machine before. If the two have different documents, they soon will not.
    fn obstacle(&self, context: StepContext<'_>, (link, pipeline): (Link, u64), header: &Header) -> Option<String> {
        let Some(directory) = context.state.directory.get() else {
            return Some("it has left the directory".to_owned());
        };
        let here = directory.here();
        let opening: usize = self.envelopes.opening.values().map(|arrival| arrival.bytes).sum();
        if self.envelopes.refused_pipelines.get(&link).is_some_and(|refused| refused.contains(&pipeline)) {
            Some("it has refused an earlier envelope".to_owned())
        } else if let Some(name) =
            [&header.source, &header.destination].into_iter().find(|it| directory.machine(it).is_none())
        {
            Some(format!("it does not know the machine {name}"))
        } else if header.destination != *here && !directory.machine(here).is_some_and(|own| own.is_router) {
            Some("it is not a router".to_owned())
        } else if opening >= OPENING_BYTES_MAX || self.entries.in_flight() >= ENTRIES_FOR_ENVELOPES_MAX {
            Some("it is busy writing earlier envelopes".to_owned())
        } else {
            None
        }
    }

    /// The inner error says why the envelope has to be sent again.
    fn accept_envelope(
        &mut self,
        context: StepContext<'_>,
        arrival: Arrival,
        sealed: Bytes,
        out: &mut Vec<Action>,
    ) -> Result<Result<(), String>, StoreError> {
        let Arrival { receipt, header, .. } = &arrival;
        let here = context.state.directory.get().map(Directory::here);
        if here == Some(&header.destination) {
            let (ticket, source) = (self.envelopes.next_number(), header.source.clone());
            out.push(Action::Envelope(Box::new(EnvelopeTask::Open { ticket, source, sealed })));
            self.envelopes.opening.insert(ticket, arrival);
            return Ok(Ok(()));
        }
        if header.hops < HOPS_MAX {
            if let Err(refusal) = self.store_envelope(context, header.clone(), sealed, out)? {
                return Ok(Err(refusal));
            }
            self.report(context, header, None, out)?;
        } else if header.lane != ANSWER_LANE && here != Some(&header.source) {
            let dropped = Purpose::Dropped { destination: header.destination.clone() };
            self.post(context, &header.source, dropped, Trace::default(), out)?;
        }
        self.after_commands(Followup::Accept(*receipt));
        Ok(Ok(()))
    }

    /// Stores an answer, a report or a test of this machine until its next hop has it. Without disk space it is lost.
    pub(super) fn post(
        &mut self,
        context: StepContext<'_>,
        to: &MachineName,
        purpose: Purpose,
        trace: Trace,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let Some((here, machine)) = context.state.directory.get().and_then(|it| Some((it.here(), it.machine(to)?)))
        else {
            return Ok(());
        };
        let contents = Contents { source: here.clone(), destination: machine.manager, purpose }.encode();
        self.store_envelope(context, Header::new(here.clone(), to.clone(), ANSWER_LANE, trace), contents, out).map(drop)
    }

    fn store_envelope(
        &mut self,
        context: StepContext<'_>,
        mut header: Header,
        body: Bytes,
        out: &mut Vec<Action>,
    ) -> Result<Result<(), String>, StoreError> {
        let lane = Lane { destination: header.destination.clone(), priority_level: header.lane };
        header.site = context.state.directory.get().and_then(|directory| directory.site_of(&lane.destination)).cloned();
        let properties = Properties {
            label: format!("{} from {}", if header.lane == ANSWER_LANE { "answer" } else { "delivery" }, header.source),
            priority: Priority::new(Priority::HIGHEST.get() - header.lane).unwrap_or_default(),
            extension: vec![(ENVELOPE_HEADER.to_owned(), header.encode())],
            ..Properties::default()
        };
        let is_exempt = self.is_exempt(context, &lane, body.len());
        let envelope = NewEnvelope { destination: header.destination, properties, body, is_exempt };
        let (step, mut actions) = ((&context.state.queue, context.store, context.now), Vec::new());
        let stored = self.manager.store_envelope(step, envelope, &mut actions);
        self.carry_manager(context, actions, out)?;
        Ok(stored.map(|()| self.after_commands(Followup::Stored(lane))).map_err(|refused| refused.to_string()))
    }

    /// Answers are stored even in a full server, and so is one delivery for each destination. Two routers that are full
    /// of envelopes for each other would otherwise wait forever.
    fn is_exempt(&self, context: StepContext<'_>, lane: &Lane, bytes: usize) -> bool {
        let record = transit_queue(context, &lane.destination);
        let stored = |level: usize| record.map_or(0, |record| record.next_sequence[level] - record.head[level]);
        if lane.priority_level == ANSWER_LANE {
            return bytes <= ANSWER_BYTES_MAX && stored(ANSWER_LANE.into()) < EXEMPT_ANSWERS_MAX;
        }
        let is_delivery = |other: &Lane| other.destination == lane.destination && other.priority_level != ANSWER_LANE;
        let is_pending = |(_, followup): &(u64, Followup)| matches!(followup, Followup::Stored(it) if is_delivery(it));
        (1..8).all(|level| stored(level) == 0) && !self.envelopes.followups.iter().any(is_pending)
    }

    pub(super) fn after_commands(&mut self, followup: Followup) {
        self.envelopes.followups.push_back((self.entries.last_number(), followup));
    }

    pub(super) fn follow_up(&mut self, context: StepContext<'_>, out: &mut Vec<Action>) -> Result<(), StoreError> {
        while let Some((_, followup)) =
            self.envelopes.followups.pop_front_if(|(entry, _)| self.entries.is_applied(*entry))
        {
            match followup {
                Followup::Accept(receipt) => receipt.respond(None, out),
                Followup::Stored(lane) => self.envelopes.transit.wake(&lane),
                Followup::AnswerQuestion(arrival, at) => self.answer(context, &arrival, at, Verdict::Passed, out)?,
            }
        }
        Ok(())
    }

    /// Looks again at all stored envelopes that are not on their way.
    pub(super) fn wake_transit_queues(&mut self, context: StepContext<'_>) {
        self.envelopes.transit.reroute(context.now);
        for (destination, record) in context.state.queue.transit_queues() {
            let used =
                (0..8).filter(|level| record.head[usize::from(*level)] < record.next_sequence[usize::from(*level)]);
            for priority_level in used {
                self.envelopes.transit.wake(&Lane { destination: destination.clone(), priority_level });
            }
        }
    }

    /// Sends stored envelopes to their next hops.
    pub(super) fn pass_on(&mut self, context: StepContext<'_>, out: &mut Vec<Action>) -> Result<(), StoreError> {
        let mut routing = None;
        for _ in 0..ENVELOPES_PER_STEP {
            let Some((lane, from, pipeline)) = self.envelopes.transit.next_lane(context.now) else { break };
            let Some((key, message)) = first_envelope(context, &lane, from)? else { continue };
            match context.state.directory.get().and_then(|it| Some((it, current_header(context, it, &message)?))) {
                Some((directory, header)) => {
                    let routing = routing.get_or_insert_with(|| Routing::new(directory));
                    self.send_stored(context, (directory, routing), (lane, pipeline), (key, message, header), out)?;
                }
                None => {
                    self.envelopes.transit.take(&lane, key.sequence);
                    self.remove_envelope(context, lane, key, out);
                }
            }
        }
        Ok(())
    }

    fn send_stored(
        &mut self,
        context: StepContext<'_>,
        (directory, routing): (&Directory, &Routing<'_>),
        (lane, pipeline): (Lane, u64),
        (key, message, mut header): (MessageKey, StoredMessage, Header),
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let (here, bytes) = (directory.here(), message.size());
        let mut next_hop = self.next_hop(context, routing, trip_of(&header, here));
        if next_hop == NextHop::None && !header.passed.is_empty() && !routing.has_way(trip_of(&header, here)) {
            // The source is forgotten too, because it may be a router on the new way (R10).
            header.passed = vec![here.clone()];
            next_hop = self.next_hop(context, routing, trip_of(&header, here));
        }
        let (transit, destination) = (&mut self.envelopes.transit, &header.destination);
        let (hop, link) = match next_hop {
            NextHop::Connected(hop, link) if directory.listing(destination).is_some() => (hop, link),
            NextHop::Connected(..) | NextHop::Connecting => {
                transit.stall(&lane);
                return Ok(());
            }
            NextHop::None => {
                transit.skip(&lane, key.sequence);
                return Ok(());
            }
        };
        if !transit.try_send(&lane, key.sequence, link.0, bytes) {
            return Ok(());
        }
        let (id, body) = (self.envelopes.next_number(), whole(context, message.body)?);
        if header.hops == 0 {
            out.extend(seal(directory, (link, (id, pipeline)), &header, body, None));
        } else {
            send_payload(link, HopFrame::Forward { id, pipeline, header: header.clone(), sealed: body }.encode(), out);
        }
        self.envelopes.forwards.insert(id, Forward { link, hop, header, cargo: Cargo::Stored { lane, key, bytes } });
        Ok(())
    }

    /// Handles the next hop's response to an envelope.
    fn forwarded(
        &mut self,
        context: StepContext<'_>,
        (link, id): (Link, u64),
        refusal: Option<String>,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let is_sent = self.envelopes.forwards.get(&id).is_some_and(|forward| forward.link == link);
        let Some(Forward { hop, header, cargo, .. }) = is_sent.then(|| self.envelopes.forwards.remove(&id)).flatten()
        else {
            return Ok(());
        };
        if refusal.is_none() {
            self.report(context, &header, Some(&hop), out)?;
        }
        match cargo {
            Cargo::Delivery { link, reference, sent } => {
                let refusal = refusal.map(|refusal| format!("{hop} takes no envelopes now: {refusal}"));
                self.delivery_forwarded(context, (&header.destination, link), (reference, sent), refusal, out);
            }
            Cargo::Stored { lane, key, bytes } => {
                self.envelopes.transit.release(&lane, link.0, bytes);
                match refusal {
                    None => self.remove_envelope(context, lane, key, out),
                    Some(_) => self.envelopes.transit.refused(context.now, &lane),
                }
            }
        }
        Ok(())
    }

    /// Forgets what was under way on an ended connection. The forwarder's links over it end at the next reroute.
    pub(super) fn abandon_forwards(&mut self, context: StepContext<'_>, link: Link) {
        self.envelopes.refused_pipelines.remove(&link);
        self.envelopes.transit.disconnected(link.0);
        for (_, forward) in self.envelopes.forwards.extract_if(.., |_, forward| forward.link == link) {
            if let Cargo::Stored { lane, .. } = forward.cargo {
                self.envelopes.transit.refused(context.now, &lane);
            }
        }
    }

    fn remove_envelope(&mut self, context: StepContext<'_>, lane: Lane, key: MessageKey, out: &mut Vec<Action>) {
        let (queue, locked, fate) = (key.queue, Vec::new(), RemovalFate::Discard);
        let command = Command::Queue(queue::Command::Sweep { queue, from: key, through: key, limit: 1, locked, fate });
        self.linger = Some(LINGER);
        self.propose(context, command, Continuation::Remote(RemoteContinuation::PassedOn { lane }), out);
        self.linger = None;
    }
}

fn trip_of<'a>(Header { source, destination, passed, .. }: &'a Header, here: &'a MachineName) -> Trip<'a> {
    Trip { source, destination, here, passed }
}

fn transit_queue<'a>(context: StepContext<'a>, destination: &MachineName) -> Option<&'a QueueRecord> {
    context.state.queue.queue_named(&QueueName::transit(destination))
}

/// The number of envelopes that wait here for a machine, and the age of the oldest.
pub(super) fn in_transit(
    context: StepContext<'_>,
    machine: &MachineName,
) -> Result<(u64, Option<Duration>), StoreError> {
    let Some(record) = transit_queue(context, machine).filter(|record| record.messages > 0) else {
        return Ok((0, None));
    };
    let oldest = context.state.queue.oldest(context.store, &record.name)?;
    Ok((record.messages, oldest.map(|arrived| context.now.since(arrived))))
}

/// Returns a lane's first envelope from this sequence on.
fn first_envelope(
    context: StepContext<'_>,
    lane: &Lane,
    from: u64,
) -> Result<Option<(MessageKey, StoredMessage)>, StoreError> {
    let Lane { destination, priority_level } = lane;
    let level = usize::from(*priority_level);
    let has_more = |record: &&QueueRecord| from.max(record.head[level]) < record.next_sequence[level];
    let Some(queue) = transit_queue(context, destination).filter(has_more).map(|record| record.id) else {
        return Ok(None);
    };
    let before = match from.checked_sub(1) {
        Some(sequence) => Some(MessageKey { queue, priority_level: *priority_level, sequence }),
        None => {
            priority_level.checked_sub(1).map(|priority_level| MessageKey { queue, priority_level, sequence: u64::MAX })
        }
    };
    let mut found = None;
    context.state.queue.scan(context.store, queue, before, 1, usize::MAX, &mut |key, message| {
        found = (key.priority_level == *priority_level).then_some((key, message));
        ControlFlow::Break(())
    })?;
    Ok(found)
}

/// Returns the header with which a stored envelope leaves now, or `None` if one of its ends has left the directory.
fn current_header(context: StepContext<'_>, directory: &Directory, message: &StoredMessage) -> Option<Header> {
    let (_, encoded) = message.properties.extension.iter().find(|(name, _)| name == ENVELOPE_HEADER)?;
    let mut header = Header::decode(encoded).ok().filter(|header| directory.machine(&header.source).is_some())?;
    if header.site.as_ref() != Some(directory.site_of(&header.destination)?) {
        header.passed.truncate(1);
    }
    header.age = header.age.saturating_add(context.now.since(message.arrived_at));
    Some(header)
}
