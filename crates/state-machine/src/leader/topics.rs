//! Topics in the leader: the permissions of subscriptions, the list of them, and the calls that distribute messages.

use handfast_access::On;
use handfast_protocol::{QueueName, Rights, UserId};
use handfast_queue::leader::{self, RequestRefused, SubscriptionChange, SubscriptionRequest};
use handfast_queue::topic::{Subscription, SubscriptionId, SubscriptionKind, TopicCommand};
use handfast_queue::{Command, QueueId};
use handfast_store::StoreError;

use super::Leader;
use super::authorization::{authorize_queue, may_look};
use crate::event::Action;
use crate::limits::{LINGERING_COPIES_MAX, SUBSCRIPTIONS_PAGE_BYTES};
use crate::request::{Refusal, Response, SubscriptionState, SubscriptionView};
use crate::state::State;
use crate::step_context::StepContext;

impl Leader {
    /// Proposes the next copies. A few copies that no receive waits for share the fsync of the publisher's next send.
    pub(super) fn distribute(&mut self, context: StepContext<'_>, out: &mut Vec<Action>) -> Result<(), StoreError> {
        let mut actions = Vec::new();
        let is_active = |id, subscription: &Subscription| has_permissions(context.state, id, subscription);
        self.manager.distribute(&context.state.queue, context.store, context.now, &is_active, &mut actions)?;
        if actions.is_empty() {
            return Ok(());
        }
        let targets: Vec<QueueId> = actions.iter().flat_map(subscribers).take(LINGERING_COPIES_MAX + 1).collect();
        self.lingers = targets.len() <= LINGERING_COPIES_MAX;
        let result = self.carry_manager(context, actions, out);
        self.lingers = false;
        if self.entries.due().is_some() {
            self.lingering_queues.extend(targets);
        }
        result
    }
}

/// The queue of each copy that an action proposes.
fn subscribers(action: &leader::Action) -> impl Iterator<Item = QueueId> {
    let messages = match action {
        leader::Action::Propose { command: Command::Topic(TopicCommand::Distribute { messages, .. }), .. } => {
            &messages[..]
        }
        _ => &[],
    };
    messages.iter().flat_map(|recipients| &recipients.accepting).copied()
}

fn name_of(context: StepContext<'_>, queue: QueueId) -> &QueueName {
    &context.state.queue.queue(queue).expect("a subscription ends with its queues").name
}

/// The subscriber's own server has checked the permission on a subscriber that it has named (P87).
fn has_permissions(state: &State, id: SubscriptionId, subscription: &Subscription) -> bool {
    let may = |queue: QueueId, rights| state.access.rights(subscription.user, On(queue.0)).include(rights);
    may(id.topic, Rights::RECEIVE_MESSAGE)
        && (subscription.kind == SubscriptionKind::Requested || may(id.queue, Rights::WRITE_MESSAGE))
}

fn state_of(state: &State, id: SubscriptionId, subscription: &Subscription) -> SubscriptionState {
    match id.topic.is_outgoing() {
        true => SubscriptionState::Remote,
        false if has_permissions(state, id, subscription) => SubscriptionState::Active,
        false => SubscriptionState::Suspended,
    }
}

pub(crate) fn suspended_subscriptions(state: &State) -> usize {
    let all = state.queue.topics().iter().flat_map(|topic| state.queue.subscribers(*topic));
    all.filter(|(id, subscription)| state_of(state, *id, subscription) == SubscriptionState::Suspended).count()
}

/// Subscribing needs the permissions to receive from the topic and to send to the subscriber. Another user's
/// subscription can be changed by those who receive from its subscriber, or may configure its topic.
pub(super) fn authorize_subscription(
    context: StepContext<'_>,
    user: UserId,
    SubscriptionRequest { topic, queue, change }: &SubscriptionRequest,
) -> Result<(), Refusal> {
    let queues = &context.state.queue;
    let id = queues.queue_named(topic).zip(queues.queue_named(queue));
    let known = id.and_then(|(topic, queue)| queues.subscription(SubscriptionId { topic: topic.id, queue: queue.id }));
    let is_own = known.is_some_and(|known| known.user == user);
    if matches!(change, SubscriptionChange::Add(_) | SubscriptionChange::OnDemand) {
        // Nobody has been granted anything on an outgoing queue that does not exist yet (S25).
        let rights = if queues.queue_named(topic).is_some() { Rights::RECEIVE_MESSAGE } else { Rights::FULL_CONTROL };
        authorize_queue(context, user, topic, rights, "subscribe to")?;
        authorize_queue(context, user, queue, Rights::WRITE_MESSAGE, "send to")?;
        if known.is_none() {
            return Ok(());
        }
    }
    let configures = || authorize_queue(context, user, topic, Rights::SET_QUEUE_PROPERTIES, "").is_ok();
    if is_own || (known.is_some() && configures()) {
        return Ok(());
    }
    authorize_queue(context, user, queue, Rights::RECEIVE_MESSAGE, "change the subscriptions of")
}

/// Returns one page. It omits other users' subscriptions between this queue and one that the user may not see (S7).
pub(super) fn list(context: StepContext<'_>, user: UserId, name: &QueueName, after: u64) -> Result<Response, Refusal> {
    let (queues, access) = (&context.state.queue, &context.state.access);
    let (mut page, mut bytes) = (Vec::new(), 0);
    let Some(queue) = queues.queue_named(name).map(|record| record.id) else {
        return match queues.is_of_remote(name) {
            true => Ok(Response::Subscriptions { page, next: None }),
            false => Err(RequestRefused::QueueNotFound { name: name.clone() }.into()),
        };
    };
    // The dead-letter queue is in no subscription, so no cursor is zero.
    let as_topic = queues.subscribers(queue).map(|(id, found)| (u64::from(id.queue.0), id.queue, id, found));
    let as_subscriber =
        queues.subscribed_to(queue).map(|(id, found)| (1 << 32 | u64::from(id.topic.0), id.topic, id, found));
    for (cursor, other, id, subscription) in as_topic.chain(as_subscriber).filter(|(cursor, ..)| *cursor > after) {
        if subscription.user == user || may_look(context, user, name_of(context, other)) {
            page.push(SubscriptionView {
                topic: name_of(context, id.topic).clone(),
                queue: name_of(context, id.queue).clone(),
                filters: subscription.filters().cloned().collect(),
                user: (subscription.user != UserId::ADMINISTRATOR).then(|| access.name_of(subscription.user)),
                state: state_of(context.state, id, subscription),
                on_demand: subscription.kind == SubscriptionKind::OnDemand,
            });
            bytes += size_of::<SubscriptionView>() + subscription.bytes();
        }
        if bytes >= SUBSCRIPTIONS_PAGE_BYTES {
            return Ok(Response::Subscriptions { page, next: Some(cursor) });
        }
    }
    Ok(Response::Subscriptions { page, next: None })
}
