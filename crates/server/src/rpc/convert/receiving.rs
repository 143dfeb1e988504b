//! Receiving: receives, peeks, body parts, exclusive readers and moves of received messages.

use std::time::Duration;

use handfast_protocol::limits::{
    CHUNK_BYTES_MAX, ERROR_TEXT_BYTES_MAX, IDS_PER_MESSAGE_MAX, PREFETCH_MAX, RECEIVE_MESSAGES_MAX,
};
use handfast_protocol::{MessageId, QueueName, Selector, check_order_key};
use handfast_queue::leader::{self, Batch, Blocked, KeyView, MoveTarget, Received};
use handfast_queue::{BodyId, MessageKey, QueueId};
use handfast_state_machine::Request;
use handfast_wire::{Malformed, encode_class, encode_options, v1};

use super::branches::{required_transaction, transaction};
use super::transactions::timeout_of;

/// The maximum number of messages that one peek returns.
const PEEK_MAX: usize = 1000;

pub fn receive(wire: v1::Receive) -> Result<Request, Malformed> {
    let v1::Receive { transaction: within, begin, queue, wait_ms, passes_failed } = wire;
    let wait = Duration::from_millis(wait_ms);
    Ok(match begin {
        None => Request::Queue(leader::Request::Receive {
            xid: transaction(within)?,
            queue: QueueName::to_read(queue)?,
            wait,
            passes_failed,
        }),
        Some(_) if within.is_some() => return Err(Malformed::BeginInTransaction),
        Some(begin) => Request::BeginReceive {
            timeout: timeout_of(&begin)?,
            queue: QueueName::to_read(queue)?,
            wait,
            passes_failed,
            hold: begin.hold,
        },
    })
}

pub fn receive_many(wire: v1::ReceiveMany) -> Result<Request, Malformed> {
    let v1::ReceiveMany {
        transaction: within,
        begin,
        queue,
        wait_ms,
        max,
        order_key,
        passes_failed,
        transactions,
        bytes_max,
        selector,
        ids_per_message,
    } = wire;
    let (queue, wait, max) = (QueueName::to_read(queue)?, Duration::from_millis(wait_ms), max as usize);
    if !(1..=RECEIVE_MESSAGES_MAX).contains(&max) {
        return Err(Malformed::ReceiveCount(max));
    }
    let order_key = Some(order_key).filter(|key| !key.is_empty());
    order_key.as_ref().map_or(Ok(()), check_order_key)?;
    let selector = selector_of(&selector)?;
    if order_key.is_some() && selector.is_some() {
        return Err(Malformed::KeyAndSelector);
    }
    if ids_per_message > IDS_PER_MESSAGE_MAX || ids_per_message > 0 && (begin.is_none() || transactions > 0) {
        return Err(Malformed::ReservedIds);
    }
    let takes_any = order_key.is_none() && selector.is_none();
    let mut batch = Batch { order_key, selector, passes_failed, ids_per_message, ..Batch::of(max) };
    let transactions = transactions as usize;
    let is_ahead = (1..=PREFETCH_MAX).contains(&transactions) && wait.is_zero() && takes_any;
    Ok(match begin {
        Some(begin) if is_ahead && within.is_none() && !begin.after.is_empty() => {
            if bytes_max > 0 {
                batch.bytes_max = batch.bytes_max.min(bytes_max as usize);
            }
            let (after, timeout) = (begin.after.parse()?, Duration::from_millis(begin.timeout_ms));
            Request::BeginAhead { after, transactions, timeout, queue, batch, hold: begin.hold }
        }
        _ if transactions > 0 || bytes_max > 0 => return Err(Malformed::ReceiveAhead),
        None => Request::Queue(leader::Request::ReceiveMany { xid: required_transaction(within)?, queue, wait, batch }),
        Some(_) if within.is_some() => return Err(Malformed::BeginInTransaction),
        Some(begin) => Request::BeginReceiveMany { timeout: timeout_of(&begin)?, queue, wait, batch, hold: begin.hold },
    })
}

fn selector_of(text: &str) -> Result<Option<Selector>, Malformed> {
    Ok((!text.is_empty()).then(|| text.parse()).transpose()?)
}

pub fn list_keys(wire: v1::ListKeys) -> Result<leader::Request, Malformed> {
    let v1::ListKeys { queue, blocked, after, limit } = wire;
    Ok(leader::Request::ListKeys { queue: QueueName::new(queue)?, blocked, after, limit: limit as usize })
}

pub fn receive_at(wire: v1::ReceiveAt) -> Result<leader::Request, Malformed> {
    let MessageKey { priority_level, sequence, .. } = message_key(wire.place.ok_or(Malformed::Missing("place"))?);
    let xid = required_transaction(wire.transaction)?;
    Ok(leader::Request::ReceiveAt { xid, queue: QueueName::to_read(wire.queue)?, place: (priority_level, sequence) })
}

pub fn peek(wire: v1::Peek) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::Peek {
        queue: QueueName::to_read(wire.queue)?,
        selector: selector_of(&wire.selector)?,
        after: wire.after.map(message_key),
        limit: (wire.limit as usize).min(PEEK_MAX),
        body_bytes: (wire.body_bytes as usize).min(CHUNK_BYTES_MAX),
        held: wire.held,
    })
}

