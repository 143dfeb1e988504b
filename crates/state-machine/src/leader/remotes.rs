//! Store-and-forward in the leader. For outgoing messages, this module connects the forwarder to the queues and to the
//! runtime's links. For incoming messages, it attaches the source queue manager and authorizes its deliveries.

use handfast_coordinator as coordinator;
use handfast_forwarder::{Answered, Hand, Handed};
use handfast_mutants::{Mutant, is};
use handfast_protocol::limits::ERROR_TEXT_BYTES_MAX;
use handfast_protocol::{
    Caller, DeadLetterReason, DeliveryPlace, QueueName, RemoteName, Rights, SENDER_HEADER, UserId,
};
use handfast_queue as queue;
use handfast_queue::QueueId;
use handfast_queue::limits::CLEARED_AHEAD;
use handfast_queue::manager::{self, Incoming, RequestRefused};
use handfast_queue::remote::{Clear, Departure, Refusal as DeliveryRefusal, RemoteChange, RemoteCommand};
use handfast_store::StoreError;
use uuid::Uuid;

use super::Leader;
use super::continuation::{Continuation, Followed};
use super::judging::judge_queue;
use crate::command::Command;
use crate::event::Action;
use crate::remotes::{Outbound, OutboundBundle, OutboundMessage, RemoteAnswer, RemoteOrder, RemoteRequest, RemoteWord};
use crate::request::{Answer, Refusal};
use crate::scene::Scene;
use crate::visit::{Approach, Attached};

impl Leader {
    pub(super) fn ask_remotes(
        &mut self,
        scene: Scene<'_>,
        caller: Caller,
        ask: RemoteRequest,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let request = caller.request;
        let change = match ask {
            RemoteRequest::Attach { visitor, approach } => {
                self.attach_source(scene, caller, visitor, approach, out);
                return Ok(());
            }
            RemoteRequest::TakeIn(incoming) => return self.take_in(scene, caller, *incoming, out),
            RemoteRequest::List => {
                let views = scene.state.queue.remotes().map(|(name, _)| self.view_remote(scene, name));
                let answer = Ok(Answer::Remote(RemoteAnswer::Remotes(views.collect::<Result<_, _>>()?)));
                out.push(Action::Answer { request, answer });
                return Ok(());
            }
            RemoteRequest::Retry { name } => {
                let known = scene.state.queue.remote(&name).ok_or(queue::Refused::NoRemote { name: name.clone() });
                let answer = known.map(|remote| self.keep_remote(scene, &name, remote.paused, out));
                let answer = answer.map(|()| Answer::Remote(RemoteAnswer::Done));
                out.push(Action::Answer { request, answer: answer.map_err(|refused| Refusal::Queue(refused.into())) });
                return self.drive(scene, out);
            }
            RemoteRequest::TakeBack { name } => {
                for id in outgoing_of(scene, &name) {
                    let command = RemoteCommand::Clear { queue: id, clear: Clear::TakeBack };
                    self.command(scene, command, Followed::Marked { queue: id }, out);
                }
                (name.clone(), RemoteCommand::Change { name, change: RemoteChange::Pause(true) })
            }
            RemoteRequest::Add { name, address } => (name.clone(), RemoteCommand::Add { name, address }),
            RemoteRequest::Remove { name } => (name.clone(), RemoteCommand::Remove { name }),
            RemoteRequest::Pause { name, paused } => {
                (name.clone(), RemoteCommand::Change { name, change: RemoteChange::Pause(paused) })
            }
            RemoteRequest::Adopt { name } => {
                (name.clone(), RemoteCommand::Change { name, change: RemoteChange::Adopt })
            }
        };
        let (name, command) = change;
        self.command(scene, command, Followed::Changed { name, request: Some(request) }, out);
        Ok(())
    }

    fn command(&mut self, scene: Scene<'_>, command: RemoteCommand, followed: Followed, out: &mut Vec<Action>) {
        let command = Command::Queue(queue::Command::Remote(command));
        self.propose(scene, command, Continuation::Remote(followed), out);
    }

