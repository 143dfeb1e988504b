//! JSON records for messages and dead letters.

use std::marker::PhantomData;
use std::time::Duration;

use handfast_admin::{DeadLetterGroup, FoundMessage};
use handfast_client::{AcknowledgmentClass, Bytes, QueuePosition, Received, Retry, Signer};
use serde::Serialize;
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use crate::encoded::Encoded;

#[derive(Debug, Serialize, ToSchema)]
struct HeaderRecord {
    name: String,
    value: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_encoding: Option<&'static str>,
}

#[derive(Debug, Serialize, ToSchema)]
#[must_use]
pub struct MessageRecord {
    id: String,
    label: String,
    body: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    body_encoding: Option<&'static str>,
    attempts: u32,
    abandoned: u32,
    /// How often the message has returned to its queue under the current leader, whatever the cause.
    deliveries: u32,
    /// Whether the message may have been delivered before.
    redelivered: bool,
    priority: u8,
    correlation_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    correlation_id_encoding: Option<&'static str>,
    response_queue: Option<String>,
    time_to_be_received_ms: Option<u64>,
    drop_expired: bool,
    headers: Vec<HeaderRecord>,
    lookup_id: u64,
    place: String,
    sent_at: String,
    arrived_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    held_by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deliver_at: Option<String>,
    /// The order key.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// In a peek, the place of the message before this one in its key, if that is listed later.
    #[serde(skip_serializing_if = "Option::is_none")]
    follows: Option<String>,
    /// The events that the sender wants acknowledged, such as `reach,failures`.
    #[serde(skip_serializing_if = "Option::is_none")]
    acknowledge: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    acknowledge_to: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    acknowledge_body: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    boundary: Option<BoundaryRecord>,
    #[serde(skip_serializing_if = "Option::is_none")]
    time_to_reach_queue_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    journal: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dead_letter_at_source: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    trace_to: Option<String>,
    /// The class of an acknowledgment.
    #[serde(skip_serializing_if = "Option::is_none")]
    class: Option<&'static str>,
    /// MSMQ's number for that class.
    #[serde(skip_serializing_if = "Option::is_none")]
    class_number: Option<u16>,
    /// The topic that made this copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    /// The id of the key for which the body is encrypted.
    #[serde(skip_serializing_if = "Option::is_none")]
    encrypted_for: Option<String>,
    /// Who has signed the message. Only the command line verifies signatures.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(ignore)]
    signer: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(ignore)]
    nonce: Option<String>,
    #[serde(flatten)]
    #[schema(value_type = DeadLetterFields)]
    dead_letter: Option<DeadLetterRecord>,
    #[serde(flatten)]
    #[schema(value_type = JournalFields)]
    journaled: Option<JournalRecord>,
    #[serde(flatten)]
    #[schema(value_type = RetryFields)]
    retry: Option<RetryRecord>,
}

/// The additional fields of a message that is being retried.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RetryRecord {
    last_error: String,
    /// Includes failures that count toward no limit.
    failures: u32,
    next_try_at: Option<String>,
}

impl From<Retry> for RetryRecord {
    fn from(Retry { error, failures, next_try_at, .. }: Retry) -> RetryRecord {
        RetryRecord { last_error: error, failures, next_try_at: next_try_at.map(|at| at.to_string()) }
    }
}

/// The place of a message in the transaction that has sent it.
#[derive(Debug, Serialize, ToSchema)]
struct BoundaryRecord {
    /// The id of the transaction's first message.
    transaction: String,
    first: bool,
    last: bool,
}

/// The additional fields of a message in a journal.
#[derive(Debug, Serialize, ToSchema)]
struct JournalRecord {
    queue: String,
    received_at: String,
    transaction: String,
}

/// The schema of `T` with every field optional, for fields that most messages do not have.
struct Rare<T>(PhantomData<T>);

type DeadLetterFields = Rare<DeadLetterRecord>;
type RetryFields = Rare<RetryRecord>;
type JournalFields = Rare<JournalRecord>;

impl<T: ToSchema> ToSchema for Rare<T> {}

impl<T: ToSchema> PartialSchema for Rare<T> {
    fn schema() -> RefOr<Schema> {
        let mut schema = T::schema();
        if let RefOr::T(Schema::Object(fields)) = &mut schema {
            fields.required.clear();
        }
        schema
    }
}

/// The additional fields of a dead letter.
#[derive(Debug, Serialize, ToSchema)]
struct DeadLetterRecord {
    queue: String,
    reason: &'static str,
    error: String,
    dead_at: String,
}

