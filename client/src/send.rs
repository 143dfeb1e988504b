//! Builds and sends `Send` requests. Small bodies are sent inline, and large bodies are staged first.

pub(crate) mod buffer;
pub(crate) mod copies;
pub(crate) mod express;
pub(crate) mod options;
pub(crate) mod producer;
pub(crate) mod replies;
pub(crate) mod sender;

use std::sync::Arc;

use bytes::Bytes;
use handfast_db::RollbackCause;
use handfast_protocol::limits::CHUNK_BYTES_MAX;
use handfast_protocol::{
    DeliveryOptions, MessageId, MessageInvalid, NameError, ProducerSequence, Timestamp, check_order_key, is_msmq_name,
};
use handfast_wire::v1::new_message::Deliver;
use handfast_wire::{Malformed, encode_options, v1};

use crate::body;
use crate::error::{Cause, RequestError};
use crate::limits::SEND_BYTES_MAX;
use crate::message::Message;
use crate::send::buffer::SendBuffer;
use crate::send::copies::Copies;
use crate::session::{Ask, Pending, Session, expect_response, message_weight};

/// An error from sending messages.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum SendError {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("message {index} of the send cannot be accepted: {cause}")]
    Message { index: usize, cause: MessageInvalid },
    #[error(
        "the messages of one send have {bytes} bytes; at most {SEND_BYTES_MAX} are allowed. Send fewer at a time, or send them one by one in a transaction"
    )]
    TooLarge { bytes: usize },
    #[error("the send has {messages} messages, but {keys} keys; give one key or None for each message")]
    KeyCount { keys: usize, messages: usize },
    #[error("the transaction can only be rolled back: {0}")]
    RollbackOnly(RollbackCause),
}

impl From<NameError> for SendError {
    fn from(error: NameError) -> SendError {
        SendError::Request(error.into())
    }
}

impl SendError {
    /// Returns whether a later retry may succeed and cannot create duplicates.
    pub fn is_retryable(&self) -> bool {
        match self {
            SendError::Request(error @ RequestError::Refused(_)) => error.is_retryable() && !error.may_have_happened(),
            SendError::Request(error) => error.is_retryable(),
            SendError::RollbackOnly(cause) => cause.is_retryable(),
            SendError::Message { .. } | SendError::TooLarge { .. } | SendError::KeyCount { .. } => false,
        }
    }

    /// Returns whether the server may have accepted the messages. If so, an enclosing transaction can only roll back.
    pub fn may_have_happened(&self) -> bool {
        matches!(self, SendError::Request(error) if error.may_have_happened())
    }
}

/// Transient errors are attributed to the server.
impl From<SendError> for RollbackCause {
    fn from(error: SendError) -> RollbackCause {
        match error {
            SendError::RollbackOnly(cause) => cause,
            error if error.is_retryable() || error.may_have_happened() => {
                RollbackCause::Server { reason: error.to_string() }
            }
            error => RollbackCause::Send { error: error.to_string() },
        }
    }
}

/// The result of a send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sent {
    /// One id for each message. For a list of queues, these are the ids of the copies in the first queue.
    pub ids: Vec<MessageId>,
    /// True if the server deduplicated the send by its producer sequence number or idempotency key
    /// ([`SendOptions::once`](crate::SendOptions::once)). `ids` then holds the original ids, or is empty if the server
    /// no longer retains them.
    pub repeated: bool,
}

/// The transaction, producer or pipeline that a send belongs to.
#[derive(Debug, Clone, Default)]
pub struct Envelope {
    pub transaction: Option<v1::Transaction>,
    pub producer: Option<ProducerSequence>,
    /// The pipeline id, or 0. After one send in a pipeline is refused, all later sends are refused.
    pub line: u64,
    /// The idempotency key, or an empty string.
    pub once: String,
    pub express: bool,
}

/// The delivery times of the messages of one send.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Schedule {
    #[default]
    Now,
    All(Deliver),
    /// In the order of the messages.
    Each(Vec<Option<Timestamp>>),
}

/// The order keys of the messages of one send.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Keys {
    #[default]
    None,
    All(String),
    /// In the order of the messages.
    Each(Vec<Option<String>>),
}

