//! The destination of envelopes: judges who has signed one and when (P91, P92, P95), and answers it.

use std::time::Duration;

use handfast_coordinator::Identity;
use handfast_directory::Owner;
use handfast_forwarder::Reference;
use handfast_mutants::{Mutant, is};
use handfast_protocol::directory::MachineName;
use handfast_protocol::{Caller, CoordinatorId, DeliveryPlace, RequestId};
use handfast_queue::SignatureCheck;
use handfast_queue::leader::{Incoming, Obstacle, RequestRefused, Taken};
use handfast_store::StoreError;
use uuid::Uuid;

use super::Leader;
use super::continuation::Continuation;
use super::hops::{Followup, Receipt};
use super::machines::Envelopes;
use super::remotes::shortened;
use crate::attachment::{Approach, Attached};
use crate::command::Command;
use crate::envelopes::{Attach, Contents, Header, Opened, Purpose, Trace, Verdict};
use crate::event::Action;
use crate::remotes::{AWAITS_DEFINITIONS, RemoteResponse};
use crate::request::Response;
use crate::step_context::StepContext;

/// An envelope that has reached this machine. The hop before keeps it until its consequences are durable.
#[derive(Debug, Clone)]
pub(super) struct Arrival {
    pub receipt: Receipt,
    pub header: Header,
    pub bytes: usize,
}

impl Envelopes {
    /// Takes the queues' response to a request, if it is that of an envelope.
    #[cold]
    pub fn delivery_ended(&mut self, request: RequestId, result: Result<&Taken, &RequestRefused>) {
        let Some((arrival, reference, leadership)) = self.taking.remove(&request) else { return };
        let verdict = match result {
            Ok(Taken { arrived, waits }) => arrived.gap.map(Verdict::Gap).unwrap_or_else(|| Verdict::Taken {
                through: arrived.through.map(|sequence| DeliveryPlace { leadership, sequence }),
                refused: arrived.refused.clone(),
                waits: waits.clone(),
            }),
            Err(refused) => {
                Verdict::Taken { through: None, refused: Vec::new(), waits: Some(shortened(refused.to_string())) }
            }
        };
        self.taken.push((arrival, reference, verdict));
    }
}

impl Leader {
    pub(super) fn take_envelope(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        (ticket, opened): (u64, Option<Box<Opened>>),
        awaits_definitions: bool,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let mut is_for_queues = false;
        if let Some(arrival) = self.envelopes.opening.remove(&ticket) {
            match opened.and_then(|opened| authentic(context, &arrival.header, *opened)) {
                Some(envelope) => {
                    is_for_queues = self.take_authentic(context, caller, arrival, envelope, awaits_definitions, out)?
                }
                None => arrival.receipt.respond(None, out),
            }
        }
        if !is_for_queues {
            out.push(Action::Response {
                request: caller.request,
                response: Ok(Response::Remote(RemoteResponse::Done)),
            });
        }
        Ok(())
    }