impl From<&Received> for MessageRecord {
    fn from(received: &Received) -> MessageRecord {
        let message = &received.message;
        let properties = &message.properties;
        let (body, correlation_id) = (Encoded::new(&message.body), Encoded::new(&properties.correlation_id));
        let header = |(name, value): &(String, Bytes)| {
            let value = Encoded::new(value);
            HeaderRecord { name: name.clone(), value: value.text, value_encoding: value.encoding }
        };
        let dead_letter = message.dead_letter.as_ref().map(|letter| DeadLetterRecord {
            queue: letter.queue.to_string(),
            reason: letter.reason.as_str(),
            error: letter.error.clone(),
            dead_at: letter.dead_at.to_string(),
        });
        let millis = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        let delivery = received.delivery.as_deref().cloned().unwrap_or_default();
        MessageRecord {
            id: message.id.to_string(),
            label: properties.label.clone(),
            body: body.text,
            body_encoding: body.encoding,
            attempts: message.attempts,
            abandoned: message.abandoned,
            deliveries: received.deliveries(),
            redelivered: received.redelivered(),
            priority: properties.priority.get(),
            correlation_id: correlation_id.text,
            correlation_id_encoding: correlation_id.encoding,
            response_queue: properties.response_queue.as_ref().map(ToString::to_string),
            time_to_be_received_ms: properties.time_to_be_received.map(millis),
            drop_expired: properties.drop_expired,
            headers: properties.extension.iter().map(header).collect(),
            lookup_id: message.lookup_id,
            place: received.place.to_string(),
            sent_at: message.sent_at.to_string(),
            arrived_at: message.arrived_at.to_string(),
            held_by: None,
            deliver_at: received.deliver_at.map(|at| at.to_string()),
            key: received.order_key.clone(),
            acknowledge: delivery.acknowledge_to.is_some().then(|| delivery.acknowledge.to_string()),
            acknowledge_to: delivery.acknowledge_to.as_ref().map(ToString::to_string),
            acknowledge_body: delivery.acknowledge_body.then_some(true),
            boundary: delivery.boundary.map(|boundary| BoundaryRecord {
                transaction: handfast_client::MessageId { ordinal: boundary.transaction, ..message.id }.to_string(),
                first: boundary.is_first,
                last: boundary.is_last,
            }),
            time_to_reach_queue_ms: delivery.time_to_reach_queue.map(millis),
            journal: delivery.journal.then_some(true),
            dead_letter_at_source: delivery.dead_letter_at_source.then_some(true),
            trace_to: delivery.trace_to.as_ref().map(ToString::to_string),
            class: received.acknowledgment_class.map(AcknowledgmentClass::as_str),
            class_number: received.acknowledgment_class.map(AcknowledgmentClass::number),
            topic: received.topic.clone(),
            encrypted_for: received.encrypted_for().map(|key| key.to_string()),
            signer: None,
            nonce: None,
            retry: None,
            follows: None,
            dead_letter,
            journaled: received.journaled.as_ref().map(|journaled| JournalRecord {
                queue: received.queue.to_string(),
                received_at: journaled.received_at.to_string(),
                transaction: journaled.transaction.clone(),
            }),
        }
    }
}

impl MessageRecord {
    /// Sets the result of verifying the message's signature.
    pub fn signed_by(self, signer: Option<&Signer>) -> MessageRecord {
        let (signer, nonce) = signer.map(|signer| (signer.name.clone(), signer.nonce.to_string())).unzip();
        MessageRecord { signer, nonce, ..self }
    }

    /// Sets what a peek says about the message's failures.
    pub fn retrying(self, retry: Option<Retry>) -> MessageRecord {
        MessageRecord { retry: retry.map(RetryRecord::from), ..self }
    }

    /// See [`PeekedMessage::follows_later`](handfast_client::PeekedMessage::follows_later).
    pub fn following(self, place: Option<QueuePosition>) -> MessageRecord {
        MessageRecord { follows: place.map(|place| place.to_string()), ..self }
    }

    /// Sets the transaction that has locked the message, if any.
    pub fn held_by(self, transaction: Option<&str>) -> MessageRecord {
        MessageRecord { held_by: transaction.map(str::to_owned), ..self }
    }
}

/// A message that a search has found.
#[derive(Debug, Serialize, ToSchema)]
pub struct FoundMessageRecord {
    /// The queue, or a subqueue such as `orders+later`.
    queue: String,
    place: String,
    id: String,
    label: String,
    correlation_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    correlation_id_encoding: Option<&'static str>,
    body_bytes: u64,
    arrived_at: String,
    /// The transaction that holds the message.
    held_by: Option<String>,
}

impl From<FoundMessage> for FoundMessageRecord {
    fn from(FoundMessage { queue, peeked, .. }: FoundMessage) -> FoundMessageRecord {
        let message = peeked.message.message;
        let correlation_id = Encoded::new(&message.properties.correlation_id);
        FoundMessageRecord {
            queue,
            place: peeked.place.to_string(),
            id: message.id.to_string(),
            label: message.properties.label,
            correlation_id: correlation_id.text,
            correlation_id_encoding: correlation_id.encoding,
            body_bytes: peeked.body_length,
            arrived_at: message.arrived_at.to_string(),
            held_by: peeked.held_by,
        }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct MessageRemoved<'a> {
    pub queue: &'a str,
    pub id: String,
    /// The number of messages that were removed, which is 1.
    pub removed: u64,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct DeadLettersReturned {
    /// The number of dead letters that were returned to their queues.
    pub returned: u64,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct DeadLettersDiscarded {
    /// The number of dead letters that were discarded.
    pub discarded: u64,
}

/// A group of dead letters that have the same cause.
#[derive(Debug, Serialize, ToSchema)]
pub struct DeadLetterGroupRecord {
    group: String,
    queue: String,
    reason: &'static str,
    error: String,
    messages: u64,
    first_at: String,
    last_at: String,
    rests_in: String,
}

impl From<DeadLetterGroup> for DeadLetterGroupRecord {
    fn from(group: DeadLetterGroup) -> DeadLetterGroupRecord {
        DeadLetterGroupRecord {
            group: group.group,
            queue: group.queue.to_string(),
            reason: group.reason.as_str(),
            error: group.error,
            messages: group.messages,
            first_at: group.first_at.to_string(),
            last_at: group.last_at.to_string(),
            rests_in: group.rests_in.to_string(),
        }
    }
}
