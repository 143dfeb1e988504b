//! Authorizes the deliveries of other queue managers, whether they were sent over their connection, fetched, or
//! put into an envelope.

use std::collections::BTreeMap;

use handfast_coordinator as coordinator;
use handfast_mutants::{Mutant, is};
use handfast_protocol::directory::MachineName;
use handfast_protocol::settings::Audit;
use handfast_protocol::{
    Caller, DeadLetterReason, OUTBOX_ID_HEADER, QueueName, RemoteName, Rights, SENDER_HEADER, UserId, UserName,
    shell_word,
};
use handfast_queue::leader::{self, Incoming, IncomingBundle, IncomingMessage, NewBody, Obstacle, RequestRefused};
use handfast_queue::limits::{ROUTED_BODIES_BYTES_MAX, TOMBSTONES_LEVEL};
use handfast_queue::remote::Refusal as DeliveryRefusal;
use handfast_queue::tombstone::{NOTICES_QUEUE, Notice, OrphanRole};
use handfast_queue::topic::{SubscriptionKind, TopicRole, is_end_notice};
use handfast_queue::{QueueId, SignatureCheck};
use handfast_store::StoreError;
use uuid::Uuid;

use super::Leader;
use super::authorization::{authorize_queue, cause, confirm_signer};
use super::positions::answer_check;
use super::remotes::shortened;
use super::sources::speaks_for;
use super::topics::{subscription_named, withhold_copies};
use crate::attachment::{Approach, Attached};
use crate::event::Action;
use crate::remotes::Probed;
use crate::request::Refusal;
use crate::step_context::StepContext;

/// Whose permissions a delivery has.
struct Sender<'a> {
    /// The session's user, or the user of the remote from which the delivery was fetched.
    user: Option<UserId>,
    /// The remote whose return queues are open to the delivery (P87).
    remote: Option<&'a RemoteName>,
    /// `USER@MACHINE` or `@MACHINE`, for a message in an envelope. `user` is then the principal that includes it.
    foreign: Option<String>,
}

impl Leader {
    /// `fetched_from` is set if this server has fetched the delivery.
    pub(super) fn take_in(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        mut incoming: Incoming,
        fetched_from: Option<&RemoteName>,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        if !self.sources.is_attached(incoming.source, caller.connection) {
            out.push(Action::Response { request: caller.request, response: Err(Refusal::NotAttached) });
            return Ok(());
        }
        let queues = &context.state.queue;
        let sender = match fetched_from {
            Some(name) => {
                Sender { user: queues.remote(name).and_then(|remote| remote.user), remote: Some(name), foreign: None }
            }
            None => {
                let remote = queues.remote_of(incoming.source).filter(|name| speaks_for(context, caller.user, name));
                Sender { user: Some(caller.user), remote, foreign: None }
            }
        };
        let denied = sender.refusal(context, &incoming.queue);
        let mut is_refused = false;
        let name = sender.name(context);
        let mut needs_name = false;
        for message in incoming.bundles.iter_mut().flat_map(|bundle| &mut bundle.messages) {
            if let Some(user) = sender.user {
                confirm_signer(context, user, &message.properties, &mut message.signature);
            }
            sender.restrict_return_path(context, message, None);
            let is_exempt = sender.admit(context, &incoming.queue, name.as_deref(), message);
            let is_permitted = denied.is_none() || is_exempt || matches!(message.topic, TopicRole::PermittedRequest(_));
            needs_name |= message.needs_source_name() && is_permitted;
            is_refused |= !is_permitted;
        }
        answer_check(context, sender.remote, &mut incoming);
        withhold_copies(context.state, fetched_from.or(queues.remote_of(incoming.source)), &mut incoming);
        match sender.user {
            Some(user) if is_refused => {
                self.record_refusal(context, user, &incoming.queue, || cause("deliver to", Rights::WRITE_MESSAGE));
            }
            Some(user) => self.record_unprotected_delivery(context, user, &incoming),
            None => {}
        }
        let source_name = needs_name.then(|| {
            let name = self.name_source(context, incoming.source, out)?;
            if self.is_unproven(context, incoming.source, caller.user, &name) {
                restrict_unproven(context, caller.user, &name, &mut incoming)?;
            }
            Ok(name)
        });
        let req = leader::Request::TakeIn { incoming: Box::new(incoming), denied, source_name };
        self.submit_to_queues(context, caller, req, out)
    }

