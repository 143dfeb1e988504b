//! Store-and-forward in the leader. For outgoing messages, this module connects the forwarder to the queues and to the
//! runtime's links. For incoming messages, it attaches the source queue manager and authorizes its deliveries.

use std::time::Duration;

use handfast_coordinator as coordinator;
use handfast_forwarder::{DeliveryResponse, NextDelivery, SentDelivery};
use handfast_mutants::{Mutant, is};
use handfast_protocol::limits::ERROR_TEXT_BYTES_MAX;
use handfast_protocol::{
    Caller, DeadLetterReason, DeliveryPlace, QueueName, RemoteName, Rights, SENDER_HEADER, UserId, UserName,
};
use handfast_queue as queue;
use handfast_queue::QueueId;
use handfast_queue::leader::{self, Incoming, RequestRefused};
use handfast_queue::limits::CLEARED_AHEAD;
use handfast_queue::remote::{Clear, Departure, Refusal as DeliveryRefusal, RemoteChange, RemoteCommand};
use handfast_store::StoreError;
use uuid::Uuid;

use super::Leader;
use super::authorization::authorize_queue;
use super::continuation::{Continuation, RemoteContinuation};
use crate::attachment::{Approach, Attached};
use crate::command::Command;
use crate::event::Action;
use crate::remotes::{
    LinkAction, LinkEvent, Outbound, OutboundBundle, OutboundMessage, Probed, RemoteRequest, RemoteResponse, StopCause,
};
use crate::request::{Refusal, Response};
use crate::step_context::StepContext;

impl Leader {
    pub(super) fn handle_remote(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        req: RemoteRequest,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let request = caller.request;
        let change = match req {
            RemoteRequest::Attach { coordinator_identity, approach } => {
                self.attach_source(context, caller, coordinator_identity, approach, out);
                return Ok(());
            }
            RemoteRequest::TakeIn(incoming) => return self.take_in(context, caller, *incoming, out),
            RemoteRequest::Probe { coordinator_identity, approach, queue } => {
                let probed = Box::new(self.probe(context, caller, coordinator_identity, approach, queue));
                out.push(Action::Response { request, response: Ok(Response::Remote(RemoteResponse::Probed(probed))) });
                return Ok(());
            }
            RemoteRequest::CheckDestination { name, manager } => {
                let checked = RemoteResponse::Destination(self.check_destination(context, &name, manager));
                out.push(Action::Response { request, response: Ok(Response::Remote(checked)) });
                return Ok(());
            }
            RemoteRequest::List => {
                let views = context.state.queue.remotes().map(|(name, _)| self.view_remote(context, name));
                let response = Ok(Response::Remote(RemoteResponse::Remotes(views.collect::<Result<_, _>>()?)));
                out.push(Action::Response { request, response });
                return Ok(());
            }
            RemoteRequest::Retry { name } => {
                let known = context.state.queue.remote(&name).ok_or(queue::Refused::NoRemote { name: name.clone() });
                let response = known.map(|remote| self.keep_remote(context, &name, remote.paused, out));
                let response = response.map(|()| Response::Remote(RemoteResponse::Done));
                out.push(Action::Response {
                    request,
                    response: response.map_err(|refused| Refusal::Queue(refused.into())),
                });
                return self.drive(context, out);
            }
            RemoteRequest::TakeBack { name } => {
                for id in outgoing_of(context, &name) {
                    let command = RemoteCommand::Clear { queue: id, clear: Clear::TakeBack };
                    self.command(context, command, RemoteContinuation::Marked { queue: id }, out);
                }
                (name.clone(), RemoteCommand::Change { name, change: RemoteChange::Pause(true) })
            }
            RemoteRequest::Add { name, address } => (name.clone(), RemoteCommand::Add { name, address }),
            RemoteRequest::Remove { name } => {
                self.remote_removal = self.entries.open_number();
                (name.clone(), RemoteCommand::Remove { name })
            }
            RemoteRequest::Pause { name, paused } => {
                (name.clone(), RemoteCommand::Change { name, change: RemoteChange::Pause(paused) })
            }
            RemoteRequest::Adopt { name } => {
                (name.clone(), RemoteCommand::Change { name, change: RemoteChange::Adopt })
            }
        };
        let (name, command) = change;
        self.command(context, command, RemoteContinuation::Changed { name, request: Some(request) }, out);
        Ok(())
    }