    /// Handles the result of a command about remotes.
    pub(super) fn remote_applied(
        &mut self,
        scene: Scene<'_>,
        followed: Followed,
        result: Result<queue::Done, queue::Refused>,
        out: &mut Vec<Action>,
    ) {
        match followed {
            Followed::Met => {}
            Followed::Marked { queue } => {
                let has_dead = matches!(&result, Ok(queue::Done::Removed(dead)) if !dead.is_empty());
                self.manager.marks_moved(&scene.state.queue, queue, has_dead);
            }
            Followed::Opened { remote, link, queue } => {
                let starts = starts(scene, queue);
                if result.is_ok() && self.courier.opened(&remote, link, queue.0, starts) {
                    self.manager.marks_moved(&scene.state.queue, queue, false);
                }
            }
            Followed::Changed { name, request } => {
                match scene.state.queue.remote(&name) {
                    Some(remote) if result.is_ok() => self.keep_remote(scene, &name, remote.paused, out),
                    Some(_) => {}
                    None => {
                        let link = self.courier.forget(&name).filter(|link| *link > 0);
                        out.extend(link.map(|link| leave(&name, link)));
                    }
                }
                let answer = result.map(|_| Answer::Remote(RemoteAnswer::Done));
                let answer = answer.map_err(|refused| Refusal::Queue(refused.into()));
                out.extend(request.map(|request| Action::Answer { request, answer }));
            }
        }
    }

    /// Resets the link to a remote. Unless the remote is paused, a new connection follows.
    pub(super) fn keep_remote(&mut self, scene: Scene<'_>, name: &RemoteName, paused: bool, out: &mut Vec<Action>) {
        if let Some((link, closed)) = self.courier.keep(scene.now, name, paused) {
            out.extend((link > 0).then(|| leave(name, link)));
            self.close_queues(scene, closed, out);
        }
    }

    /// Returns the messages that were not sent to this server's control (P34).
    fn close_queues(&mut self, scene: Scene<'_>, closed: Vec<(u32, [u64; 8])>, out: &mut Vec<Action>) {
        for (id, left) in closed {
            let command = RemoteCommand::Clear { queue: QueueId(id), clear: Clear::Close(left) };
            self.command(scene, command, Followed::Marked { queue: QueueId(id) }, out);
        }
    }

    fn open_queue(&mut self, scene: Scene<'_>, id: QueueId, out: &mut Vec<Action>) {
        let queues = &scene.state.queue;
        let (Some(outgoing), Some(record)) = (queues.outgoing(id), queues.queue(id)) else { return };
        let limit = record.head.map(|head| head.saturating_add(CLEARED_AHEAD));
        let remote = outgoing.remote.clone();
        let Some(link) = self.courier.links().find(|(name, _)| **name == remote).map(|(_, link)| link) else { return };
        if is(Mutant::LeavesUncleared) {
            self.courier.opened(&remote, link, id.0, starts(scene, id));
            self.manager.marks_moved(&scene.state.queue, id, false);
            return;
        }
        let command = RemoteCommand::Clear { queue: id, clear: Clear::Open(limit) };
        self.command(scene, command, Followed::Opened { remote, link, queue: id }, out);
    }

    /// Sends the messages that are ready, and connects to remotes whose retry is due.
    pub(super) fn drive(&mut self, scene: Scene<'_>, out: &mut Vec<Action>) -> Result<(), StoreError> {
        if self.courier.is_empty() {
            return Ok(());
        }
        for id in self.manager.take_departures() {
            self.stir(scene, id, out);
        }
        for (remote, link) in self.courier.due(scene.now) {
            let Some(address) = scene.state.queue.remote(&remote).map(|remote| remote.address.clone()) else {
                continue;
            };
            out.push(Action::Remote { remote, link, order: RemoteOrder::Connect { address } });
        }
        for id in self.courier.waited(scene.now) {
            self.open_queue(scene, QueueId(id), out);
        }
        while let Some(hand) = self.courier.next_hand() {
            self.hand(scene, hand, out)?;
        }
        Ok(())
    }

