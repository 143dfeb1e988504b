//! Builds requests to the state machine without options, for its tests and the simulation.

use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::{PasswordPolicy, Properties, QueueName, Resource, ResourceKind, ResourceName, Xid};
use handfast_queue::Body;
use handfast_queue::leader::{Incoming, IncomingBundle, IncomingMessage, NewBody, NewMessage, Request};
use handfast_state_machine::{self as machine, Outbound, OutboundBundle, OutboundMessage};
use uuid::Uuid;

pub fn new_message(queue: QueueName, body: impl Into<Bytes>) -> NewMessage {
    NewMessage {
        queue,
        properties: Properties::default(),
        body: NewBody::Inline(body.into()),
        deliver: None,
        order_key: None,
        options: None,
        may_reply: false,
        signature: Default::default(),
        reserved_id: None,
        send_row: None,
    }
}

pub fn new_resource(name: ResourceName, kind: ResourceKind, address: &str, id: u128) -> Resource {
    Resource {
        name,
        kind,
        address: address.to_owned(),
        id: Uuid::from_u128(id),
        schema: String::new(),
        foreign_keys: false,
        passwords: PasswordPolicy::Bound,
    }
}

/// A receive that waits for a failed message instead of passing it (Q31).
pub fn receive_request(xid: Option<Xid>, queue: QueueName, wait: Duration) -> Request {
    Request::Receive { xid, queue, wait, passes_failed: false }
}

/// The same in a new transaction.
pub fn begin_receive_request(timeout: Duration, queue: QueueName, wait: Duration) -> machine::Request {
    machine::Request::BeginReceive { timeout, queue, wait, passes_failed: false, hold: false }
}

pub fn peek_request(queue: QueueName, limit: usize, body_bytes: usize) -> Request {
    Request::Peek { queue, selector: None, after: None, limit, body_bytes, held: false }
}

/// Moves `count` messages, or all.
pub fn move_request(name: QueueName, to: QueueName, count: Option<u64>) -> Request {
    let (since, before) = (None, None);
    Request::MoveQueue { name, to, count, since, before, received_by: None, discard_sends: false, within: None }
}

/// A delivery as its destination reads it. Its bodies must be inline.
pub fn incoming(outbound: Outbound) -> Incoming {
    let Outbound { source, queue, priority_level, leadership, follows, written, bundles } = outbound;
    let message = |message: OutboundMessage| {
        let Body::Inline(body) = message.body else { panic!("the body is not inline") };
        IncomingMessage {
            id: message.id,
            properties: message.properties,
            body: NewBody::Inline(body),
            age: message.age,
            deliver_in: message.deliver_in,
            due_date: message.due_date,
            order_key: message.order_key,
            options: message.options,
            class: message.class,
            since_commit: message.since_commit,
            path: message.path,
            addressee: message.addressee,
            topic: message.topic,
            is_moved: message.is_moved,
            orphan: message.orphan,
            too_large: 0,
            signature: Default::default(),
        }
    };
    let bundle = |OutboundBundle { first, last, messages }| IncomingBundle {
        first,
        last,
        messages: messages.into_iter().map(message).collect(),
        denied: None,
    };
    let bundles = bundles.into_iter().map(bundle).collect();
    Incoming { source, queue, priority_level, leadership, follows, written, bundles }
}
