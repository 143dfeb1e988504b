//! Sending: messages, staged bodies, producers and capacity reservations.

use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::limits::CHUNK_BYTES_MAX;
use handfast_protocol::{
    AcknowledgmentClass, MessageId, MessageInvalid, ProducerName, ProducerSequence, Properties, QueueName, Timestamp,
};
use handfast_queue::leader::{self, Deliver, NewBody, NewMessage, NewReply};
use handfast_queue::state::Settled;
use handfast_queue::{BodyId, Load};
use handfast_wire::{Malformed, decode_options, v1};

use super::branches::{required_transaction, transaction};
use super::receiving::message_key;

pub fn send(wire: v1::Send) -> Result<leader::Request, Malformed> {
    let v1::Send { transaction: by, producer, messages, line, once, express } = wire;
    let messages = new_messages(messages)?;
    if express {
        return match by {
            Some(_) => Err(Malformed::ExpressInTransaction),
            None if producer.is_some() || line > 0 || !once.is_empty() => Err(Malformed::ExpressCombined),
            None => Ok(leader::Request::SendExpress { messages }),
        };
    }
    if !once.is_empty() {
        if producer.is_some() {
            return Err(Malformed::OnceInTransaction);
        }
        let id = ProducerName::new(once).map_err(|invalid| Malformed::Once(invalid.0))?;
        return Ok(match transaction(by)? {
            Some(xid) => leader::Request::SendOnceIn { xid, id, messages },
            None => leader::Request::SendOnce { id, line, messages },
        });
    }
    if by.is_none() && producer.is_none() && line > 0 {
        return Ok(leader::Request::SendPipelined { line, messages });
    }
    let producer = producer.map(ProducerSequence::try_from).transpose()?;
    Ok(leader::Request::Send { xid: transaction(by)?, producer, messages })
}

pub fn reply(wire: v1::SendReply) -> Result<leader::Request, Malformed> {
    let request = (wire.request_id.parse()?, message_key(wire.request_key.ok_or(Malformed::Missing("request_key"))?));
    // The leader replaces this name. A send to it needs no permission.
    let message = v1::NewMessage {
        queue: QueueName::dead_letter().to_string(),
        ..wire.message.ok_or(Malformed::Missing("message"))?
    };
    let (xid, message) = (required_transaction(wire.transaction)?, new_message(message)?);
    Ok(leader::Request::SendReply(Box::new(NewReply { xid, request, message, needs_mark: true })))
}

pub fn stage_body(wire: v1::StageBody) -> Result<leader::Request, Malformed> {
    let body = (wire.body != 0).then_some(BodyId(wire.body));
    Ok(leader::Request::StageBody { body, bytes: chunk(wire.bytes)?, rejected: wire.rejected })
}

pub fn show_producer(wire: v1::ShowProducer) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::ShowProducer { producer: ProducerName::new(wire.producer)? })
}

pub fn reserve(wire: v1::AskRoom) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::ReserveCapacity {
        queue: QueueName::new(wire.queue)?,
        load: Load { messages: wire.messages, bytes: wire.bytes },
        wait: Duration::from_millis(wire.wait_ms),
    })
}

pub fn await_reached(wire: &v1::AwaitReached) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::AwaitReached { id: wire.id.parse()?, wait: Duration::from_millis(wire.wait_ms) })
}

pub fn encode_reached(outcome: Option<Settled>) -> v1::Reached {
    match outcome {
        None => v1::Reached { pending: true, ..v1::Reached::default() },
        Some(Settled { class: AcknowledgmentClass::ReachQueue, .. }) => v1::Reached::default(),
        Some(Settled { class, text, .. }) => v1::Reached { pending: false, failure: class.to_string(), text },
    }
}

pub fn discard(wire: v1::DiscardSends) -> Result<leader::Request, Malformed> {
    let ids = wire.ids.iter().map(|id| id.parse::<MessageId>()).collect::<Result<_, _>>()?;
    Ok(leader::Request::DiscardSends { xid: required_transaction(wire.transaction)?, ids })
}

pub fn cancel(wire: v1::CancelMessage) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::Cancel {
        xid: required_transaction(wire.transaction)?,
        queue: QueueName::new(wire.queue)?,
        id: wire.id.parse::<MessageId>()?,
    })
}

pub fn new_messages(wire: Vec<v1::NewMessage>) -> Result<Vec<NewMessage>, Malformed> {
    wire.into_iter().map(new_message).collect()
}

fn new_message(mut wire: v1::NewMessage) -> Result<NewMessage, Malformed> {
    use v1::new_message::Deliver as When;
    let queue = QueueName::new(std::mem::take(&mut wire.queue))?;
    let deliver = wire.deliver.take().map(|when| match when {
        When::DeliverAfterMs(millis) => Deliver::After(Duration::from_millis(millis)),
        When::DeliverAtMs(millis) => Deliver::At(Timestamp(millis)),
    });
    let order_key = take_order_key(&mut wire);
    let options = decode_options(wire.options.take())?;
    let reserved_id = (!wire.reserved_id.is_empty()).then(|| wire.reserved_id.parse()).transpose()?;
    let send_row = std::num::NonZeroU32::new(wire.send_row);
    let (properties, body) = content_of(wire)?;
    Ok(NewMessage {
        queue,
        properties,
        body,
        deliver,
        order_key,
        options,
        may_reply: false,
        signature: Default::default(),
        reserved_id,
        send_row,
    })
}

pub fn take_order_key(wire: &mut v1::NewMessage) -> Option<String> {
    (!wire.order_key.is_empty()).then(|| std::mem::take(&mut wire.order_key))
}

/// Decodes the properties and the body of a message.
pub fn content_of(wire: v1::NewMessage) -> Result<(Properties, NewBody), Malformed> {
    use v1::new_message::Content;
    let body = match wire.content {
        None => NewBody::Inline(Bytes::new()),
        Some(Content::Body(bytes)) => NewBody::Inline(chunk(bytes)?),
        Some(Content::StagedBody(body)) => NewBody::Staged(BodyId(body)),
    };
    let properties = Properties::try_from(wire.properties.unwrap_or_default())?;
    Ok((properties, body))
}

/// Checks the size of an inline body or a part. Larger bodies must be sent in parts (D11).
fn chunk(bytes: Bytes) -> Result<Bytes, Malformed> {
    if bytes.len() > CHUNK_BYTES_MAX {
        return Err(MessageInvalid::BodyTooLong { bytes: bytes.len() }.into());
    }
    Ok(bytes)
}