    fn command(
        &mut self,
        context: StepContext<'_>,
        command: RemoteCommand,
        followed: RemoteContinuation,
        out: &mut Vec<Action>,
    ) {
        let command = Command::Queue(queue::Command::Remote(command));
        self.propose(context, command, Continuation::Remote(followed), out);
    }

    /// Handles the result of a command about remotes.
    pub(super) fn remote_applied(
        &mut self,
        context: StepContext<'_>,
        followed: RemoteContinuation,
        result: Result<queue::Done, queue::Refused>,
        out: &mut Vec<Action>,
    ) {
        match followed {
            RemoteContinuation::Met => {}
            RemoteContinuation::Marked { queue } => {
                let has_dead = matches!(&result, Ok(queue::Done::Removed(dead)) if !dead.is_empty());
                self.manager.marks_moved(&context.state.queue, queue, has_dead);
            }
            RemoteContinuation::Opened { remote, link, queue } => {
                let starts = starts(context, queue);
                if result.is_ok() && self.forwarder.opened(&remote, link, queue.0, starts) {
                    self.manager.marks_moved(&context.state.queue, queue, false);
                }
            }
            RemoteContinuation::Changed { name, request } => {
                match context.state.queue.remote(&name) {
                    Some(remote) if result.is_ok() => self.keep_remote(context, &name, remote.paused, out),
                    Some(_) => {}
                    None => {
                        let link = self.forwarder.forget(&name).filter(|link| *link > 0);
                        out.extend(link.map(|link| leave(&name, link)));
                    }
                }
                let response = result.map(|_| Response::Remote(RemoteResponse::Done));
                let response = response.map_err(|refused| Refusal::Queue(refused.into()));
                out.extend(request.map(|request| Action::Response { request, response }));
            }
        }
    }

    /// Resets the link to a remote. Unless the remote is paused, a new connection follows.
    pub(super) fn keep_remote(
        &mut self,
        context: StepContext<'_>,
        name: &RemoteName,
        paused: bool,
        out: &mut Vec<Action>,
    ) {
        if let Some((link, closed)) = self.forwarder.keep(context.now, name, paused) {
            out.extend((link > 0).then(|| leave(name, link)));
            self.close_queues(context, closed, out);
        }
    }

    /// Returns the messages that were not sent to this server's control (P34).
    fn close_queues(&mut self, context: StepContext<'_>, closed: Vec<(u32, [u64; 8])>, out: &mut Vec<Action>) {
        for (id, left) in closed {
            let command = RemoteCommand::Clear { queue: QueueId(id), clear: Clear::Close(left) };
            self.command(context, command, RemoteContinuation::Marked { queue: QueueId(id) }, out);
        }
    }

    fn open_queue(&mut self, context: StepContext<'_>, id: QueueId, out: &mut Vec<Action>) {
        let queues = &context.state.queue;
        let (Some(outgoing), Some(record)) = (queues.outgoing(id), queues.queue(id)) else { return };
        let limit = record.head.map(|head| head.saturating_add(CLEARED_AHEAD));
        let remote = outgoing.remote.clone();
        let Some(link) = self.forwarder.links().find(|(name, _)| **name == remote).map(|(_, link)| link) else {
            return;
        };
        if is(Mutant::LeavesUncleared) {
            self.forwarder.opened(&remote, link, id.0, starts(context, id));
            self.manager.marks_moved(&context.state.queue, id, false);
            return;
        }
        let command = RemoteCommand::Clear { queue: id, clear: Clear::Open(limit) };
        self.command(context, command, RemoteContinuation::Opened { remote, link, queue: id }, out);
    }