    /// Authorizes a delivery that `machine` has signed. Each message has the permissions of its own actor there (S26).
    pub(super) fn take_from_machine(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        machine: &MachineName,
        mut incoming: Incoming,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let (remote, queue) = (remote_for(context, machine, incoming.source), &incoming.queue);
        let (mut actors, mut needs_name, is_open) = (BTreeMap::new(), false, self.is_open_to_machines(context));
        for IncomingBundle { messages, denied, .. } in &mut incoming.bundles {
            *denied = messages.is_empty().then(too_large);
            for message in messages {
                let user = user_at_source(message);
                let of = |user: &str| Sender::of_machine(context, (machine, remote), user, is_open);
                let actor = message.path.actor.as_deref().filter(|_| !is(Mutant::AuthorizesFirstSender));
                let (actor, refusal) =
                    actors.entry(actor.map_or_else(|| user.clone(), valid_name)).or_insert_with_key(|name| {
                        let actor = of(name);
                        let refusal = actor.refusal(context, queue);
                        (actor, refusal)
                    });
                let sender = message.path.actor.as_ref().map(|_| of(&user));
                let sender = sender.as_ref().unwrap_or(actor);
                let requester = message.path.requester.as_deref().map(|name| of(&valid_name(name)));
                confirm_foreign_signer(context, (machine, &user), message);
                sender.restrict_return_path(context, message, requester.as_ref());
                let is_exempt = actor.admit(context, queue, sender.foreign.as_deref(), message);
                if let Some(refusal) = refusal.as_ref().filter(|_| !is_exempt && !message.topic.is_request()) {
                    denied.get_or_insert_with(|| refusal.clone());
                    let cause = || format!("{} at {machine}", cause("deliver to", Rights::WRITE_MESSAGE));
                    self.record_refusal(context, actor.user.unwrap_or(UserId::MACHINES), queue, cause);
                }
                needs_name |= message.needs_source_name();
            }
        }
        answer_check(context, remote, &mut incoming);
        withhold_copies(context.state, remote, &mut incoming);
        self.record_unprotected_delivery(context, UserId::MACHINES, &incoming);
        let unnamed = || format!("the name {machine} stands for another queue manager here; see: handfast remote list");
        let source_name = needs_name.then(|| remote.cloned().ok_or_else(unnamed));
        let req = leader::Request::TakeIn { incoming: Box::new(incoming), denied: None, source_name };
        self.submit_to_queues(context, caller, req, out)
    }

    /// Whether machines need no grants here, as clients need none: the server is on loopback and has no users.
    fn is_open_to_machines(&self, context: StepContext<'_>) -> bool {
        !context.state.access.has_users() && self.directory.host().is_some_and(|host| host.is_loopback_only)
    }

    fn record_unprotected_delivery(&mut self, context: StepContext<'_>, user: UserId, incoming: &Incoming) {
        let permitted = incoming.bundles.iter().filter(|bundle| bundle.denied.is_none());
        let mut messages = permitted.flat_map(|bundle| &bundle.messages);
        let audited = context.state.queue.queue_named(&incoming.queue).filter(|it| it.settings.audit == Audit::Refused);
        if let Some(unprotected) = audited.and_then(|queue| messages.find_map(|sent| sent.unprotected(queue))) {
            self.record_unprotected(context, user, &unprotected);
        }
    }

    /// Makes the checks of a delivery by a user of a machine.
    pub(super) fn probe_for_machine(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        (machine, manager, user): (&MachineName, Uuid, &str),
        queue: QueueName,
    ) -> Option<Obstacle> {
        let (remote, is_open) = (remote_for(context, machine, manager), self.is_open_to_machines(context));
        let denied = Sender::of_machine(context, (machine, remote), user, is_open).refusal(context, &queue);
        let step = (&context.state.queue, context.store, context.now);
        self.manager.probe_delivery(step, caller.connection, (manager, queue), denied.as_ref())
    }