    /// Returns whether the request has gone on to the queues, which then respond to it.
    fn take_authentic(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        arrival: Arrival,
        (manager, purpose, delivery): (Uuid, Purpose, Option<Box<Incoming>>),
        awaits_definitions: bool,
        out: &mut Vec<Action>,
    ) -> Result<bool, StoreError> {
        let (source, hops) = (&arrival.header.source.clone(), arrival.header.hops);
        self.report(context, &arrival.header, None, out)?;
        match purpose {
            Purpose::Delivery { attach, reference, keys_in } => {
                if let Some(incoming) = delivery.filter(|incoming| incoming.source == manager) {
                    let attached = self.attach_machine(context, manager, attach, out);
                    let verdict =
                        unwelcome(context, attached, &incoming).or_else(|| self.still_starting(awaits_definitions));
                    let Some(verdict) = verdict.or_else(|| premature(context, source, keys_in, &incoming)) else {
                        return self.take_delivery(context, caller, (arrival, reference), *incoming, out);
                    };
                    return self.answer(context, &arrival, reference, verdict, out).map(|()| false);
                }
            }
            Purpose::Question { attach, reference } => {
                match self.attach_machine(context, manager, attach, out) {
                    Attached::Recorded => self.after_commands(Followup::AnswerQuestion(Box::new(arrival), reference)),
                    attached => self.answer(context, &arrival, reference, Verdict::NotAttached(attached), out)?,
                }
                return Ok(false);
            }
            Purpose::Answer { reference, verdict } => {
                self.answer_received(context, (source, manager), reference, verdict, out)?
            }
            Purpose::Test { number, attach, user, queue } => {
                let attached = context.state.attachments.check(identity(manager, attach), Approach::First);
                let sender = (source, manager, user.as_ref().map_or("", |user| user.as_str()));
                let obstacle = queue.and_then(|queue| match awaits_definitions {
                    true => Some(Obstacle::Temporary(AWAITS_DEFINITIONS.to_owned())),
                    false => self.probe_for_machine(context, caller, sender, queue),
                });
                self.post(
                    context,
                    source,
                    Purpose::Tested { number, hops, attached, obstacle },
                    Trace::default(),
                    out,
                )?;
            }
            Purpose::Tested { number, hops, attached, obstacle } => {
                self.test_answered(context, (source, number), (hops, attached, obstacle));
            }
            Purpose::Report { destination, hops, next, trace } => {
                self.report_received(context, (source, &destination), (hops, next.as_ref()), &trace, out);
            }
            Purpose::Dropped { destination } => {
                let event =
                    format!("{source} has dropped an envelope after 15 hops; see: handfast route {destination}");
                self.forwarder.note(context.now, &destination, event);
            }
        }
        self.after_commands(Followup::Accept(arrival.receipt));
        Ok(false)
    }

    /// Returns the answer to a delivery whose permissions cannot be judged yet, because they depend on where the server
    /// listens, or on its definitions. A refusal would be final.
    fn still_starting(&self, awaits_definitions: bool) -> Option<Verdict> {
        let starting = self.directory.host().is_none().then_some("the server is starting");
        let waits = starting.or(awaits_definitions.then_some(AWAITS_DEFINITIONS))?.to_owned();
        Some(Verdict::Taken { through: None, refused: Vec::new(), waits: Some(waits) })
    }

    /// Judges the attach in an envelope, and records a new one ahead of the envelope's commands.
    fn attach_machine(
        &mut self,
        context: StepContext<'_>,
        manager: Uuid,
        attach: Attach,
        out: &mut Vec<Action>,
    ) -> Attached {
        let (attachments, coordinator_identity) = (&context.state.attachments, identity(manager, attach));
        let approach = match attachments.check(coordinator_identity, Approach::First) {
            Attached::Recorded if attachments.knows(coordinator_identity) => return Attached::Recorded,
            Attached::Recorded => Approach::First,
            Attached::Ahead(last) if attach.replaces == Some(last) => Approach::Adopt,
            Attached::Ahead(_) if is(Mutant::TakesOldEnvelopes) => return Attached::Recorded,
            attached => return attached,
        };
        self.propose(context, Command::Attach { coordinator_identity, approach }, Continuation::AttachMachine, out);
        Attached::Recorded
    }

    fn take_delivery(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        (arrival, reference): (Arrival, Reference),
        mut incoming: Incoming,
        out: &mut Vec<Action>,
    ) -> Result<bool, StoreError> {
        let Header { source, passed, age, .. } = &arrival.header;
        let machine = passed.last().filter(|_| is(Mutant::JudgesLastHop)).unwrap_or(source).clone();
        add_age(&mut incoming, *age);
        self.envelopes.taking.insert(caller.request, (arrival, reference, incoming.leadership));
        let (step, mut actions) = ((&context.state.queue, context.store, context.now), Vec::new());
        let staged = self.manager.stage_large_bodies(step, &caller, &mut incoming, &mut actions);
        self.carry_manager(context, actions, out)?;
        match &staged {
            Ok(()) => self.take_from_machine(context, caller, &machine, incoming, out)?,
            Err(refused) => self.envelopes.delivery_ended(caller.request, Err(refused)),
        }
        Ok(staged.is_ok())
    }

