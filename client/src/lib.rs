//! The Rust client for Handfast, a transactional message queue and two-phase commit coordinator.
//!
//! A single transaction can receive messages, update databases and send messages. The commit is atomic: either all of
//! these changes take effect or none of them do.
//!
//! # Example
//!
//! ```no_run
//! use handfast_client::{CommitOutcome, Handfast, Message};
//!
//! # async fn ship() -> Result<(), Box<dyn std::error::Error>> {
//! let handfast = Handfast::connect("http://127.0.0.1:1801").await?;
//! let mut tx = handfast.begin().await?;
//! let order = tx.receive("orders").await?;
//! let ledger = tx.postgres("ledger").await?;
//! ledger.execute("insert into orders(body) values ($1)", &[&order.text()?]).await?;
//! tx.send("shipments", Message::text("ship it")).await?;
//! match tx.commit().await {
//!     CommitOutcome::Committed => {}
//!     CommitOutcome::RolledBack { why } => eprintln!("rolled back: {why}"),
//!     CommitOutcome::Heuristic { heuristic, .. } => eprintln!("heuristic outcome: {heuristic}"),
//!     CommitOutcome::Unknown(transaction) => eprintln!("outcome after asking again: {:?}", transaction.ask_again().await?),
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Where to start
//!
//! - [`Handfast`] is the client for one server or cluster. It begins transactions, sends and receives outside them, and
//!   manages queues. Clones share one session. The crate `handfast-admin` adds the operators' requests.
//! - [`worker::Worker`] runs a function for each message of a queue, and handles commits, failures and shutdown.
//! - [`Transaction`] groups queue operations with work in PostgreSQL, MariaDB, MySQL or SQLite.
//! - [`CommitOutcome`] is the result of a commit. Handle every variant: after a connection failure, the outcome can be
//!   unknown until the client queries it again.
//! - [`Handfast::request`] sends a message and waits for the reply, which [`Transaction::reply`] sends.
//! - [`SendOptions::sign`] and [`SendOptions::encrypt_to`] protect messages from end to end. [`Received::verify`] and
//!   [`Received::decrypt`] are their counterparts.
//! - [`Handfast::find_queues`] finds the public queues of other servers in a [`directory`].
//! - [`Sender`] pipelines and batches sends for throughput.
//! - [`Producer`] numbers its sends, so that the server can deduplicate retries.
//!
//! # Cargo features
//!
//! `postgres`, `mysql` and `sqlite` each add a database driver. `ring` and `aws-lc-rs` select the cryptography provider
//! for TLS; without them, the client uses the one that the application has installed in rustls. All but `aws-lc-rs` are
//! on by default.
//!
//! `testing` adds the module `testing`, which starts and crashes servers for your tests. `participant` adds the module
//! `participant`, with which your own service takes part in transactions. Both are off by default.
//!
//! # How a commit is decided
//!
//! The client keeps no log and never decides the outcome of a transaction. Either the coordinator decides, or the *last
//! resource* does: a database whose local commit is the decision. In that case, the client executes the database
//! commit.

// The modules, from the bottom up. A module imports from its own line and from earlier ones.
//
// 1. `limits`, `error`, `names`, `message`
// 2. `session`, `body`: the connection
// 3. `receive`, `send`, `pool`: the requests for messages, and what the clones of a client share
// 4. `branch`: a transaction's work at one resource
// 5. `commit`: the end of a transaction, in a task of its own
// 6. `transaction`, with `within`, and `joinable`
// 7. `handfast`, and the modules that add methods to it, such as `manage`, `requests` and `chain`
// 8. `worker`, `participant`, `testing`
//
// The exception is `worker::signals`, through which a transaction and its commit talk to their worker.

mod audit;
mod body;
mod branch;
mod chain;
mod commit;
pub mod directory;
mod error;
mod handfast;
mod joinable;
pub mod limits;
mod manage;
mod message;
mod names;
#[cfg(feature = "participant")]
pub mod participant;
mod pool;
mod protection;
#[doc(hidden)]
pub mod raw;
mod receive;
mod requests;
mod send;
mod session;
mod signing_keys;
#[cfg(feature = "testing")]
pub mod testing;
mod topics;
mod transaction;
pub mod worker;
mod xa;