    /// Sends the messages that are ready, and connects to remotes whose retry is due.
    pub(super) fn drive(&mut self, context: StepContext<'_>, out: &mut Vec<Action>) -> Result<(), StoreError> {
        if self.forwarder.is_empty() {
            return Ok(());
        }
        for id in self.manager.take_departures() {
            self.schedule_queue(context, id, out);
        }
        for (remote, link) in self.forwarder.due(context.now) {
            let Some(address) = context.state.queue.remote(&remote).map(|remote| remote.address.clone()) else {
                continue;
            };
            out.push(Action::Remote { remote, link, order: LinkAction::Connect { address } });
        }
        for id in self.forwarder.waited(context.now) {
            self.open_queue(context, QueueId(id), out);
        }
        while let Some(delivery) = self.forwarder.next_delivery() {
            self.deliver(context, delivery, out)?;
        }
        Ok(())
    }

    fn schedule_queue(&mut self, context: StepContext<'_>, id: QueueId, out: &mut Vec<Action>) {
        let queues = &context.state.queue;
        let (Some(outgoing), Some(record)) = (queues.outgoing(id), queues.queue(id)) else { return };
        if record.messages == 0 || record.settings.closed.to_receives() {
            return;
        }
        let rank = i32::from(record.settings.base_priority);
        if self.forwarder.queue_changed(&outgoing.remote, id.0, rank, record.next_sequence) {
            self.open_queue(context, id, out);
        }
    }

    /// Reads the next messages of a stream and sends them.
    fn deliver(
        &mut self,
        context: StepContext<'_>,
        delivery: NextDelivery,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let (id, priority_level) = (QueueId(delivery.stream.queue), delivery.stream.priority_level);
        let queues = &context.state.queue;
        let (Some(outgoing), Some(record)) = (queues.outgoing(id), queues.queue(id)) else { return Ok(()) };
        if record.settings.closed.to_receives() {
            return Ok(());
        }
        let limits = (delivery.messages_max, delivery.bytes_max);
        let departing = queues.departing(context.store, id, priority_level, delivery.from, limits)?;
        if let Some(uncleared) = departing.uncleared
            && self.forwarder.is_answered(&delivery.remote, delivery.stream)
        {
            // The preceding messages were removed locally, so no confirmation will clear this message for sending.
            let mut limit = [0; 8];
            limit[usize::from(priority_level)] = uncleared.saturating_add(CLEARED_AHEAD);
            let command = RemoteCommand::Clear { queue: id, clear: Clear::Open(limit) };
            self.command(context, command, RemoteContinuation::Marked { queue: id }, out);
        }
        let Some((last, leadership)) = departing
            .messages
            .last()
            .and_then(|(sequence, message)| Some((*sequence, message.departure()?.leadership)))
        else {
            return Ok(());
        };
        let bytes = departing.messages.iter().map(|(_, message)| message.size()).sum();
        let sent = SentDelivery { leadership, last, messages: departing.messages.len(), bytes };
        let outbound = Outbound {
            source: context.state.manager_id().unwrap_or_default(),
            queue: outgoing.name.clone(),
            priority_level,
            leadership,
            follows: delivery.follows,
            written: outgoing.reached[usize::from(priority_level)],
            bundles: bundles(context, departing.messages),
        };
        self.forwarder.sent(&delivery, sent);
        let order = LinkAction::Deliver(Box::new(outbound));
        out.push(Action::Remote { remote: delivery.remote, link: delivery.link, order });
        Ok(())
    }