    fn stir(&mut self, scene: Scene<'_>, id: QueueId, out: &mut Vec<Action>) {
        let queues = &scene.state.queue;
        let (Some(outgoing), Some(record)) = (queues.outgoing(id), queues.queue(id)) else { return };
        if record.messages == 0 || record.settings.closed.to_receives() {
            return;
        }
        let rank = i32::from(record.settings.base_priority);
        if self.courier.stirred(&outgoing.remote, id.0, rank, record.next_sequence) {
            self.open_queue(scene, id, out);
        }
    }

    /// Reads the next messages of a stream and sends them.
    fn hand(&mut self, scene: Scene<'_>, hand: Hand, out: &mut Vec<Action>) -> Result<(), StoreError> {
        let (id, band) = (QueueId(hand.stream.queue), hand.stream.band);
        let queues = &scene.state.queue;
        let (Some(outgoing), Some(record)) = (queues.outgoing(id), queues.queue(id)) else { return Ok(()) };
        if record.settings.closed.to_receives() {
            return Ok(());
        }
        let limits = (hand.messages_max, hand.bytes_max);
        let departing = queues.departing(scene.store, id, band, hand.from, limits)?;
        if let Some(uncleared) = departing.uncleared
            && self.courier.is_answered(&hand.remote, hand.stream)
        {
            // The preceding messages were removed locally, so no confirmation will clear this message for sending.
            let mut limit = [0; 8];
            limit[usize::from(band)] = uncleared.saturating_add(CLEARED_AHEAD);
            let command = RemoteCommand::Clear { queue: id, clear: Clear::Open(limit) };
            self.command(scene, command, Followed::Marked { queue: id }, out);
        }
        let Some((last, leadership)) = departing
            .messages
            .last()
            .and_then(|(sequence, message)| Some((*sequence, message.departure()?.leadership)))
        else {
            return Ok(());
        };
        let bytes = departing.messages.iter().map(|(_, message)| message.size()).sum();
        let handed = Handed { leadership, last, messages: departing.messages.len(), bytes };
        let outbound = Outbound {
            source: scene.state.manager_id().unwrap_or_default(),
            queue: outgoing.name.clone(),
            band,
            leadership,
            follows: hand.follows,
            written: outgoing.reached[usize::from(band)],
            bundles: bundles(scene, departing.messages),
        };
        self.courier.handed(&hand, handed);
        let order = RemoteOrder::Deliver(Box::new(outbound));
        out.push(Action::Remote { remote: hand.remote, link: hand.link, order });
        Ok(())
    }

    /// Handles a response from a remote, or the loss of its connection.
    pub fn heard(
        &mut self,
        scene: Scene<'_>,
        (remote, link): (RemoteName, u64),
        word: RemoteWord,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        if !self.courier.hears(&remote, link) {
            return Ok(());
        }
        match word {
            RemoteWord::Met { manager } => match self.judge_met(scene, &remote, manager) {
                Ok((visitor, approach)) => {
                    self.meeting.insert(link, manager);
                    out.push(Action::Remote { remote, link, order: RemoteOrder::Attach { visitor, approach } });
                }
                Err(problem) => self.stop_remote(scene, &remote, link, problem, out),
            },
            RemoteWord::Attached(attached) => self.attached_at(scene, &remote, link, attached, out),
            RemoteWord::Answered { through, refused, gap, waits } => {
                let answer = Answered { through, gap: gap.is_some(), waits: waits.is_some() };
                if let Some(reason) = waits {
                    self.courier.note_backpressure(&remote, shortened(reason));
                }
                let heard = self.courier.answered(scene.now, &remote, answer);
                if let Some((stream, through)) = heard.settled {
                    let queue = QueueId(stream.queue);
                    let command = RemoteCommand::Confirm { queue, band: stream.band, through, refused };
                    // No client waits for this command, and an fsync of its own would delay the next send.
                    self.is_patient = true;
                    self.command(scene, command, Followed::Marked { queue }, out);
                    self.is_patient = false;
                }
                self.close_queues(scene, heard.closed.into_iter().collect(), out);
                if let Some(stream) = heard.lost {
                    let confirmed = scene.state.queue.outgoing(QueueId(stream.queue));
                    let confirmed = confirmed.and_then(|queue| queue.reached[usize::from(stream.band)]);
                    let problem = loss(&remote, confirmed, gap.and_then(|gap| gap.reached));
                    self.stop_remote(scene, &remote, link, problem, out);
                }
            }
            RemoteWord::Lost { problem } => {
                self.meeting.remove(&link);
                let closed = self.courier.lost(scene.now, &remote, problem);
                self.close_queues(scene, closed, out);
            }
        }
        self.drive(scene, out)
    }