pub use branch::enlist::EnlistError;
pub use branch::joined::Isolation;
pub use branch::queues::QueuesBranch;
pub use chain::{Chain, Follower, Prefetch};
#[doc(hidden)]
pub use commit::AppliedBlame;
pub use commit::finish::FinishError;
pub use commit::outcome::{CommitOutcome, InDoubt, KnownOutcome, NotCommitted};
pub use commit::phase_two::PhaseTwo;
pub use error::{Cause, ConnectError, RefusalCode, Refused, RequestError, Unreadable};
pub use handfast::Handfast;
pub use handfast::reach::Reach;
pub use joinable::{DatabaseAdapter, Joinable, JoinableIsolated};
pub use manage::{Fate, NewResource, PeekOptions, PeekedMessage, QueuePurge, QueueView, ResourceView, Retry};
pub use message::position::{QueuePosition, QueuePositionError};
pub use message::{Journaled, Message, Received};
pub use names::{queue_list, queue_name, queue_to_read};
pub use pool::signing_keys::SigningKeyView;
pub use protection::VerifyError;
pub use receive::ReceiveError;
pub use receive::exclusive::ExclusiveReader;
pub use receive::options::ReceiveOptions;
#[doc(hidden)]
pub use receive::unread::Unread;
pub use requests::{ReplyError, RequestOptions};
pub use send::options::{SendOptions, WhenFull};
pub use send::producer::{Producer, ProducerError};
pub use send::sender::{Receipt, Sender};
pub use send::{SendError, Sent};
pub use session::{InProcess, SENDING_AS, ServerFrames};
pub use topics::SubscriptionView;
pub use transaction::Transaction;
pub use transaction::delegated::Delegated;
pub use transaction::within::WithinError;
pub use transaction::within::scope::WithinScope;
pub use xa::XaBranch;

// Re-exports of the types in this crate's API, so that applications always get the matching versions.
pub use bytes::Bytes;
pub use handfast_crypto::{
    BadEncryption, KeyError, KeyFileError, PrivateKey, Protection, PublicKey, Signer, TrustedKeys, create_key_files,
};
pub use handfast_db::sql::{Dialect, TransactionControl};
pub use handfast_db::{Fault, Lent, RollbackCause};
#[cfg(feature = "mysql")]
pub use handfast_db_mysql::{MysqlBranch, MysqlStatementError};
#[cfg(feature = "postgres")]
pub use handfast_db_postgres::{PostgresBranch, PostgresStatementError};
#[cfg(feature = "sqlite")]
pub use handfast_db_sqlite::{SqliteBranch, SqliteRow, SqliteStatementError};
pub use handfast_protocol::{
    Acknowledge, AcknowledgmentClass, BadSignature, Blame, Bqual, Closed, CoordinatorId, DeadLetter, DeadLetterReason,
    DeliveryOptions, EncodedKey, FullQueue, GlobalId, Gtrid, Heuristic, Incarnation, KeyId, KeyIdError, LostCommits,
    MessageId, MessageInvalid, Nonce, Order, Outcome, PrepareVote, Priority, ProducerName, ProducerNameError,
    ProducerSequence, Properties, QueueName, QueueNameError, Rate, Require, Resource, ResourceKind, ResourceName,
    ResourceNameError, RetryDelays, Rights, RightsOn, Selector, SelectorInvalid, ServerListError, SettingInvalid,
    Settings as QueueSettings, SettingsInForce, Timestamp, TransactionBoundary, UnknownRight, Xid, settings,
};
pub use handfast_protocol::{AuditAction, AuditFilter, AuditPage, AuditRecord};
pub use handfast_protocol::{MsmqReason, NameError, OutboxView, QueueList};
#[cfg(feature = "mysql")]
pub use mysql_async;
#[cfg(feature = "sqlite")]
pub use rusqlite;
#[cfg(feature = "postgres")]
pub use tokio_postgres;
pub use uuid::Uuid;