    /// Handles a response from a remote, or the loss of its connection.
    pub fn link_event(
        &mut self,
        context: StepContext<'_>,
        (remote, link): (RemoteName, u64),
        word: LinkEvent,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        if !self.forwarder.is_current_link(&remote, link) {
            return Ok(());
        }
        match word {
            LinkEvent::Met { manager } => match self.check_destination(context, &remote, manager) {
                Ok((coordinator_identity, approach)) => {
                    self.meeting.insert(link, manager);
                    out.push(Action::Remote {
                        remote,
                        link,
                        order: LinkAction::Attach { coordinator_identity, approach },
                    });
                }
                Err(cause) => self.stop_remote(context, &remote, link, cause.to_string(), out),
            },
            LinkEvent::Attached(attached) => self.attached_at(context, &remote, link, attached, out),
            LinkEvent::Answered { through, refused, gap, waits } => {
                let response = DeliveryResponse { through, gap: gap.is_some(), waits: waits.is_some() };
                if let Some(reason) = waits {
                    self.forwarder.note_backpressure(&remote, shortened(reason));
                }
                let heard = self.forwarder.answered(context.now, &remote, response);
                if let Some((stream, through)) = heard.settled {
                    let queue = QueueId(stream.queue);
                    let command =
                        RemoteCommand::Confirm { queue, priority_level: stream.priority_level, through, refused };
                    // No client waits for this command, and an fsync of its own would delay the next send.
                    self.lingers = true;
                    self.command(context, command, RemoteContinuation::Marked { queue }, out);
                    self.lingers = false;
                }
                self.close_queues(context, heard.closed.into_iter().collect(), out);
                if let Some(stream) = heard.lost {
                    let confirmed = context.state.queue.outgoing(QueueId(stream.queue));
                    let confirmed = confirmed.and_then(|queue| queue.reached[usize::from(stream.priority_level)]);
                    let problem = loss(&remote, confirmed, gap.and_then(|gap| gap.reached));
                    self.stop_remote(context, &remote, link, problem, out);
                }
            }
            LinkEvent::Lost { problem } => {
                self.meeting.remove(&link);
                let closed = self.forwarder.lost(context.now, &remote, problem);
                self.close_queues(context, closed, out);
            }
        }
        self.drive(context, out)
    }

    fn check_destination(
        &self,
        context: StepContext<'_>,
        remote: &RemoteName,
        manager: Uuid,
    ) -> Result<(coordinator::Identity, Approach), StopCause> {
        let queues = &context.state.queue;
        if Some(manager) == context.state.manager_id() {
            let remedy = "send to its queues by their names".to_owned();
            return Err(StopCause { what: format!("{remote} is this server itself"), remedy });
        }
        if let Some((other, _)) =
            queues.remotes().find(|(name, other)| *name != remote && other.manager == Some(manager))
        {
            let remedy = format!("send to QUEUE@{other}, or correct the address: handfast remote add {remote} URL");
            return Err(StopCause { what: format!("the queue manager there is known as {other}"), remedy });
        }
        let known = queues.remote(remote).cloned().unwrap_or_default();
        let approach = match known.manager {
            _ if known.adopt => Approach::Adopt,
            None => Approach::First,
            Some(known) if known == manager => Approach::Again,
            Some(_) => {
                return Err(StopCause {
                    what: "the address now belongs to a different queue manager".to_owned(),
                    remedy: format!("to deliver to it: handfast remote adopt {remote}"),
                });
            }
        };
        let identity = context.state.identity.expect("it leads, so it has an identity");
        Ok((identity.coordinator(), approach))
    }

    fn attached_at(
        &mut self,
        context: StepContext<'_>,
        remote: &RemoteName,
        link: u64,
        attached: Attached,
        out: &mut Vec<Action>,
    ) {
        if let Some(cause) = StopCause::of_attach(remote, attached) {
            return self.stop_remote(context, remote, link, cause.to_string(), out);
        }
        self.forwarder.attached(context.now, remote);
        let known = context.state.queue.remote(remote);
        if let Some(manager) = self.meeting.remove(&link)
            && known.is_some_and(|known| known.adopt || known.manager != Some(manager))
        {
            let command = RemoteCommand::Change { name: remote.clone(), change: RemoteChange::Met(manager) };
            self.command(context, command, RemoteContinuation::Met, out);
        }
        for id in outgoing_of(context, remote) {
            self.schedule_queue(context, id, out);
        }
    }

