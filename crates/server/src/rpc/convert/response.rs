//! Encodes the state machine's responses.

use handfast_queue::leader;
use handfast_queue::state::ProducerPlace;
use handfast_state_machine::{BegunAhead, Response};
use handfast_wire::v1;
use handfast_wire::v1::reply::Answer as Wire;

use super::branches::encode_foreign;
use super::dead_letters::encode_group;
use super::queues::encode_queue;
use super::receiving::{encode_batch, encode_key_view, encode_received};
use super::stalls::encode_stall;
use super::transactions::encode_begun;
use super::{access, branches, deliveries, directory, inspection, remotes, sending, topics, transactions};

/// Encodes a response from the state machine.
pub fn reply(response: Response) -> v1::Reply {
    let response = match response {
        Response::Queue(response) => encode_queue_response(response),
        Response::Coordinator(response) => transactions::encode_response(response),
        Response::Access(response) => access::encode_response(response),
        Response::Begun { id, deadline, received: message, held } => Wire::Received(Box::new(v1::Received {
            begun: Some(encode_begun(id, deadline, held)),
            ..encode_received(*message)
        })),
        Response::BegunMany { id, deadline, received, held, reserved_ids } => Wire::ReceivedMany(v1::ReceivedMany {
            reserved_ids: reserved_ids
                .map(|ids| v1::MessageIds { first: ids.first.to_string(), count: ids.count.into() }),
            ..encode_batch(received, Some(encode_begun(id, deadline, held)))
        }),
        Response::BegunAhead(all) => {
            let encode =
                |one: BegunAhead| encode_batch(one.received, Some(encode_begun(one.id, one.deadline, one.held)));
            Wire::ReceivedAhead(v1::ReceivedAhead { transactions: all.into_iter().map(encode).collect() })
        }
        Response::Audit(page) => Wire::AuditPage(page.into()),
        Response::Directory(response) => directory::encode_response(*response),
        Response::Configured(revision) => Wire::Configured(v1::Configured { revision: revision.unwrap_or(0) }),
        Response::SentRows(_) => unreachable!("only the server drains an outbox"),
        Response::Delayed(outcome) => transactions::delayed(outcome),
        Response::Recorded => Wire::Done(v1::Done::default()),
        Response::Recovered(xids) => Wire::Branches(branches::encode_xids(&xids)),
        Response::Foreign(branches) => {
            Wire::Transactions(v1::Transactions { transactions: branches.iter().map(encode_foreign).collect() })
        }
        Response::Subscriptions { page, next } => Wire::Subscriptions(topics::encode_page(&page, next)),
        Response::Inspected(inspected) => inspection::encode_inspected(inspected),
        Response::Attached(attached) => Wire::SourceAttached(deliveries::encode_attached(attached)),
        Response::Remote(response) => remotes::encode_response(response),
    };
    v1::Reply { answer: Some(response) }
}

fn encode_queue_response(response: leader::Response) -> Wire {
    use leader::Response;
    match response {
        Response::Done | Response::Forced { .. } | Response::Committed(_) => Wire::Done(v1::Done::default()),
        Response::Queues(queues) | Response::Found { page: queues, .. } => {
            Wire::Queues(v1::Queues { queues: queues.iter().map(encode_queue).collect() })
        }
        Response::Queue(view) => Wire::Queues(v1::Queues { queues: vec![encode_queue(&view)] }),
        Response::TemporaryQueue(name) => Wire::TemporaryQueue(v1::TemporaryQueue { name: name.to_string() }),
        Response::Recipient { key, is_topic, has_subscribers, order } => Wire::Recipient(v1::Recipient {
            public_key: key.map(|key| key.der().to_vec()).unwrap_or_default().into(),
            topic: is_topic,
            has_subscribers,
            order: order.map(|order| order.as_str().to_owned()).unwrap_or_default(),
        }),
        Response::Retried { messages } => Wire::Retried(v1::Retried { messages }),
        Response::Purged { removed, on_their_way } => Wire::Purged(v1::Purged { removed, on_their_way }),
        Response::Moved { moved, held, scheduled } => Wire::Moved(v1::Moved { moved, held, scheduled }),
        Response::Sent { ids, repeated } => Wire::Sent(v1::Sent::of(&ids, repeated)),
        Response::Reached(outcome) => Wire::Reached(sending::encode_reached(outcome)),
        Response::Staged { body } => Wire::Staged(v1::Staged { body: body.0 }),
        Response::Producer(ProducerPlace { epoch, next, mark }) => {
            Wire::Producer(v1::Producer { known: true, epoch, next, mark })
        }
        Response::UnknownProducer => Wire::Producer(v1::Producer::default()),
        Response::Received(message) => Wire::Received(Box::new(encode_received(*message))),
        Response::ReceivedMany(messages) => Wire::ReceivedMany(encode_batch(messages, None)),
        Response::Replayable(_)
        | Response::ReplayProgress(_)
        | Response::HeldPage(_)
        | Response::LoggedPage(_)
        | Response::GonePage(_)
        | Response::SendersChanged { .. } => {
            unreachable!("only the server runs a replay")
        }
        Response::Stalls(stalls) => Wire::Stalls(v1::Stalls { stalls: stalls.into_iter().map(encode_stall).collect() }),
        Response::Keys { keys, next } => {
            Wire::Keys(v1::Keys { keys: keys.into_iter().map(encode_key_view).collect(), next })
        }
        Response::NoMessage(held_up) => {
            Wire::NoMessage(v1::NoMessage { held_up: held_up.map(|id| id.to_string()).unwrap_or_default() })
        }
        Response::Peeked(messages) => {
            Wire::Peeked(v1::Peeked { messages: messages.into_iter().map(encode_received).collect(), searched: None })
        }
        Response::Searched(key) => {
            Wire::Peeked(v1::Peeked { messages: Vec::new(), searched: Some(super::receiving::encode_key(key)) })
        }
        Response::Groups { groups, older } => Wire::DeadLetterGroups(v1::DeadLetterGroups {
            groups: groups.into_iter().map(encode_group).collect(),
            older,
        }),
        Response::BodyPart(bytes) => Wire::BodyPart(v1::BodyPart { bytes }),
        Response::Voted(vote) => Wire::Voted(v1::Voted { vote: v1::PrepareVote::from(vote).into() }),
        Response::Branches(xids) => Wire::Branches(branches::encode_xids(&xids)),
        Response::Taken(taken) => Wire::Delivered(deliveries::encode_delivered(*taken)),
    }
}