    fn judge_met(
        &self,
        scene: Scene<'_>,
        remote: &RemoteName,
        manager: Uuid,
    ) -> Result<(coordinator::Identity, Approach), String> {
        let queues = &scene.state.queue;
        if Some(manager) == scene.state.manager_id() {
            return Err(format!("{remote} is this server itself; send to its queues by their names"));
        }
        if let Some((other, _)) =
            queues.remotes().find(|(name, other)| *name != remote && other.manager == Some(manager))
        {
            return Err(format!("the queue manager there is known as {other}"));
        }
        let known = queues.remote(remote).cloned().unwrap_or_default();
        let approach = match known.manager {
            _ if known.adopt => Approach::Adopt,
            None => Approach::First,
            Some(known) if known == manager => Approach::Again,
            Some(_) => {
                return Err(format!(
                    "another queue manager than before answers there; to deliver to it: handfast remote adopt {remote}"
                ));
            }
        };
        let identity = scene.state.identity.expect("it leads, so it has an identity");
        Ok((identity.coordinator(), approach))
    }

    fn attached_at(
        &mut self,
        scene: Scene<'_>,
        remote: &RemoteName,
        link: u64,
        attached: Attached,
        out: &mut Vec<Action>,
    ) {
        let adopt = format!("to go on from here: handfast remote adopt {remote}");
        let problem = match attached {
            Attached::Recorded => {
                self.courier.attached(scene.now, remote);
                let known = scene.state.queue.remote(remote);
                if let Some(manager) = self.meeting.remove(&link)
                    && known.is_some_and(|known| known.adopt || known.manager != Some(manager))
                {
                    let command = RemoteCommand::Change { name: remote.clone(), change: RemoteChange::Met(manager) };
                    self.command(scene, command, Followed::Met, out);
                }
                for id in outgoing_of(scene, remote) {
                    self.stir(scene, id, out);
                }
                return;
            }
            Attached::Ahead(_) => {
                format!("{remote} knows a later state of this server, so this is a copy, or was set back; {adopt}")
            }
            Attached::Unknown => format!("{remote} does not know this server any more, so it was set back; {adopt}"),
            Attached::TooMany => format!("{remote} has no room for one more queue manager"),
        };
        self.stop_remote(scene, remote, link, problem, out);
    }

    fn stop_remote(
        &mut self,
        scene: Scene<'_>,
        remote: &RemoteName,
        link: u64,
        problem: String,
        out: &mut Vec<Action>,
    ) {
        let closed = self.courier.stop(scene.now, remote, problem);
        out.push(leave(remote, link));
        self.close_queues(scene, closed, out);
    }

    /// Makes this connection the only one from which the source queue manager's deliveries are accepted. The attach
    /// goes through the log, so its response follows all deliveries from older connections (P40).
    fn attach_source(
        &mut self,
        scene: Scene<'_>,
        caller: Caller,
        visitor: coordinator::Identity,
        approach: Approach,
        out: &mut Vec<Action>,
    ) {
        let request = caller.request;
        if Some(visitor.coordinator.0) == scene.state.manager_id() {
            out.push(Action::Answer { request, answer: Err(Refusal::OwnCoordinator) });
            return;
        }
        match scene.state.visitors.judge(visitor, approach) {
            Attached::Recorded => {
                self.sources.insert(visitor.coordinator.0, caller.connection);
                self.propose(scene, Command::Attach { visitor, approach }, Continuation::Attach { request }, out);
            }
            judged => out.push(Action::Answer { request, answer: Ok(Answer::Attached(judged)) }),
        }
    }