    fn stop_remote(
        &mut self,
        context: StepContext<'_>,
        remote: &RemoteName,
        link: u64,
        problem: String,
        out: &mut Vec<Action>,
    ) {
        let closed = self.forwarder.stop(context.now, remote, problem);
        out.push(leave(remote, link));
        self.close_queues(context, closed, out);
    }

    /// Makes this connection the only one from which the source queue manager's deliveries are accepted. The attach
    /// goes through the log, so its response follows all deliveries from older connections (P40).
    fn attach_source(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        coordinator_identity: coordinator::Identity,
        approach: Approach,
        out: &mut Vec<Action>,
    ) {
        let request = caller.request;
        if Some(coordinator_identity.coordinator.0) == context.state.manager_id() {
            out.push(Action::Response { request, response: Err(Refusal::OwnCoordinator) });
            return;
        }
        match context.state.attachments.check(coordinator_identity, approach) {
            Attached::Recorded => {
                self.sources.insert(coordinator_identity.coordinator.0, caller.connection);
                self.propose(
                    context,
                    Command::Attach { coordinator_identity, approach },
                    Continuation::Attach { request },
                    out,
                );
            }
            checked => out.push(Action::Response { request, response: Ok(Response::Attached(checked)) }),
        }
    }

    fn take_in(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        mut incoming: Incoming,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let is_attached = self.sources.get(&incoming.source) == Some(&caller.connection);
        if !is_attached {
            out.push(Action::Response { request: caller.request, response: Err(Refusal::NotAttached) });
            return Ok(());
        }
        let denied = authorize_delivery(context, caller.user, &incoming.queue);
        let name = sender_name(context, caller.user);
        for message in incoming.bundles.iter_mut().flat_map(|bundle| &mut bundle.messages) {
            let headers = &mut message.properties.extension;
            headers.retain(|(header, _)| header != SENDER_HEADER);
            headers
                .extend(name.iter().map(|name| (SENDER_HEADER.to_owned(), name.as_str().as_bytes().to_vec().into())));
        }
        let req = leader::Request::TakeIn { incoming: Box::new(incoming), denied };
        self.submit_to_queues(context, caller, req, out)
    }

    /// Makes the checks of an attach and of a delivery. The source's own connection stays attached.
    fn probe(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        source: coordinator::Identity,
        approach: Approach,
        queue: Option<QueueName>,
    ) -> Probed {
        let attached = context.state.attachments.check(source, approach);
        let obstacle = queue.filter(|_| attached == Attached::Recorded).and_then(|queue| {
            let denied = authorize_delivery(context, caller.user, &queue);
            let step = (&context.state.queue, context.store, context.now);
            self.manager.probe_delivery(step, caller.connection, (source.coordinator.0, queue), denied.as_ref())
        });
        Probed { attached, user: sender_name(context, caller.user), obstacle }
    }
}

/// `None` for the local administrator.
fn sender_name(context: StepContext<'_>, user: UserId) -> Option<UserName> {
    (user != UserId::ADMINISTRATOR).then(|| context.state.access.name_of(user))
}

