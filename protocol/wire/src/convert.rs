//! Conversions between protobuf messages and the types of `handfast-protocol`. This is the single place where those
//! types are validated on their way in from the network.

use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::limits::ERROR_TEXT_BYTES_MAX;
use handfast_protocol::settings::SettingRow;
use handfast_protocol::{Blame, Bqual, Gtrid};
use handfast_protocol::{
    DeadLetter, GlobalId, GlobalIdError, Heuristic, IdTooLong, Message, MessageId, MessageIdError, MessageInvalid,
    PasswordPolicy, PrepareVote, Priority, ProducerName, ProducerNameError, ProducerSequence, Properties, QueueName,
    QueueNameError, RemoteNameError, Resource, ResourceName, ResourceNameError, SettingInvalid, Settings, Timestamp,
    UnknownClass, UnknownKind, UnknownReason, UserNameError, Xid,
};

use uuid::Uuid;

use crate::v1;

/// The error returned for a protobuf message with a missing or invalid field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Malformed {
    #[error("field {0} is missing")]
    Missing(&'static str),
    #[error("priority {0} is not 0 to 7")]
    Priority(u32),
    #[error("send rows {0} to {1} are not within 1 to {max}", max = handfast_protocol::marker::SEND_ROWS_MAX)]
    SendRows(u32, u32),
    #[error("{0} is not a prepare vote")]
    Vote(i32),
    #[error("{0} is not a kind of marker")]
    Marker(i32),
    #[error("a receive is in a transaction or begins one, not both")]
    BeginInTransaction,
    #[error("a receive returns 1 to {max} messages, not {0}", max = handfast_protocol::limits::RECEIVE_MESSAGES_MAX)]
    ReceiveCount(usize),
    #[error(
        "only a receive that begins one transaction reserves message ids, at most {max} for each message",
        max = handfast_protocol::limits::IDS_PER_MESSAGE_MAX
    )]
    ReservedIds,
    #[error(
        "only ReceiveMany begins transactions after another: 1 to {max} of them, without a wait, a key or a selector",
        max = handfast_protocol::limits::PREFETCH_MAX
    )]
    ReceiveAhead,
    #[error("an anchor belongs to within, and its token has 32 hexadecimal digits")]
    Anchor,
    #[error("a stall has at most 100 messages, and a checkpoint of at most 32 KiB")]
    StallTooLarge,
    #[error("{0}")]
    Issuer(String),
    #[error("more ids than the {count} messages of a send")]
    TooManyIds { count: usize },
    #[error("an id for --once is 1 to 128 bytes without control characters; this one is not: {0:?}")]
    Once(String),
    /// A producer's send has an idempotency key.
    #[error("a producer already sends exactly once; send without an idempotency key")]
    OnceInTransaction,
    #[error("messages of a transaction are always durable; send without express")]
    ExpressInTransaction,
    #[error("an express send cannot have a producer, an idempotency key or a pipeline; send without express")]
    ExpressCombined,
    #[error("{0} is not a set of events to acknowledge; the bits are 1, 2 and 4")]
    Events(u32),
    #[error(transparent)]
    Filter(#[from] handfast_protocol::FilterInvalid),
    #[error(transparent)]
    Selector(#[from] handfast_protocol::SelectorInvalid),
    #[error("a receive has a key or a selector, not both")]
    KeyAndSelector,
    #[error("a subscription on demand takes its filters from the subscriptions of its own topic; omit the conditions")]
    DemandWithFilter,
    #[error("too many subscriptions or filters for one step; change fewer topics at once")]
    TooManyFilters,
    #[error("this request cannot be combined with other changes")]
    NoChange,
    #[error("a coordinator can report only its own transactions as lost")]
    OthersTransaction,
    #[error("a resource id has 16 bytes, not {0}")]
    ResourceId(usize),
    #[error("{0:?} is no group of dead letters; see: handfast dead-letter groups")]
    Group(String),
    #[error("{0:?} is not the id of a connection, such as 4-1027; see: handfast connection list")]
    ConnectionId(String),
    #[error("{0:?} is not a position in a search; pass on what the previous page has returned")]
    SearchPosition(String),
    #[error("{0:?} is not the extent of a queue; pass on what the server has returned")]
    Extent(String),
    #[error("the search text is empty; give a message id, a part of a label or a correlation id")]
    EmptySearch,
    #[error("{action:?} is no action of the audit log; these are: {known}")]
    Action { action: String, known: String },
    #[error("{0}")]
    RemoteAddress(String),
    #[error("a public key is a P-256 key as SubjectPublicKeyInfo in DER")]
    PublicKey,
    #[error("a manager id has 16 bytes, not {0}")]
    ManagerId(usize),
    #[error(transparent)]
    Directory(#[from] handfast_protocol::directory::DirectoryInvalid),
    #[error(transparent)]
    KeyId(#[from] handfast_protocol::KeyIdError),
    #[error(transparent)]
    QueueName(#[from] QueueNameError),
    #[error(transparent)]
    ResourceName(#[from] ResourceNameError),
    #[error(transparent)]
    ResourceKind(#[from] UnknownKind),
    #[error(transparent)]
    ProducerName(#[from] ProducerNameError),
    #[error(transparent)]
    RemoteName(#[from] RemoteNameError),
    #[error(transparent)]
    UserName(#[from] UserNameError),
    #[error(transparent)]
    GlobalId(#[from] GlobalIdError),
    #[error(transparent)]
    MessageId(#[from] MessageIdError),
    #[error(transparent)]
    IdTooLong(#[from] IdTooLong),
    #[error(transparent)]
    Message(#[from] MessageInvalid),
    #[error(transparent)]
    Reason(#[from] UnknownReason),
    #[error(transparent)]
    Class(#[from] UnknownClass),
    #[error(transparent)]
    Setting(#[from] SettingInvalid),
}

impl From<&Resource> for v1::Resource {
    fn from(resource: &Resource) -> v1::Resource {
        v1::Resource {
            name: resource.name.as_str().to_owned(),
            kind: resource.kind.as_str().to_owned(),
            address: resource.address.clone(),
            resource_id: resource.id.into_bytes().to_vec().into(),
            schema: resource.schema.clone(),
            foreign_keys: Some(resource.foreign_keys),
            passwords_bound: resource.passwords.is_bound(),
            passwords_verified: resource.passwords == PasswordPolicy::Verified,
        }
    }
}

impl TryFrom<v1::Resource> for Resource {
    type Error = Malformed;

    fn try_from(wire: v1::Resource) -> Result<Resource, Malformed> {
        Ok(Resource {
            name: ResourceName::new(wire.name)?,
            kind: wire.kind.parse()?,
            address: wire.address,
            id: Uuid::from_slice(&wire.resource_id).map_err(|_| Malformed::ResourceId(wire.resource_id.len()))?,
            schema: wire.schema,
            // Peers at feature level 1 omit this field, and their clients always enforce foreign keys.
            foreign_keys: wire.foreign_keys.unwrap_or(true),
            passwords: match (wire.passwords_bound, wire.passwords_verified) {
                (_, true) => PasswordPolicy::Verified,
                (true, false) => PasswordPolicy::Bound,
                (false, false) => PasswordPolicy::Unbound,
            },
        })
    }
}

impl v1::Setting {
    pub fn all(settings: &Settings) -> Vec<v1::Setting> {
        let setting =
            |(row, value): (&SettingRow, &str)| v1::Setting { name: row.name.to_owned(), value: value.to_owned() };
        settings.changes().map(setting).collect()
    }

    /// Decodes the output of [`v1::Setting::all`]. Unknown settings are rejected.
    pub fn read(settings: &[v1::Setting]) -> Result<Settings, Malformed> {
        let read = |all: Settings, setting: &v1::Setting| all.set(&setting.name, &setting.value);
        Ok(settings.iter().try_fold(Settings::new(), read)?)
    }
}

impl v1::Blame {
    /// Reports a failure of unknown cause. Servers older than protocol version 7 treat it as no blame.
    pub fn unknown(error: String) -> v1::Blame {
        v1::Blame { kind: v1::blame::Kind::Unknown.into(), error: cut(error), ..v1::Blame::default() }
    }

    /// Reports a dropped transaction. Servers older than protocol version 23 count a message's first drop too.
    pub fn dropped() -> v1::Blame {
        v1::Blame { dropped: true, ..v1::Blame::unknown(String::new()) }
    }

    /// Reports an outage or a conflict. Servers older than protocol version 14 treat it as no blame.
    pub fn outage(error: String) -> v1::Blame {
        v1::Blame { kind: v1::blame::Kind::Outage.into(), error: cut(error), ..v1::Blame::default() }
    }

    /// A consumer's request to get its messages again after `delay`.
    pub fn postponed(delay: Duration) -> v1::Blame {
        let error = format!("the handler asked for a retry after {}", handfast_protocol::duration_text(delay));
        let retry_after_ms = Some(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX));
        v1::Blame { retry_after_ms, ..v1::Blame::unknown(error) }
    }
}

impl From<Blame> for v1::Blame {
    fn from(blame: Blame) -> v1::Blame {
        let (kind, error) = match blame {
            Blame::None => (v1::blame::Kind::None, String::new()),
            Blame::Message { error } => (v1::blame::Kind::Message, error),
            Blame::Reject { error } => (v1::blame::Kind::Reject, error),
        };
        v1::Blame { kind: kind.into(), error: cut(error), ..v1::Blame::default() }
    }
}

/// Truncates an error text to the length stored with a message, at a character boundary.
fn cut(mut error: String) -> String {
    error.truncate(error.floor_char_boundary(ERROR_TEXT_BYTES_MAX));
    error
}

impl From<&Xid> for v1::Xid {
    fn from(xid: &Xid) -> v1::Xid {
        v1::Xid {
            format_id: xid.format_id,
            gtrid: xid.gtrid.as_bytes().to_vec().into(),
            bqual: xid.bqual.as_bytes().to_vec().into(),
        }
    }
}

impl TryFrom<v1::Xid> for Xid {
    type Error = Malformed;

    fn try_from(xid: v1::Xid) -> Result<Xid, Malformed> {
        // Copy the bytes, because a branch outlives its request and a slice would keep the whole request in memory.
        let own = |part: &Bytes| Bytes::copy_from_slice(part);
        Ok(Xid { format_id: xid.format_id, gtrid: Gtrid::new(own(&xid.gtrid))?, bqual: Bqual::new(own(&xid.bqual))? })
    }
}

impl TryFrom<v1::Properties> for Properties {
    type Error = Malformed;

    fn try_from(wire: v1::Properties) -> Result<Properties, Malformed> {
        let priority = match wire.priority {
            None => Priority::default(),
            Some(value) => u8::try_from(value).ok().and_then(Priority::new).ok_or(Malformed::Priority(value))?,
        };
        let response_queue = match wire.response_queue {
            name if name.is_empty() => None,
            name => Some(QueueName::new(name)?),
        };
        let properties = Properties {
            label: wire.label,
            correlation_id: wire.correlation_id,
            response_queue,
            priority,
            time_to_be_received: wire.time_to_be_received_ms.map(Duration::from_millis),
            drop_expired: wire.drop_expired,
            extension: wire.extension.into_iter().map(|header| (header.name, header.value)).collect(),
        };
        properties.check()?;
        Ok(properties)
    }
}

impl From<Properties> for v1::Properties {
    fn from(properties: Properties) -> v1::Properties {
        let header = |(name, value)| v1::Header { name, value };
        v1::Properties {
            label: properties.label,
            correlation_id: properties.correlation_id,
            response_queue: properties.response_queue.map(|name| name.as_str().to_owned()).unwrap_or_default(),
            priority: Some(u32::from(properties.priority.get())),
            time_to_be_received_ms: properties
                .time_to_be_received
                .map(|span| u64::try_from(span.as_millis()).unwrap_or(u64::MAX)),
            drop_expired: properties.drop_expired,
            extension: properties.extension.into_iter().map(header).collect(),
        }
    }
}

impl TryFrom<v1::ProducerSequence> for ProducerSequence {
    type Error = Malformed;

    fn try_from(wire: v1::ProducerSequence) -> Result<ProducerSequence, Malformed> {
        let producer = ProducerName::new(wire.producer)?;
        Ok(ProducerSequence { producer, epoch: wire.epoch, sequence: wire.sequence, mark: wire.mark })
    }
}

impl From<DeadLetter> for v1::DeadLetter {
    fn from(dead: DeadLetter) -> v1::DeadLetter {
        v1::DeadLetter {
            queue: dead.queue.as_str().to_owned(),
            reason: dead.reason.as_str().to_owned(),
            error: dead.error,
            dead_at_ms: dead.dead_at.0,
        }
    }
}

impl TryFrom<v1::DeadLetter> for DeadLetter {
    type Error = Malformed;

    fn try_from(wire: v1::DeadLetter) -> Result<DeadLetter, Malformed> {
        Ok(DeadLetter {
            queue: QueueName::new(wire.queue)?,
            reason: wire.reason.parse()?,
            error: wire.error,
            dead_at: Timestamp(wire.dead_at_ms),
        })
    }
}

/// Decodes a received message. `body` is empty if the body is stored separately.
impl TryFrom<v1::Received> for Message {
    type Error = Malformed;

    fn try_from(wire: v1::Received) -> Result<Message, Malformed> {
        let key = wire.key.ok_or(Malformed::Missing("key"))?;
        Ok(Message {
            id: wire.id.parse::<MessageId>()?,
            lookup_id: key.sequence,
            properties: wire.properties.unwrap_or_default().try_into()?,
            body: wire.body,
            attempts: wire.attempts,
            abandoned: wire.abandoned,
            sent_at: Timestamp(wire.sent_at_ms),
            arrived_at: Timestamp(wire.arrived_at_ms),
            dead_letter: wire.dead_letter.map(DeadLetter::try_from).transpose()?,
        })
    }
}

impl From<PrepareVote> for v1::PrepareVote {
    fn from(vote: PrepareVote) -> v1::PrepareVote {
        match vote {
            PrepareVote::Commit => v1::PrepareVote::Commit,
            PrepareVote::ReadOnly => v1::PrepareVote::ReadOnly,
            PrepareVote::Rollback => v1::PrepareVote::Rollback,
        }
    }
}

impl TryFrom<v1::PrepareVote> for PrepareVote {
    type Error = Malformed;

    fn try_from(vote: v1::PrepareVote) -> Result<PrepareVote, Malformed> {
        match vote {
            v1::PrepareVote::Commit => Ok(PrepareVote::Commit),
            v1::PrepareVote::ReadOnly => Ok(PrepareVote::ReadOnly),
            v1::PrepareVote::Rollback => Ok(PrepareVote::Rollback),
            v1::PrepareVote::Unspecified => Err(Malformed::Vote(0)),
        }
    }
}

impl From<Option<Heuristic>> for v1::Heuristic {
    fn from(heuristic: Option<Heuristic>) -> v1::Heuristic {
        match heuristic {
            None => v1::Heuristic::None,
            Some(Heuristic::Commit) => v1::Heuristic::Commit,
            Some(Heuristic::Rollback) => v1::Heuristic::Rollback,
            Some(Heuristic::Mixed) => v1::Heuristic::Mixed,
            Some(Heuristic::Hazard) => v1::Heuristic::Hazard,
        }
    }
}

impl From<v1::Heuristic> for Option<Heuristic> {
    fn from(heuristic: v1::Heuristic) -> Option<Heuristic> {
        match heuristic {
            v1::Heuristic::None => None,
            v1::Heuristic::Commit => Some(Heuristic::Commit),
            v1::Heuristic::Rollback => Some(Heuristic::Rollback),
            v1::Heuristic::Mixed => Some(Heuristic::Mixed),
            v1::Heuristic::Hazard => Some(Heuristic::Hazard),
        }
    }
}

impl From<GlobalId> for v1::Transaction {
    fn from(id: GlobalId) -> v1::Transaction {
        v1::Transaction { name: Some(v1::transaction::Name::Gtrid(id.to_string())) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_xid_keeps_nothing_of_the_message_that_it_came_in() {
        let message = Bytes::from(vec![7; 1 << 20]);
        let wire = v1::Xid { format_id: 1, gtrid: message.slice(..16), bqual: message.slice(16..20) };
        let xid = Xid::try_from(wire).unwrap();
        assert_eq!((xid.gtrid.as_bytes(), xid.bqual.as_bytes()), (&[7; 16][..], &[7; 4][..]));
        assert!(message.is_unique());
    }

    #[test]
    fn an_error_text_is_cut_where_a_character_begins() {
        let blame = v1::Blame::from(Blame::Message { error: "ö".repeat(ERROR_TEXT_BYTES_MAX) + "x" });
        assert_eq!(blame.error, "ö".repeat(ERROR_TEXT_BYTES_MAX / 2));
        let odd = v1::Blame::from(Blame::Reject { error: format!("x{}", "ö".repeat(ERROR_TEXT_BYTES_MAX)) });
        assert_eq!(odd.error.len(), ERROR_TEXT_BYTES_MAX - 1);
        assert_eq!(odd.kind(), v1::blame::Kind::Reject);
    }
}
