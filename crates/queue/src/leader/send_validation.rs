//! Validates the messages of a send, and finds their queues.

use std::collections::BTreeSet;

use handfast_mutants::{Mutant, is};
use handfast_protocol::limits::DELAY_MAX;
use handfast_protocol::{ConnectionId, DeliveryOptions, QueueName, UserId, check_order_key};

use super::branch::BranchId;
use super::context::StepContext;
use super::queues::{named, not_found};
use super::replies::SendKind;
use super::senders::validate_waiting;
use super::sends::{NO_QUEUE, Origin, Target};
use super::{Deliver, Manager, NewBody, NewMessage, RequestRefused, Space};
use crate::limits::ROUTED_BODIES_BYTES_MAX;
use crate::tombstone::NOTICES_QUEUE;
use crate::{Load, Loads, QueueId, QueueRecord, Refused, Unprotected};

impl Manager {
    /// Like [`Manager::validate`], but creates the outgoing queue for the first message to a remote queue.
    pub(super) fn validate_opening_outgoing(
        &mut self,
        cx: &mut StepContext<'_>,
        origin: Origin,
        messages: &[NewMessage],
    ) -> Result<(Vec<Target>, Loads), RequestRefused> {
        // A responder gains no right to the outgoing queue, and nobody needs one to reach temporary queues, or to notices.
        let creator = |name: &QueueName| {
            let is_shared =
                name.at_remote().is_some_and(|(queue, _)| queue.is_all_temporary() || queue.folded() == NOTICES_QUEUE);
            if is_shared || origin.kind != SendKind::Plain { UserId::ADMINISTRATOR } else { origin.user }
        };
        loop {
            match self.validate(cx, origin, messages) {
                Err(RequestRefused::QueueNotFound { name }) if self.open_outgoing(cx, creator(&name), &name) => {}
                validated => return validated,
            }
        }
    }

    /// Returns the branch's load on remotes including these messages, or `None` if it is zero.
    pub(super) fn validate_outgoing_load(
        &self,
        id: BranchId,
        targets: &[Target],
        sizes: &[usize],
    ) -> Result<Option<Loads>, RequestRefused> {
        let before = &self.branches.get(id).expect("it was found active above").outgoing_load;
        if before.is_empty() && !targets.iter().any(|target| target.queue.is_outgoing()) {
            return Ok(None);
        }
        let queues: Vec<_> = targets.iter().map(|target| target.queue).zip(sizes.iter().copied()).collect();
        Manager::add_outgoing_load(before, &queues).map(Some)
    }

    /// Runs every check that can refuse the messages, before anything changes. Returns their queues and the capacity
    /// that they need.
    pub(super) fn validate(
        &self,
        cx: &StepContext<'_>,
        origin: Origin,
        messages: &[NewMessage],
    ) -> Result<(Vec<Target>, Loads), RequestRefused> {
        let Origin { connection, branch, is_repeated, .. } = origin;
        self.validate_space(branch)?;
        self.validate_reserved_ids(branch, messages)?;
        let (mut named_bodies, mut capacity) = (BTreeSet::new(), Loads::default());
        let mut targets = Vec::with_capacity(messages.len());
        for message in messages {
            message.properties.check()?;
            message.order_key.as_ref().map_or(Ok(()), check_order_key)?;
            let deliver_at = message.deliver.and_then(|deliver| deliver.future_time(cx.now, self.date_offset));
            if deliver_at.is_some_and(|at| at > cx.now.after(DELAY_MAX)) && !message.is_rejected() {
                return Err(RequestRefused::TooLate);
            }
            if matches!(message.deliver, Some(Deliver::At(_)))
                && !(self.time_ahead.is_zero() || is_repeated || is(Mutant::SchedulesByLogAhead))
            {
                return Err(RequestRefused::TimeAhead { seconds: self.time_ahead.as_secs() });
            }
            self.validate_body_length(self.body_bytes(connection, &message.body) as usize, message.is_rejected())?;
            match &message.body {
                NewBody::Inline(_) => {}
                NewBody::Staged(body) => {
                    let known = self.bodies.get(*body, connection).is_some();
                    if !known || !named_bodies.insert(*body) {
                        return Err(RequestRefused::BodyNotStaged { body: *body });
                    }
                }
            }
            let acknowledge_queue = match &message.options {
                Some(options) => self.validate_options(cx, message, options, is_repeated)?,
                None => None,
            };
            targets.push(Target { acknowledge_queue, ..self.validate_queue(cx, origin, message, &mut capacity)? });
        }
        if !capacity.is_empty() {
            self.validate_capacity(cx, Some(connection), branch, &capacity)?;
        }
        Ok((targets, capacity))
    }