/// Returns a refusal if the user may not send to the queue. A missing queue and a queue on which the user has no
/// permission get the same text (S7), so the text names both causes.
fn authorize_delivery(context: StepContext<'_>, user: UserId, queue: &QueueName) -> Option<DeliveryRefusal> {
    if user == UserId::ADMINISTRATOR || context.state.access.is_administrator(user) {
        return None;
    }
    let exists = context.state.queue.queue_named(&queue.whole()).is_some();
    let (reason, text) = match exists.then(|| authorize_queue(context, user, queue, Rights::WRITE_MESSAGE, "send to")) {
        Some(Ok(())) => return None,
        None | Some(Err(Refusal::Queue(RequestRefused::QueueNotFound { .. }))) => {
            let user = context.state.access.name_of(user);
            let text = format!(
                "queue {queue} does not exist at the remote, or user {user} lacks the permission WriteMessage on it; create it \
                 there if need be, and run there: handfast queue grant {queue} {user} WriteMessage"
            );
            (DeadLetterReason::BadDestinationQueue, text)
        }
        Some(Err(refusal)) => (DeadLetterReason::AccessDenied, refusal.to_string()),
    };
    Some(DeliveryRefusal { reason, text: shortened(text) })
}

fn shortened(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(ERROR_TEXT_BYTES_MAX));
    text
}

fn leave(remote: &RemoteName, link: u64) -> Action {
    Action::Remote { remote: remote.clone(), link, order: LinkAction::Leave }
}

pub(super) fn outgoing_of(context: StepContext<'_>, remote: &RemoteName) -> Vec<QueueId> {
    let queues = context.state.queue.outgoing_queues();
    queues.filter(|(_, queue)| queue.remote == *remote).map(|(id, _)| id).collect()
}

/// Returns the starting point of each priority level: after the last confirmed message.
fn starts(context: StepContext<'_>, id: QueueId) -> [(u64, Option<DeliveryPlace>); 8] {
    let (outgoing, record) = (context.state.queue.outgoing(id), context.state.queue.queue(id));
    std::array::from_fn(|priority_level| {
        let reached = outgoing.and_then(|outgoing| outgoing.reached[priority_level]);
        let head = record.map_or(0, |record| record.head[priority_level]);
        (reached.map_or(0, |place| place.sequence + 1).max(head), reached)
    })
}

/// Groups the messages that were sent in the same transaction.
fn bundles(context: StepContext<'_>, messages: Vec<(u64, queue::StoredMessage)>) -> Vec<OutboundBundle> {
    let mut bundles: Vec<OutboundBundle> = Vec::new();
    let mut current: Option<Departure> = None;
    for (sequence, message) in messages {
        let departure = message.departure();
        let deliver_at = message.deliver_at();
        // The time to live starts when the message becomes receivable (Q12).
        let begins = deliver_at.filter(|at| *at <= context.now).map_or(message.sent_at, |at| at.max(message.sent_at));
        let age = context.now.since(begins);
        let deliver_in = deliver_at.map(|at| at.since(context.now)).filter(|span| !span.is_zero());
        let since_commit = message.reach_deadline().map_or(Duration::ZERO, |_| context.now.since(message.arrived_at));
        let queue::StoredMessage { id, properties, body, more, .. } = message;
        let queue::More { order_key, mut options, class, .. } = more.map(|more| *more).unwrap_or_default();
        (options.journal, options.await_reached) = (false, false);
        let options = options.boxed();
        let outbound =
            OutboundMessage { id, properties, body, age, deliver_in, order_key, options, class, since_commit };
        match bundles.last_mut().filter(|_| departure == current) {
            Some(bundle) => {
                bundle.last = sequence;
                bundle.messages.push(outbound);
            }
            None => {
                let first = departure.map_or(sequence, |departure| departure.bundle);
                bundles.push(OutboundBundle { first, last: sequence, messages: vec![outbound] });
            }
        }
        current = departure;
    }
    bundles
}

/// Describes the loss of messages that the remote had confirmed (P42).
fn loss(remote: &RemoteName, confirmed: Option<DeliveryPlace>, reached: Option<u64>) -> String {
    let count = confirmed.zip(reached).map(|(confirmed, reached)| confirmed.sequence.saturating_sub(reached));
    let messages = count.map_or("messages".to_owned(), |count| format!("up to {count} messages"));
    format!(
        "{remote} has lost {messages} that it had confirmed; to resume without them: handfast remote adopt {remote}"
    )
}
