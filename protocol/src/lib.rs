//! Value types shared by Handfast clients and servers.
//!
//! - Transactions: [`GlobalId`], [`Xid`], [`PrepareVote`] and [`Outcome`].
//! - Messages: [`Message`], [`MessageId`], [`Properties`], [`DeliveryOptions`] and [`DeadLetter`].
//! - Queues: [`QueueName`], [`QueueList`], [`settings`], the [`Filter`] of a subscription, and [`Selector`].
//! - Databases and services that take part in transactions: [`Resource`].
//! - Users and permissions: [`UserName`] and [`Rights`].
//! - Signed and encrypted messages: [`SignatureHeader`], [`EncodedKey`] and [`KeyId`].
//! - The addresses of a cluster: [`ServerList`].
//! - Machines, sites and public queues: [`directory`].
//!
//! The crate defines these types and their validation rules. It performs no I/O, never reads a clock and does not
//! depend on a wire format. The protobuf encoding is in `handfast-wire`.

#![cfg_attr(not(test), deny(clippy::disallowed_types, clippy::disallowed_methods, clippy::disallowed_macros))]

mod acknowledgment;
mod aside;
mod audit;
mod blame;
mod byte_count;
mod call;
mod caller;
mod condition;
mod dead_letter;
mod delivery_options;
pub mod directory;
mod duration;
mod filter;
mod gauge;
mod gtrid;
pub mod limits;
mod message;
mod msmq_name;
mod outbox;
mod outcome;
pub mod pgpass;
mod producer;
mod protection;
mod public_key;
mod queue_name;
mod remote;
mod resource;
mod rights;
mod schema_name;
mod selector;
mod server_list;
pub mod settings;
mod temporary;
mod text;
mod timestamp;
mod trace;
mod watermark;
mod xid;

pub use acknowledgment::{Acknowledge, AcknowledgmentClass, UnknownClass, UnknownEvent};
pub use aside::Aside;
pub use audit::{AuditAction, AuditFilter, AuditPage, AuditRecord};
pub use blame::{AbortCause, Blame, CountedBlame};
pub use byte_count::{ByteCountError, exact_byte_count, parse_byte_count, show_byte_count};
pub use call::{
    BranchCommit, COMMITS_AT_ONCE_MAX, CallFailed, CommitResult, Identity, LISTED_MARKERS_MAX, MarkerState,
    ResourceRequest, ResourceResponse, SendRows, UNDONE_AT_ONCE_MAX,
};
pub use caller::{Caller, ConnectionId, RequestId, UserId, UserName, UserNameError};
pub use condition::condition_mistake;
pub use dead_letter::{DeadLetter, DeadLetterReason, UnknownReason};
pub use delivery_options::{DeliveryOptions, TransactionBoundary};
pub use duration::{DurationError, duration_text, parse_duration};
pub use filter::{Filter, FilterInput, FilterInvalid};
pub use gauge::Gauge;
pub use gtrid::{CoordinatorId, GlobalId, GlobalIdError, Incarnation};
pub use message::{
    DELAY_COPIES_HEADER, Message, MessageId, MessageIdError, MessageInvalid, Priority, Properties, SENDER_HEADER,
    check_order_key,
};
pub use msmq_name::{MsmqReason, NameError, QueueList, is_msmq_name};
pub use outbox::{OUTBOX_ID_HEADER, OUTBOX_ROW_HEADER, OutboxView, RowDigest, TABLE_ROW_HEADER, TableRow};
pub use outcome::{Heuristic, Outcome, PrepareVote, RollbackReason};
pub use producer::{MARK_OF_END, MARK_OF_REFUSED, ProducerName, ProducerNameError, ProducerSequence};
pub use protection::{
    BadSignature, ENCRYPTION_HEADER, Nonce, SIGNATURE_HEADER, SignatureHeader, encryption_header, signed_name,
};
pub use public_key::{EncodedKey, KeyId, KeyIdError};
pub use queue_name::{QueueName, QueueNameError, QueuePart, shell_word};
pub use remote::{DeliveryPlace, RemoteName, RemoteNameError};
pub use resource::{
    DefaultDatabaseCheck, ForeignName, PasswordPolicy, PreparedName, Resource, ResourceKind, ResourceName,
    ResourceNameError, UnknownKind, marker,
};
pub use rights::{Rights, RightsOn, UnknownRight};
pub use schema_name::{SchemaName, SchemaNameError};
pub use selector::{Selectable, Selector, SelectorInvalid, StoredFacts};
pub use server_list::{ServerList, ServerListError};
pub use settings::{Closed, FullQueue, Order, Rate, Require, RetryDelays, SettingInvalid, Settings, SettingsInForce};
pub use timestamp::{MomentError, Timestamp, TimestampError, parse_moment};
pub use trace::TRACE_HEADERS;
pub use watermark::{LostCommits, MarkerCheck, MarkersFound, Watermark};
pub use xid::{Bqual, Gtrid, IdTooLong, Xid, XidInvalid};
