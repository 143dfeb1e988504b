//! Turns the messages of an outgoing queue into the bundles of a delivery, with names that are valid at the
//! destination.

use std::time::Duration;

use handfast_protocol::{Acknowledge, DeliveryOptions, QueueName, RemoteName, UserId};
use handfast_queue::remote::{Departure, OutgoingQueue, ReturnPath, ReturnedLetter};
use handfast_queue::tombstone::{NOTICE_MARK, OrphanRole};
use handfast_queue::topic::TopicRole;
use handfast_queue::{Actor, More, StoredMessage};

use crate::remotes::{OutboundBundle, OutboundMessage};
use crate::step_context::StepContext;

/// The source itself acknowledges that a message has reached its queue.
fn needs_destination(options: &DeliveryOptions) -> bool {
    options.acknowledge != Acknowledge::NONE && options.acknowledge != Acknowledge::REACH
}

/// Groups the messages that were sent in the same transaction.
pub(super) fn bundles(
    context: StepContext<'_>,
    outgoing: &OutgoingQueue,
    messages: Vec<(u64, StoredMessage)>,
) -> Vec<OutboundBundle> {
    let mut bundles: Vec<OutboundBundle> = Vec::new();
    let mut current: Option<Departure> = None;
    for (sequence, message) in messages {
        let departure = message.departure();
        let outbound = outbound_message(context, outgoing, message);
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

fn outbound_message(context: StepContext<'_>, outgoing: &OutgoingQueue, message: StoredMessage) -> OutboundMessage {
    let deliver_at = message.deliver_at_date(context.state.calendar.offset());
    // The time to live starts when the message becomes receivable (Q12).
    let begins = deliver_at.filter(|at| *at <= context.now).map_or(message.sent_at, |at| at.max(message.sent_at));
    let age = context.now.since(begins);
    let deliver_in = deliver_at.map(|at| at.since(context.now)).filter(|span| !span.is_zero());
    let due_date = deliver_in.and(message.more.as_ref().and_then(|more| more.due_date));
    let since_commit = message.reach_deadline().map_or(Duration::ZERO, |_| context.now.since(message.arrived_at));
    let actor = message.more.as_deref().and_then(|more| actor_name(context, more));
    let is_moved = message.is_moved_to_remote();
    let orphan = match message.more.as_ref().and_then(|more| more.sent_by).filter(|_| message.dead_letter.is_none()) {
        None => OrphanRole::None,
        Some(NOTICE_MARK) => OrphanRole::Notice,
        Some(_) => OrphanRole::Marked,
    };
    let StoredMessage { id, mut properties, body, more, dead_letter, dead_attempts, dead_abandoned, .. } = message;
    let More {
        order_key, mut options, class, may_reply, requester, letter_route, addressee, copied, subscription, ..
    } = more.map(|more| *more).unwrap_or_default();
    let mut path = ReturnPath { may_reply, requester, actor, ..ReturnPath::default() };
    match (dead_letter, letter_route.filter(|_| outgoing.name == QueueName::dead_letter())) {
        (None, _) => {}
        (Some(letter), Some(route)) => {
            options.time_to_reach_queue = route.time_to_reach_queue;
            let (queue, reason, error) = (route.first_queue, letter.reason, letter.error);
            let (attempts, abandoned) = (dead_attempts, dead_abandoned);
            path.letter = Some(Box::new(ReturnedLetter { queue, reason, error, attempts, abandoned }));
        }
        // The remote queue serves as a dead-letter queue. The letter's failure has been reported here.
        (Some(_), None) => options = DeliveryOptions::default(),
    }
    (options.journal, options.await_reached, options.trace_to) = (false, false, None);
    if !needs_destination(&options) && !options.dead_letter_at_source {
        options.ask_for_no_acknowledgments();
    }
    if let Some(queue) = &mut options.acknowledge_to {
        path.acknowledge_at_destination = strip_remote(queue, &outgoing.remote);
    }
    if let Some(queue) = &mut properties.response_queue {
        let is_local = context.state.queue.queue_named(queue).is_some_and(|record| !record.id.is_outgoing());
        path.response_at_source = is_local || queue.at_remote().is_none();
        strip_remote(queue, &outgoing.remote);
    }
    let (options, addressee) = (options.boxed(), addressee.filter(|_| outgoing.name.is_all_temporary()));
    let topic =
        if subscription.is_some() { TopicRole::Request } else { copied.map_or(TopicRole::None, TopicRole::Copy) };
    OutboundMessage {
        id,
        properties,
        body,
        age,
        deliver_in,
        due_date,
        order_key,
        options,
        class,
        since_commit,
        path,
        addressee,
        topic,
        is_moved,
        orphan,
    }
}

/// The user whose permissions the message has at a machine, if not its sender (S26). An administrator can act as any
/// user, and returns a message for the one who first sent it there.
fn actor_name(context: StepContext<'_>, more: &More) -> Option<String> {
    let access = &context.state.access;
    let returner = more.returned_by.filter(|user| !access.is_administrator(*user)).map(Actor::User);
    Some(match returner.or_else(|| more.actor.clone())? {
        Actor::User(UserId::ADMINISTRATOR) => String::new(),
        Actor::User(user) => access.name_of(user).to_string(),
        Actor::Requester(name) => name,
    })
}

/// Turns `QUEUE@REMOTE` into `QUEUE`, and returns whether the name had that form.
fn strip_remote(name: &mut QueueName, remote: &RemoteName) -> bool {
    let there = name.at_remote().filter(|(_, found)| found == remote);
    there.map(|(queue, _)| *name = queue).is_some()
}