    /// Returns the queue that receives the acknowledgments of a message. A repeated send gets its first
    /// result even if that queue is gone.
    fn validate_options(
        &self,
        cx: &StepContext<'_>,
        NewMessage { queue, properties, .. }: &NewMessage,
        options: &DeliveryOptions,
        is_repeated: bool,
    ) -> Result<Option<QueueId>, RequestRefused> {
        options.check()?;
        if let Some(reports) = &options.trace_to {
            validate_trace(cx, queue, reports).or_else(|refused| if is_repeated { Ok(()) } else { Err(refused) })?;
        }
        let Some(name) = &options.acknowledge_to else { return Ok(None) };
        // A remote can acknowledge only to its source.
        if cx.state.is_of_remote(name) && cx.state.is_of_remote(queue) || *name == QueueName::dead_letter() {
            return Err(RequestRefused::NoAcknowledgmentQueue { name: name.clone() });
        }
        // A request asks for acknowledgments by itself, and must work with a response queue that takes signed replies.
        let is_chosen = properties.response_queue.as_ref() != Some(name) && !is_repeated;
        let name = &*cx.state.storing_queue(name);
        match named(cx, name) {
            Ok(record) if record.settings.require.signed() && is_chosen => {
                Err(Unprotected::Acknowledgments { queue: name.clone() }.into())
            }
            Ok(record) => Ok(Some(record.id)),
            Err(_) if is_repeated => Ok(None),
            Err(refused) => self.opening.get(name).map(|queue| Some(*queue)).ok_or(refused),
        }
    }

    /// Finds the queue that stores a message here, and adds the message to the capacity that is needed.
    fn validate_queue(
        &self,
        cx: &StepContext<'_>,
        origin: Origin,
        message: &NewMessage,
        capacity: &mut Loads,
    ) -> Result<Target, RequestRefused> {
        if message.is_rejected() {
            return self.rejected_target(cx, origin, message, capacity);
        }
        let (addressee, shared) = cx.state.remote_temporary(&message.queue).unzip();
        let name = shared.as_ref().unwrap_or(&message.queue);
        let record = cx.state.queue_named(name);
        let target = match self.lenient_target(cx, origin, (name, record), message, capacity)? {
            Some(target) => target,
            None => self.strict_target(cx, origin, (name, record), message, capacity)?,
        };
        if !origin.is_repeated {
            validate_waiting(cx, target.queue)?;
        }
        if !target.queue.is_outgoing() {
            return Ok(target);
        }
        if self.space_for(origin.branch) == Space::Scarce {
            return Err(RequestRefused::NoSpaceForRemotes { reserve: self.sizes.reserve_bytes });
        }
        let bytes = self.body_bytes(origin.connection, &message.body);
        if bytes > ROUTED_BODIES_BYTES_MAX && cx.state.is_of_machine(name) {
            return Err(RequestRefused::TooLargeForMachine { bytes });
        }
        Ok(Target { addressee, ..target })
    }

    fn strict_target(
        &self,
        cx: &StepContext<'_>,
        origin: Origin,
        (name, record): (&QueueName, Option<&QueueRecord>),
        message: &NewMessage,
        capacity: &mut Loads,
    ) -> Result<Target, RequestRefused> {
        let Some(record) = record else {
            // The queue of a repeated send may have been deleted since. Applying checks the idempotency key before the
            // queue (Q20).
            let queue = self.opening.get(name).copied().or(origin.is_repeated.then_some(NO_QUEUE));
            return queue.map(Target::to).ok_or_else(|| not_found(cx, name));
        };
        if record.id == QueueId::DEAD_LETTER {
            return Err(Refused::DeadLetterQueue.into());
        }
        if self.has_limits(record) {
            match record.admit(&message.properties, message.signature) {
                // Applying gives a repetition its first result. If the send turns out to be none, it enters no queue.
                Err(_) if origin.is_repeated => return Ok(Target::to(NO_QUEUE)),
                admitted => admitted?,
            }
            if !origin.is_repeated {
                self.validate_against_settings(record, origin.connection, message, capacity)?;
            }
        }
        Ok(Target::of(record))
    }

    /// Validates a message against its queue's settings, except the quota, which is checked for the whole request.
    pub(super) fn validate_against_settings(
        &self,
        record: &QueueRecord,
        connection: ConnectionId,
        message: &NewMessage,
        capacity: &mut Loads,
    ) -> Result<(), RequestRefused> {
        let bytes = self.body_bytes(connection, &message.body);
        self.validate_size(record, bytes, message.properties.size() + bytes, capacity)
    }

    pub(super) fn body_bytes(&self, connection: ConnectionId, body: &NewBody) -> u64 {
        match body {
            NewBody::Inline(bytes) => bytes.len() as u64,
            NewBody::Staged(body) => self.bodies.get(*body, connection).map_or(0, |staged| staged.length as u64),
        }
    }

    /// Like [`Manager::validate_against_settings`], for a message with a body of `bytes` and a total of `size`.
    pub(super) fn validate_size(
        &self,
        record: &QueueRecord,
        bytes: u64,
        size: u64,
        capacity: &mut Loads,
    ) -> Result<(), RequestRefused> {
        let (name, settings) = (&record.name, &record.settings);
        if settings.closed.to_sends() {
            return Err(RequestRefused::QueueClosed { name: name.clone(), is_topic: record.is_topic() });
        }
        if let Some(limit) = settings.max_body.filter(|limit| bytes > *limit) {
            return Err(RequestRefused::AboveMaxBody { name: name.clone(), bytes, limit });
        }
        self.count_in(record, Load::of(size), capacity);
        Ok(())
    }
}

fn validate_trace(cx: &StepContext<'_>, queue: &QueueName, reports: &QueueName) -> Result<(), RequestRefused> {
    if !cx.state.is_of_machine(queue) {
        return Err(RequestRefused::NotTraceable { name: queue.clone() });
    }
    let is_unfit = cx.state.is_of_remote(reports) || *reports == QueueName::dead_letter();
    if is_unfit || named(cx, reports)?.settings.require.signed() {
        return Err(RequestRefused::NoReportQueue { name: reports.clone() });
    }
    Ok(())
}