/// Messages in the form of one request. They are converted before the first await, which keeps the futures small.
#[derive(Debug)]
pub struct Outgoing {
    wire: Vec<v1::NewMessage>,
    /// Bodies that do not fit into a frame, each with the index of its message.
    apart: Vec<(usize, Bytes)>,
    /// The number of messages that the caller has given. For a list of queues, `wire` repeats them for each.
    per_queue: usize,
    /// The idempotency key of a send in a transaction, or an empty string. With one, it needs a request of its own.
    pub once: String,
}

impl Outgoing {
    /// Checks and converts the messages for a queue, or for each queue of a list.
    pub fn to(queue: &str, messages: impl ExactSizeIterator<Item = Message>) -> Result<Outgoing, SendError> {
        if is_msmq_name(queue) {
            return Copies::new(queue, messages.collect())?.into_outgoing();
        }
        Outgoing::of(messages.map(|message| (queue, message)))
    }

    /// Checks and converts all of `messages`, whose queues need no translation.
    pub fn of<Q: Into<String>>(messages: impl ExactSizeIterator<Item = (Q, Message)>) -> Result<Outgoing, SendError> {
        let (mut wire, mut apart) = (Vec::with_capacity(messages.len()), Vec::new());
        let mut bytes = 0;
        for (index, (queue, message)) in messages.enumerate() {
            message.check().map_err(|cause| SendError::Message { index, cause })?;
            let content = if message.body.len() <= CHUNK_BYTES_MAX {
                v1::new_message::Content::Body(message.body)
            } else {
                apart.push((index, message.body));
                v1::new_message::Content::StagedBody(0)
            };
            let properties = Some(message.properties.into());
            let (queue, content) = (queue.into(), Some(content));
            let message = v1::NewMessage { queue, properties, content, ..v1::NewMessage::default() };
            bytes += message_weight(&message);
            wire.push(message);
        }
        if bytes > SEND_BYTES_MAX {
            return Err(SendError::TooLarge { bytes });
        }
        Ok(Outgoing { apart, ..Outgoing::of_checked(wire) })
    }

    pub fn of_checked(wire: Vec<v1::NewMessage>) -> Outgoing {
        Outgoing { per_queue: wire.len(), wire, apart: Vec::new(), once: String::new() }
    }

    /// Returns `None`, and keeps the messages, if they need a request of their own.
    pub(crate) fn move_to(&mut self, buffer: &mut SendBuffer) -> Option<Sent> {
        if !self.apart.is_empty() || !self.once.is_empty() {
            return None;
        }
        let mut ids = buffer.append(&mut self.wire)?;
        ids.truncate(self.per_queue);
        Some(Sent { ids, repeated: false })
    }

    pub(crate) fn set_send_row(&mut self, number: u32) {
        self.wire.iter_mut().for_each(|message| message.send_row = number);
    }

    pub fn with_per_queue(self, per_queue: usize) -> Outgoing {
        Outgoing { per_queue, ..self }
    }

    /// Returns each copy with the index of its message in the send.
    fn copies(&mut self) -> impl Iterator<Item = (usize, &mut v1::NewMessage)> {
        (0..self.per_queue).cycle().zip(&mut self.wire)
    }

    pub fn deliver(mut self, schedule: &Schedule) -> Outgoing {
        for (index, message) in self.copies() {
            message.deliver = match schedule {
                Schedule::Now => None,
                Schedule::All(when) => Some(*when),
                Schedule::Each(times) => times.get(index).copied().flatten().map(|at| Deliver::DeliverAtMs(at.0)),
            };
        }
        self
    }

    /// Gives the messages their keys. The caller has checked that the server knows keys.
    pub fn keys(mut self, keys: &Keys) -> Result<Outgoing, SendError> {
        if let Keys::Each(keys) = keys
            && keys.len() != self.per_queue
        {
            return Err(SendError::KeyCount { keys: keys.len(), messages: self.per_queue });
        }
        for (index, message) in self.copies() {
            let key = match keys {
                Keys::None => break,
                Keys::All(key) => key,
                Keys::Each(keys) => match &keys[index] {
                    Some(key) => key,
                    None => continue,
                },
            };
            check_order_key(key).map_err(|cause| SendError::Message { index, cause })?;
            message.order_key.clone_from(key);
        }
        Ok(self)
    }

