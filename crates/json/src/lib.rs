//! The JSON that users see of a server, as `docs/reference/json.md` promises it. Every record is made from the views of the client. The
//! command line prints these records.
//!
//! Existing fields keep their name, type, meaning and order; new ones may be added.
//!
//! - a queue: [`QueueRecord`], and its changes [`QueueCreated`], [`QueueSet`], [`QueueDeleted`],
//!   [`QueuePurged`] and [`QueueMovedRecord`]
//! - a message or a dead letter: [`MessageRecord`], [`DeadLettersReturned`], [`DeadLettersDiscarded`], [`DeadLetterGroupRecord`]
//! - messages that are sent: [`MessageSent`], [`MessageCancelled`], [`MessagesImported`], [`ImportPreview`]
//! - a resource: [`ResourceRecord`], [`FindingRecord`], [`ResourceChanged`]
//! - a remote: [`RemoteRecord`], [`RemoteChanged`]
//! - a transaction: [`TransactionRecord`], [`TransactionOutcome`], [`TransactionResolved`]
//! - a server: [`StatusRecord`], [`BackupRecord`], [`ConsoleOpened`]
//! - users and rights: [`UserRecord`], [`RightsRecord`], and their changes [`KeyRecord`], [`UserChanged`] and [`RightsChanged`]
//!
//! The reports of triggers, benchmarks, crash tests and the demo belong to the crates that run these.

mod encoded;
mod message;
mod queue;
mod remote;
mod resource;
mod sending;
mod server;
mod transaction;
mod user;

pub use message::{DeadLetterGroupRecord, DeadLettersDiscarded, DeadLettersReturned, MessageRecord};
pub use queue::{QueueCreated, QueueDeleted, QueueMovedRecord, QueuePurged, QueueRecord, QueueSet, SettingFields};
pub use remote::{RemoteChanged, RemoteRecord};
pub use resource::{FindingRecord, ResourceChanged, ResourceRecord};
pub use sending::{ImportPreview, MessageCancelled, MessageSent, MessagesImported, PreviewRecord};
pub use server::{BackupRecord, ConsoleOpened, GaugeRecord, StatusRecord};
pub use transaction::{TransactionOutcome, TransactionRecord, TransactionResolved};
pub use user::{KeyRecord, RightsChanged, RightsRecord, UserChanged, UserKeyRecord, UserRecord};