    /// Answers the deliveries that the queues are done with.
    pub(super) fn answer_taken(&mut self, context: StepContext<'_>, out: &mut Vec<Action>) -> Result<(), StoreError> {
        let mut taken = std::mem::take(&mut self.envelopes.taken).into_iter();
        taken.try_for_each(|(arrival, reference, verdict)| self.answer(context, &arrival, reference, verdict, out))
    }

    pub(super) fn answer(
        &mut self,
        context: StepContext<'_>,
        arrival: &Arrival,
        reference: Reference,
        verdict: Verdict,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        self.post(context, &arrival.header.source, Purpose::Answer { reference, verdict }, Trace::default(), out)?;
        self.after_commands(Followup::Accept(arrival.receipt));
        Ok(())
    }
}

/// Returns the source's id and what it has sent, if a machine of the directory has signed the envelope for this server,
/// and the header names that machine (P91).
fn authentic(
    context: StepContext<'_>,
    header: &Header,
    opened: Opened,
) -> Option<(Uuid, Purpose, Option<Box<Incoming>>)> {
    let Contents { source, destination, purpose } = Contents::decode(&opened.contents).ok()?;
    let directory = context.state.directory.get().filter(|it| !it.is_removed() && *it.here() != source)?;
    let machine = directory.machine(&source).filter(|_| source == header.source)?;
    let is_trusted = is(Mutant::TrustsUnsignedAnswers) && matches!(purpose, Purpose::Answer { .. });
    let is_signed = machine.signing_key == opened.signer || is_trusted;
    (is_signed && context.state.manager_id() == Some(destination)).then_some((
        machine.manager,
        purpose,
        opened.delivery,
    ))
}

fn identity(manager: Uuid, Attach { incarnation, epoch, .. }: Attach) -> Identity {
    Identity { coordinator: CoordinatorId(manager), incarnation, epoch }
}

/// Returns the answer to a delivery that may be an old one, which the stream would not recognize (P92, P95).
fn unwelcome(context: StepContext<'_>, attached: Attached, incoming: &Incoming) -> Option<Verdict> {
    if attached != Attached::Recorded {
        return Some(Verdict::NotAttached(attached));
    }
    let Incoming { source, queue, priority_level, follows, .. } = incoming;
    let end = context.state.queue.end_of_forgetful_stream(*source, queue, *priority_level);
    end.filter(|_| follows.is_none() && !is(Mutant::TakesOldEnvelopes)).map(Verdict::BeginBehind)
}

/// Returns the answer to a delivery that has overtaken the document with a signer's key, which may also have been stored
/// while the envelope was opened. A refusal would be final.
fn premature(context: StepContext<'_>, source: &MachineName, keys_in: u64, incoming: &Incoming) -> Option<Verdict> {
    let directory = context.state.directory.get().filter(|_| keys_in > 0)?;
    let document = directory.document(&Owner::Machine(source.clone()));
    let listing = document.filter(|it| it.header().number >= keys_in).and_then(|it| it.listing());
    let messages = incoming.bundles.iter().flat_map(|bundle| &bundle.messages);
    let unverified = messages.filter(|message| message.signature == SignatureCheck::Unverified);
    let mut headers = unverified.filter_map(|message| message.properties.signature()?.ok());
    let header = headers.find(|header| listing.is_none_or(|listing| listing.user_key(header.key).is_some()))?;
    let waits = format!("the document of {source} with the signing key {} has not arrived there yet", header.key);
    Some(Verdict::Taken { through: None, refused: Vec::new(), waits: Some(waits) })
}

/// Adds the time that the messages have spent at routers (P44). A scheduled message's age begins when it is due.
fn add_age(incoming: &mut Incoming, transit: Duration) {
    for message in incoming.bundles.iter_mut().flat_map(|bundle| &mut bundle.messages) {
        // A returning dead letter has its time to reach the queue only for its next attempt.
        if message.path.letter.is_none() {
            message.since_commit = message.since_commit.saturating_add(transit);
        }
        (message.age, message.deliver_in) = match message.deliver_in {
            Some(delay) if delay <= transit => (transit.saturating_sub(delay), None),
            delay => (message.age.saturating_add(transit), delay.map(|delay| delay.saturating_sub(transit))),
        };
    }
}