    fn take_in(
        &mut self,
        scene: Scene<'_>,
        caller: Caller,
        mut incoming: Incoming,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let is_heard = self.sources.get(&incoming.source) == Some(&caller.connection);
        if !is_heard {
            out.push(Action::Answer { request: caller.request, answer: Err(Refusal::NotAttached) });
            return Ok(());
        }
        let is_administrator = caller.user == UserId::ADMINISTRATOR || scene.state.access.is_administrator(caller.user);
        let denied = if is_administrator { None } else { authorize_delivery(scene, caller.user, &incoming.queue) };
        let name = (caller.user != UserId::ADMINISTRATOR).then(|| scene.state.access.name_of(caller.user));
        for message in incoming.bundles.iter_mut().flat_map(|bundle| &mut bundle.messages) {
            let headers = &mut message.properties.extension;
            headers.retain(|(header, _)| header != SENDER_HEADER);
            headers
                .extend(name.iter().map(|name| (SENDER_HEADER.to_owned(), name.as_str().as_bytes().to_vec().into())));
        }
        let ask = manager::Request::TakeIn { incoming: Box::new(incoming), denied };
        self.ask_manager(scene, caller, ask, out)
    }
}

/// Returns a refusal if the user may not send to the queue. A missing queue and a queue on which the user has no
/// permission get the same text (S7), so the text names both causes.
fn authorize_delivery(scene: Scene<'_>, user: UserId, queue: &QueueName) -> Option<DeliveryRefusal> {
    let exists = scene.state.queue.queue_named(&queue.whole()).is_some();
    let (reason, text) = match exists.then(|| judge_queue(scene, user, queue, Rights::WRITE_MESSAGE, "send to")) {
        Some(Ok(())) => return None,
        None | Some(Err(Refusal::Queue(RequestRefused::QueueNotFound { .. }))) => {
            let user = scene.state.access.name_of(user);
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
    Action::Remote { remote: remote.clone(), link, order: RemoteOrder::Leave }
}

pub(super) fn outgoing_of(scene: Scene<'_>, remote: &RemoteName) -> Vec<QueueId> {
    let queues = scene.state.queue.outgoing_queues();
    queues.filter(|(_, queue)| queue.remote == *remote).map(|(id, _)| id).collect()
}

/// Returns the starting point of each priority level: after the last confirmed message.
fn starts(scene: Scene<'_>, id: QueueId) -> [(u64, Option<DeliveryPlace>); 8] {
    let (outgoing, record) = (scene.state.queue.outgoing(id), scene.state.queue.queue(id));
    std::array::from_fn(|band| {
        let reached = outgoing.and_then(|outgoing| outgoing.reached[band]);
        let head = record.map_or(0, |record| record.head[band]);
        (reached.map_or(0, |place| place.sequence + 1).max(head), reached)
    })
}

/// Groups the messages that were sent in the same transaction.
fn bundles(scene: Scene<'_>, messages: Vec<(u64, queue::StoredMessage)>) -> Vec<OutboundBundle> {
    let mut bundles: Vec<OutboundBundle> = Vec::new();
    let mut current: Option<Departure> = None;
    for (sequence, message) in messages {
        let departure = message.departure();
        let deliver_at = message.deliver_at();
        // The time to live starts when the message becomes receivable (Q12).
        let begins = deliver_at.filter(|at| *at <= scene.now).map_or(message.sent_at, |at| at.max(message.sent_at));
        let age = scene.now.since(begins);
        let deliver_in = deliver_at.map(|at| at.since(scene.now)).filter(|span| !span.is_zero());
        let outbound =
            OutboundMessage { id: message.id, properties: message.properties, body: message.body, age, deliver_in };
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
    format!("{remote} has lost {messages} that it had confirmed; to go on without them: handfast remote adopt {remote}")
}