pub fn peek_next(wire: v1::PeekNext) -> Result<leader::Request, Malformed> {
    let v1::PeekNext { queue, after, held, wait_ms, in_order } = wire;
    let (queue, wait) = (QueueName::to_read(queue)?, Duration::from_millis(wait_ms));
    Ok(leader::Request::PeekNext { queue, after: after.map(message_key), held, wait, in_order })
}

pub fn peek_back(wire: v1::PeekBack) -> Result<leader::Request, Malformed> {
    let MessageKey { priority_level, sequence, .. } = message_key(wire.before.ok_or(Malformed::Missing("before"))?);
    Ok(leader::Request::PeekBack {
        queue: QueueName::to_read(wire.queue)?,
        before: (priority_level, sequence),
        limit: (wire.limit as usize).min(PEEK_MAX),
        body_bytes: (wire.body_bytes as usize).min(CHUNK_BYTES_MAX),
        held: wire.held,
    })
}

pub fn read_body(wire: v1::ReadBody) -> leader::Request {
    leader::Request::ReadBody { body: BodyId(wire.body), part: wire.part }
}

pub fn open_exclusive(wire: v1::OpenExclusive) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::OpenExclusive { queue: QueueName::new(wire.queue)?, wait: Duration::from_millis(wire.wait_ms) })
}

pub fn close_exclusive(wire: v1::CloseExclusive) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::CloseExclusive { queue: QueueName::new(wire.queue)? })
}

pub fn move_received(wire: v1::MoveMessage) -> Result<leader::Request, Malformed> {
    use v1::move_message::To;
    let xid = required_transaction(wire.transaction)?;
    let (id, from) = (wire.id.parse::<MessageId>()?, message_key(wire.key.ok_or(Malformed::Missing("key"))?));
    let way = match wire.to.ok_or(Malformed::Missing("to"))? {
        To::Queue(queue) => MoveTarget::To(QueueName::new(queue)?),
        To::Rejected(mut error) => {
            error.truncate(error.floor_char_boundary(ERROR_TEXT_BYTES_MAX));
            MoveTarget::Rejected(error)
        }
    };
    Ok(leader::Request::MoveReceived { xid, id, from, way })
}

pub fn message_key(wire: v1::MessageKey) -> MessageKey {
    let priority_level = u8::try_from(wire.band).unwrap_or(u8::MAX);
    MessageKey { queue: QueueId(wire.queue), priority_level, sequence: wire.sequence }
}

pub fn encode_received(received: Received) -> v1::Received {
    let Received {
        key,
        queue,
        message,
        apart,
        body_length,
        held_by,
        deliver_at,
        due_date: _,
        journaled,
        topic,
        order_key,
        options,
        class,
        deliveries,
        maybe_redelivered,
        retry,
        follows,
        old_rank,
    } = received;
    let (received_at_ms, transaction) =
        journaled.map(|(at, transaction)| (Some(at.0), transaction)).unwrap_or_default();
    v1::Received {
        // Name the whole queue even for a message in one of its parts, because released clients do not know parts.
        queue: queue.whole().as_str().to_owned(),
        id: message.id.to_string(),
        key: Some(encode_key(key)),
        properties: Some(message.properties.into()),
        body: message.body,
        apart_body: apart.map_or(0, |(body, _)| body.0),
        body_length,
        attempts: message.attempts,
        abandoned: message.abandoned,
        sent_at_ms: message.sent_at.0,
        arrived_at_ms: message.arrived_at.0,
        dead_letter: message.dead_letter.map(v1::DeadLetter::from),
        deliveries,
        maybe_redelivered,
        retry: retry.map(|retry| Box::new(encode_retry(*retry))),
        follows: follows.map(|key| Box::new(encode_key(*key))),
        old_rank,
        begun: None,
        held_by: held_by.map(|xid| xid.to_string()).unwrap_or_default(),
        deliver_at_ms: deliver_at.map(|at| at.0),
        received_at_ms,
        transaction,
        topic: topic.map(|topic| topic.to_string()).unwrap_or_default(),
        order_key: order_key.unwrap_or_default(),
        options: encode_options(options.as_deref()),
        acknowledgment_class: encode_class(class),
        class_number: class.map_or(0, |class| class.number().into()),
    }
}

pub fn encode_retry(leader::Retry { error, failures, next_try_at }: leader::Retry) -> v1::Retry {
    v1::Retry { error, failures, next_try_at_ms: next_try_at.map(|at| at.0) }
}

pub fn encode_batch(messages: Vec<Received>, begun: Option<v1::Begun>) -> v1::ReceivedMany {
    v1::ReceivedMany { messages: messages.into_iter().map(encode_received).collect(), begun, reserved_ids: None }
}

pub fn encode_key_view(view: KeyView) -> v1::Key {
    let blocked = view.blocked.map(|blocked| match blocked {
        Blocked::Held(xid) => v1::key::Blocked::HeldBy(xid.to_string()),
        Blocked::InDoubt(xid) => v1::key::Blocked::InDoubt(xid.to_string()),
        Blocked::Retry(at) => v1::key::Blocked::RetryAtMs(at.0),
    });
    v1::Key { key: view.key, messages: view.messages, since_ms: view.since.0, blocked }
}

pub fn encode_key(key: MessageKey) -> v1::MessageKey {
    v1::MessageKey { queue: key.queue.0, band: u32::from(key.priority_level), sequence: key.sequence }
}