    /// Makes the checks of an attach and of a delivery. The source's own connection stays attached.
    pub(super) fn probe(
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

impl<'a> Sender<'a> {
    /// `user` is empty for a message that no user has sent. With `is_open`, the sender has every permission.
    fn of_machine(
        context: StepContext<'_>,
        (machine, remote): (&MachineName, Option<&'a RemoteName>),
        user: &str,
        is_open: bool,
    ) -> Sender<'a> {
        let access = &context.state.access;
        let principal = if is_open { UserId::ADMINISTRATOR } else { access.foreign_principal(user, machine) };
        Sender { user: Some(principal), remote, foreign: Some(format!("{user}@{machine}")) }
    }

    /// Sets a message's sender header to `name`, and authorizes a request to subscribe. Returns whether it needs no
    /// permission for `queue`, because it is a notice or for a temporary queue.
    fn admit(
        &self,
        context: StepContext<'_>,
        queue: &QueueName,
        name: Option<&str>,
        message: &mut IncomingMessage,
    ) -> bool {
        let headers = &mut message.properties.extension;
        headers.retain(|(header, _)| header != SENDER_HEADER && header != OUTBOX_ID_HEADER);
        headers.extend(name.map(|name| (SENDER_HEADER.to_owned(), name.to_owned().into())));
        if message.topic.is_request() {
            message.topic = self.judge_request(context, queue, message);
        }
        if message.orphan == OrphanRole::Notice {
            if self.may_notify(context, queue, message) {
                return true;
            }
            message.orphan = OrphanRole::None;
        }
        let addressee = message.addressee.as_ref().filter(|_| queue.is_all_temporary());
        addressee.and_then(|name| context.state.queue.queue_named(name)).is_some_and(|record| record.id.is_temporary())
    }

    /// A notice needs the permission for the queue of its messages (P231). Those of a machine had various users, and a
    /// release must not arrive after a later notice, as a returned dead letter would.
    fn may_notify(&self, context: StepContext<'_>, queue: &QueueName, notice: &IncomingMessage) -> bool {
        let releases =
            matches!(&notice.body, NewBody::Inline(body) if matches!(Notice::parse(body), Some((Notice::Release, _))));
        let is_permitted = |queue: QueueName| {
            let may_reply = queue.is_all_temporary() && self.remote.is_some();
            releases || may_reply || self.foreign.is_some() || self.refusal(context, &queue).is_none()
        };
        queue.folded() == NOTICES_QUEUE
            && context.state.level() >= TOMBSTONES_LEVEL
            && QueueName::new(notice.properties.label.clone()).is_ok_and(is_permitted)
    }

    /// Returns a refusal if the sender may not deliver to the queue.
    fn refusal(&self, context: StepContext<'_>, queue: &QueueName) -> Option<DeliveryRefusal> {
        let queues = &context.state.queue;
        let id = queues.queue_named(queue).map(|record| record.id);
        if id.zip(self.remote).is_some_and(|(id, remote)| queues.is_return_queue(id, remote)) {
            return None;
        }
        let text = match self.user {
            _ if id == Some(QueueId::DEAD_LETTER) => {
                format!("there is no queue {queue} for messages; see: handfast send --dead-letter-at-source")
            }
            Some(user) => {
                let refusal = authorize_delivery(context, user, queue)?;
                return Some(self.foreign.as_ref().map_or(refusal, |name| foreign_refusal(name, queue)));
            }
            None if is(Mutant::FetchesAnywhere) => return None,
            // Like the text for a user without permissions, this one does not reveal whether the queue exists (S7).
            None => format!(
                "queue {queue} does not exist at the remote, or no sender there has named it for responses or \
                 acknowledgments; to permit other queues, run there: handfast remote add {} URL --as USER",
                self.remote.map_or("NAME", RemoteName::as_str)
            ),
        };
        Some(DeliveryRefusal { reason: DeadLetterReason::BadDestinationQueue, text: shortened(text) })
    }

    /// A subscription needs ReceiveMessage in place of WriteMessage. That the topic is a return queue does not help.
    /// A remote can always change or end its own subscription, which is suspended if its new user lacks the permission.
    /// Otherwise it would go on with the permission of its former user (S29).
    fn judge_request(&self, context: StepContext<'_>, topic: &QueueName, request: &IncomingMessage) -> TopicRole {
        let subscriber = request.properties.response_queue.as_ref().and_then(|queue| queue.at(self.remote?));
        if is_end_notice(&request.properties) {
            return judge_end_notice(context, subscriber, topic);
        }
        let known = subscriber.and_then(|queue| subscription_named(context.state, topic, &queue));
        let is_own = known.is_some_and(|(_, known)| known.kind == SubscriptionKind::Requested);
        let access = &context.state.access;
        let may = |user| {
            context.is_administrator(user)
                || context.state.queue.queue_named(topic).is_some()
                    && authorize_queue(context, user, topic, Rights::RECEIVE_MESSAGE, "").is_ok()
        };
        // One text serves for a missing topic and a missing permission (S7).
        let text = match self.user {
            Some(user) if is_own || may(user) => return TopicRole::PermittedRequest(user),
            Some(user) => {
                let user = self.foreign.clone().unwrap_or_else(|| access.name_of(user).to_string());
                format!(
                    "topic {topic} does not exist at the remote, or user {user} lacks the permission ReceiveMessage on \
                     it; run there: handfast queue grant {} {} ReceiveMessage",
                    shell_word(topic),
                    shell_word(&user)
                )
            }
            None => format!(
                "the remote has no user for this server's subscriptions; run there: handfast remote add {} URL --as USER",
                self.remote.map_or("NAME", RemoteName::as_str)
            ),
        };
        let reason = DeadLetterReason::BadDestinationQueue;
        TopicRole::DeniedRequest(Box::new(DeliveryRefusal { reason, text: shortened(text) }))
    }

    /// The sender header. Without a user, it names the remote in a form that no user's name has.
    fn name(&self, context: StepContext<'_>) -> Option<String> {
        match self.user {
            Some(user) => sender_name(context, user).map(|name| name.to_string()),
            None => self.remote.filter(|_| context.state.access.has_users()).map(|remote| format!("@{remote}")),
        }
    }

    /// Keeps a message from directing replies and acknowledgments to a queue of this server to which its sender could
    /// not deliver.
    /// `requester` has named the response queue, if the sender has only forwarded the request (S27).
    fn restrict_return_path(
        &self,
        context: StepContext<'_>,
        message: &mut IncomingMessage,
        requester: Option<&Sender<'_>>,
    ) {
        let path = &mut message.path;
        path.requester = requester.and_then(|requester| requester.foreign.clone());
        path.may_reply = message.properties.response_queue.as_ref().is_some_and(|queue| {
            path.may_reply && (path.response_at_source || requester.unwrap_or(self).refusal(context, queue).is_none())
        });
        if let Some(options) = message.options.as_mut().filter(|_| path.acknowledge_at_destination)
            && options
                .acknowledge_to
                .as_ref()
                .is_some_and(|queue| *queue == QueueName::dead_letter() || self.refusal(context, queue).is_some())
        {
            options.ask_for_no_acknowledgments();
        }
    }
}

/// The remote that stands for a machine here (P86).
fn remote_for<'a>(context: StepContext<'a>, machine: &'a MachineName, manager: Uuid) -> Option<&'a RemoteName> {
    let queues = &context.state.queue;
    queues.remote_of(manager).or(queues.remote(machine).filter(|it| it.manager_id().is_none()).map(|_| machine))
}

/// The name in a message's sender header, which its source vouches for. Empty if there is no valid one.
fn user_at_source(message: &IncomingMessage) -> String {
    let sender = message.properties.extension.iter().find(|(header, _)| header == SENDER_HEADER);
    sender.and_then(|(_, name)| std::str::from_utf8(name).ok()).map(valid_name).unwrap_or_default()
}

fn valid_name(name: &str) -> String {
    UserName::new(name).map(|name| name.to_string()).unwrap_or_default()
}

/// Like [`confirm_signer`], with the keys that the machine has published. Its local administrator may use any of them.
fn confirm_foreign_signer(
    context: StepContext<'_>,
    (machine, user): (&MachineName, &str),
    message: &mut IncomingMessage,
) {
    if message.signature == SignatureCheck::Matches
        && let Some(Ok(header)) = message.properties.signature()
        && let Some(key) = context.state.directory.get().and_then(|it| it.listing(machine)?.user_key(header.key))
        && key.ended.is_none()
        && (user.is_empty() || key.user.as_str() == user)
    {
        message.signature = SignatureCheck::OfSender;
    }
}

/// One reason and one text serve for a missing queue and a missing permission (S7).
fn foreign_refusal(sender: &str, queue: &QueueName) -> DeliveryRefusal {
    let text = format!(
        "{sender} lacks the permission WriteMessage on queue {queue}, or the queue does not exist; run there: \
         handfast queue grant {} {} WriteMessage",
        shell_word(queue),
        shell_word(sender)
    );
    DeliveryRefusal { reason: DeadLetterReason::AccessDenied, text: shortened(text) }
}

/// The refusal of a bundle that has come without its messages, because they do not fit into an envelope.
fn too_large() -> DeliveryRefusal {
    let limit = ROUTED_BODIES_BYTES_MAX >> 20;
    let text = format!(
        "a transaction may send at most {limit} MiB to one queue of another machine; send the messages in \
         several transactions"
    );
    DeliveryRefusal { reason: DeadLetterReason::BodyTooLarge, text }
}

/// Keeps a user who merely knows a remote's id from making this server write to that remote's queues (P86). Replies
/// need the user's own permission there. Returns the reason why the delivery waits if it asks for more.
fn restrict_unproven(
    context: StepContext<'_>,
    user: UserId,
    remote: &RemoteName,
    incoming: &mut Incoming,
) -> Result<(), String> {
    for message in incoming.bundles.iter_mut().flat_map(|bundle| &mut bundle.messages) {
        if message.queues_at_source().next().is_some() {
            let user = context.state.access.name_of(user);
            let has_address = context.state.queue.remote(remote).is_some_and(|known| !known.address.is_empty());
            let url = if has_address { " URL" } else { "" };
            return Err(format!(
                "user {user} is not taken for the remote {remote}; to permit that, run there: \
                 handfast remote add {remote}{url} --as {}",
                shell_word(&user)
            ));
        }
        if message.path.response_at_source {
            let responses = message.properties.response_queue.as_ref().and_then(|queue| queue.at(remote));
            message.path.may_reply &=
                responses.is_some_and(|queue| authorize_delivery(context, user, &queue).is_none());
        }
    }
    Ok(())
}

/// `None` for the local administrator.
fn sender_name(context: StepContext<'_>, user: UserId) -> Option<UserName> {
    (user != UserId::ADMINISTRATOR).then(|| context.state.access.name_of(user))
}

/// Returns a refusal if the user may not send to the queue. A missing queue and a queue on which the user has no
/// permission get the same text (S7), so the text names both causes.
fn authorize_delivery(context: StepContext<'_>, user: UserId, queue: &QueueName) -> Option<DeliveryRefusal> {
    if user == UserId::ADMINISTRATOR || context.is_administrator(user) {
        return None;
    }
    let exists = context.state.queue.queue_named(&queue.whole()).is_some();
    let (reason, text) = match exists.then(|| authorize_queue(context, user, queue, Rights::WRITE_MESSAGE, "send to")) {
        Some(Ok(())) => return None,
        None | Some(Err(Refusal::Queue(RequestRefused::QueueNotFound { .. }))) => {
            let user = context.state.access.name_of(user);
            let text = format!(
                "queue {queue} does not exist at the remote, or user {user} lacks the permission WriteMessage on it; \
                 create it there if need be, and run there: handfast queue grant {} {} WriteMessage",
                shell_word(queue),
                shell_word(&user)
            );
            (DeadLetterReason::BadDestinationQueue, text)
        }
        Some(Err(refusal)) => (DeadLetterReason::AccessDenied, refusal.to_string()),
    };
    Some(DeliveryRefusal { reason, text: shortened(text) })
}

/// Only the remote that has the topic may report the end of a subscription to it. It needs no permission for that.
fn judge_end_notice(context: StepContext<'_>, topic: Option<QueueName>, queue: &QueueName) -> TopicRole {
    match topic.and_then(|topic| subscription_named(context.state, &topic, queue)) {
        Some((_, subscription)) => TopicRole::PermittedRequest(subscription.user),
        None => {
            let text =
                "the subscriber's server was not told: it has no such subscription, or does not know this server as \
                        the topic's remote"
                    .to_owned();
            TopicRole::DeniedRequest(Box::new(DeliveryRefusal { reason: DeadLetterReason::BadDestinationQueue, text }))
        }
    }
}
