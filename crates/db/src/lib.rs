//! The traits that every supported database implements, and the code that the implementations share. Clients run their
//! part of a transaction through a [`DatabaseBranch`]. The coordinator completes and recovers transactions through a
//! [`Driver`].
//!
//! ```text
//! database          the entry point for one database product
//!
//! branch            the part of a transaction that runs in one database
//! rollback          why a transaction was or must be rolled back
//! fault             whether an error counts against the message (P22)
//! lock_waits        whether work that timed out was blocked by locks
//! idle              a client's idle connections
//! lent              connections that the application lends to a transaction
//! reader            queries outside any transaction
//! admin             plain connections for crash tests and the demo
//! sql, value        statements with named parameters, and their values
//! rows              the result of a query as JSON
//!
//! driver            the coordinator's requests to a resource
//! sessions          the coordinator's connection pool
//! panics            converts driver panics into errors
//! causes            the text of an error with its causes
//! attachment        which coordinator may use a database (P3)
//! early             marker rows that are inserted before the work (P125)
//! watermark         SQL that verifies commits (P111)
//! registration      `resource add`
//! prisma            translates the options of Prisma's URLs
//! tls_default       the TLS mode of a new address (S47)
//! findings          `resource test`
//! branch_status     read-only inspection of one transaction
//! conformance       the test suite that every driver must pass
//!
//! script            the SQL that the server writes for the clients in all languages
//! secrets           password lookup (S13)
//! secret_files      passwords and keys in a directory of files
//! service_key       API key lookup for other queue managers
//! addresses         connects to a host name with several addresses
//! ```

mod addresses;
mod admin;
mod attachment;
mod branch;
mod branch_status;
mod causes;
pub mod conformance;
mod database;
mod driver;
mod early;
mod error_class;
mod error_code;
mod fault;
mod findings;
mod idle;
mod lent;
pub mod limits;
mod lock_waits;
pub mod outbox;
mod panics;
mod prisma;
mod reader;
mod registration;
mod rollback;
mod rows;
pub mod script;
mod secret_files;
mod secrets;
mod service_key;
mod sessions;
pub mod sql;
mod template;
mod tls_default;
mod value;
mod watermark;

pub use addresses::{is_local, is_local_host, open_first, open_first_of, share};
pub use admin::{AdminConnection, AdminError, Columns, QueryResult};
pub use attachment::{AttachVerdict, AttachmentRecord, attachment_record, incarnation_text, listing, lock_id};
pub use branch::{
    Bound, ConnectionPool, CutOff, DatabaseBranch, Decision, Finished, JoinError, Joining, LastResource,
    PipelinedCommits, Stopped, Time,
};
pub use branch_status::{BranchStatus, status_with_timeout};
pub use causes::with_causes;
pub use database::{Database, OutboxSyntax};
pub use driver::{CallError, Class, Driver};
pub use early::{
    AnchorSql, WithinCaller, WithinSql, copy_error, fenced_outcomes, insert_marker, marker_states, presence_key,
    read_outcome,
};
pub use error_class::{ErrorClass, ReportedError};
pub use error_code::{code_only, without_text, without_values};
pub use fault::{ErrorCodes, Fault, is_listed};
pub use findings::{Finding, Target};
pub use idle::{Buffers, Idle, IdleConnections};
pub use lent::Lent;
pub use lock_waits::LockWaits;
pub use panics::{DriverPanic, catch_panic};
pub use prisma::translate_prisma_url;
pub use reader::Reader;
pub use registration::{
    InstallError, Installed, Registration, Repair, RepairError, adopt_note, other_tables, tables_note,
};
pub use rollback::{BranchFailure, DatabaseRefusal, RollbackCause};
pub use rows::{Field, JsonRows, NamedFields, Wanted};
pub use secret_files::{FiledLogin, NoUser, SecretFileError, read_secret_file};
pub use secrets::{
    IgnoredBecause, ODBC_PROGRAM_VARIABLE, Password, PasswordElsewhere, PasswordFileIgnored, PasswordWithheld, Secrets,
    in_parentheses, read_password_file,
};
pub use service_key::service_key;
pub use sessions::{Lease, Session, Sessions};
pub use template::fill;
pub use tls_default::address_to_register;
pub use value::{UnknownEncoding, Value, ValueKind};
pub use watermark::{CheckSql, list_sql, listed_rows};