    /// Gives each message the options `all`, or its own of `each` if there are none. The caller has checked that the server knows them.
    pub fn options(
        mut self,
        all: &DeliveryOptions,
        each: &[Option<Box<DeliveryOptions>>],
    ) -> Result<Outgoing, SendError> {
        let all = Some(all).filter(|all| !all.is_empty());
        for (index, message) in self.copies() {
            let options = all.or_else(|| each.get(index)?.as_deref());
            options.map_or(Ok(()), DeliveryOptions::check).map_err(|cause| SendError::Message { index, cause })?;
            message.options = encode_options(options);
        }
        Ok(self)
    }

    /// The messages, if no body has to be staged.
    pub fn whole(self) -> Result<Vec<v1::NewMessage>, Outgoing> {
        if self.apart.is_empty() { Ok(self.wire) } else { Err(self) }
    }

    /// Stages the large bodies. The messages must then be sent on the same connection, whose generation is returned.
    pub async fn staged(self, session: &Session) -> Result<(Vec<v1::NewMessage>, Option<u64>), SendError> {
        let Outgoing { mut wire, apart, .. } = self;
        let connection = session.connection().await?;
        for (index, body) in apart {
            let rejected = wire[index].options.as_ref().is_some_and(|options| options.rejected.is_some());
            let staged = body::stage(session, &connection, body, rejected).await?;
            wire[index].content = Some(v1::new_message::Content::StagedBody(staged));
        }
        Ok((wire, Some(connection.generation)))
    }
}

/// Sends all of the messages or none.
pub async fn send(session: &Session, envelope: Envelope, messages: Outgoing) -> Result<Sent, SendError> {
    start(session, envelope, messages, None).await?.sent(session).await
}

/// A send that is queued and not answered yet.
#[derive(Debug)]
#[must_use = "the answer says whether it was sent"]
pub struct Started {
    answer: Pending,
    /// The number of its messages.
    count: usize,
    /// The number of ids that the caller gets.
    per_queue: usize,
    /// No transaction, producer or id keeps a repetition from sending the messages twice.
    is_unprotected: bool,
}

/// Stages the bodies that do not fit into a frame and queues the request, but does not wait for its answer. With `on`, the
/// request goes out on that connection or not at all.
pub async fn start(
    session: &Session,
    envelope: Envelope,
    messages: Outgoing,
    on: Option<u64>,
) -> Result<Started, SendError> {
    let per_queue = messages.per_queue;
    let (wire, staged) = match messages.whole() {
        Ok(wire) => (wire, None),
        Err(outgoing) => Box::pin(outgoing.staged(session)).await?,
    };
    let count = wire.len();
    let producer = envelope.producer.map(|sequence| v1::ProducerSequence {
        producer: sequence.producer.as_str().to_owned(),
        epoch: sequence.epoch,
        sequence: sequence.sequence,
        mark: sequence.mark,
    });
    let Envelope { transaction, line, once, express, .. } = envelope;
    let is_unprotected = transaction.is_none() && producer.is_none() && once.is_empty();
    let ask = Ask::Send(v1::Send { transaction, producer, messages: wire, line, once, express });
    Ok(Started { answer: session.start_ask(ask, on.or(staged)).await?, count, per_queue, is_unprotected })
}

impl Started {
    pub async fn sent(self, session: &Session) -> Result<Sent, SendError> {
        let answer = self.answer.await.map_err(|error| match error {
            RequestError::Lost { server, cause } if self.is_unprotected && !matches!(cause, Cause::Replaced) => {
                RequestError::Lost { server, cause: Cause::Unconfirmed(Arc::new(cause)) }
            }
            error => error,
        })?;
        let sent = expect_response!(session, answer, Sent, "send")?;
        let mut ids = sent.message_ids(self.count).map_err(|malformed| session.unreadable(malformed))?;
        ids.truncate(self.per_queue);
        Ok(Sent { ids, repeated: sent.repeated_send })
    }
}

/// The id of the one message that was sent.
pub fn single(session: &Session, ids: &[MessageId]) -> Result<MessageId, SendError> {
    let id = ids.first().copied();
    id.ok_or_else(|| session.unreadable(Malformed::Missing("ids")).into())
}
