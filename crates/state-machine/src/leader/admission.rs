//! Authorizes the deliveries of other queue managers, whether they were sent over their connection or fetched.

use handfast_coordinator as coordinator;
use handfast_mutants::{Mutant, is};
use handfast_protocol::settings::Audit;
use handfast_protocol::{
    Acknowledge, Caller, DeadLetterReason, QueueName, RemoteName, Rights, SENDER_HEADER, UserId, UserName,
};
use handfast_queue::QueueId;
use handfast_queue::leader::{self, Incoming, IncomingMessage, RequestRefused};
use handfast_queue::remote::Refusal as DeliveryRefusal;
use handfast_queue::topic::TopicRole;
use handfast_store::StoreError;

use super::Leader;
use super::authorization::{authorize_queue, cause, confirm_signer};
use super::remotes::shortened;
use super::sources::speaks_for;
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
            Some(name) => Sender { user: queues.remote(name).and_then(|remote| remote.user), remote: Some(name) },
            None => {
                let remote = queues.remote_of(incoming.source).filter(|name| speaks_for(context, caller.user, name));
                Sender { user: Some(caller.user), remote }
            }
        };
        let denied = sender.refusal(context, &incoming.queue);
        let mut is_refused = false;
        let (name, is_older) = (sender.name(context), !incoming.knows_full_refusal);
        let mut needs_name = false;
        for message in incoming.bundles.iter_mut().flat_map(|bundle| &mut bundle.messages) {
            let headers = &mut message.properties.extension;
            headers.retain(|(header, _)| header != SENDER_HEADER);
            headers.extend(name.iter().map(|name| (SENDER_HEADER.to_owned(), name.clone().into())));
            if let Some(user) = sender.user {
                confirm_signer(context, user, &message.properties, &mut message.signature);
            }
            sender.restrict_return_path(context, message, is_older);
            let addressee = message.addressee.as_ref().filter(|_| incoming.queue.is_all_temporary());
            let is_for_temporary =
                addressee.and_then(|name| queues.queue_named(name)).is_some_and(|record| record.id.is_temporary());
            if message.topic.is_request() {
                message.topic = sender.judge_request(context, &incoming.queue);
            }
            let is_permitted =
                denied.is_none() || is_for_temporary || matches!(message.topic, TopicRole::PermittedRequest(_));
            needs_name |= message.needs_source_name() && is_permitted;
            is_refused |= !is_permitted;
        }
        match sender.user {
            Some(user) if is_refused => {
                self.record_refusal(context, user, &incoming.queue, || cause("deliver to", Rights::WRITE_MESSAGE));
            }
            Some(user) => {
                let mut messages = incoming.bundles.iter().flat_map(|bundle| &bundle.messages);
                let audited =
                    queues.queue_named(&incoming.queue).filter(|queue| queue.settings.audit == Audit::Refused);
                if let Some(unprotected) = audited.and_then(|queue| messages.find_map(|sent| sent.unprotected(queue))) {
                    self.record_unprotected(context, user, &unprotected);
                }
            }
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

impl Sender<'_> {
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
            Some(user) => return authorize_delivery(context, user, queue),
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
    fn judge_request(&self, context: StepContext<'_>, topic: &QueueName) -> TopicRole {
        let access = &context.state.access;
        let may = |user| {
            access.is_administrator(user)
                || context.state.queue.queue_named(topic).is_some()
                    && authorize_queue(context, user, topic, Rights::RECEIVE_MESSAGE, "").is_ok()
        };
        // One text serves for a missing topic and a missing permission (S7).
        let text = match self.user {
            Some(user) if may(user) => return TopicRole::PermittedRequest(user),
            Some(user) => {
                let user = access.name_of(user);
                format!(
                    "topic {topic} does not exist at the remote, or user {user} lacks the permission ReceiveMessage on \
                     it; run there: handfast queue grant {topic} {user} ReceiveMessage"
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
    /// not deliver. An older source marks no message, and has completed the name of its response queue itself.
    fn restrict_return_path(&self, context: StepContext<'_>, message: &mut IncomingMessage, is_older: bool) {
        let path = &mut message.path;
        path.may_reply = message.properties.response_queue.as_ref().is_some_and(|queue| {
            let is_own = || queue.at_remote().is_some_and(|(_, remote)| Some(&remote) == self.remote);
            let is_at_source = path.response_at_source || is_older && is_own();
            (path.may_reply || is_older) && (is_at_source || self.refusal(context, queue).is_none())
        });
        if let Some(options) = message.options.as_mut().filter(|_| path.acknowledge_at_destination)
            && options
                .acknowledge_to
                .as_ref()
                .is_some_and(|queue| *queue == QueueName::dead_letter() || self.refusal(context, queue).is_some())
        {
            (options.acknowledge, options.acknowledge_to) = (Acknowledge::NONE, None);
        }
    }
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
            let has_address = context.state.queue.remote(remote).is_some_and(|known| !known.fetches());
            let url = if has_address { " URL" } else { "" };
            return Err(format!(
                "user {user} is not taken for the remote {remote}; to permit that, run there: \
                 handfast remote add {remote}{url} --as {user}"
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
    if user == UserId::ADMINISTRATOR || context.state.access.is_administrator(user) {
        return None;
    }
    let exists = context.state.queue.queue_named(&queue.whole()).is_some();
    let (reason, text) = match exists.then(|| authorize_queue(context, user, queue, Rights::WRITE_MESSAGE, "send to")) {
        Some(Ok(())) => return None,
        None | Some(Err(Refusal::Queue(RequestRefused::QueueNotFound { .. }))) => {
            let user = context.state.access.name_of(user);
            let text = format!(
                "queue {queue} does not exist at the remote, or user {user} lacks the permission WriteMessage on it; \
                 create it there if need be, and run there: handfast queue grant {queue} {user} WriteMessage"
            );
            (DeadLetterReason::BadDestinationQueue, text)
        }
        Some(Err(refusal)) => (DeadLetterReason::AccessDenied, refusal.to_string()),
    };
    Some(DeliveryRefusal { reason, text: shortened(text) })
}
