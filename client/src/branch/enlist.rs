//! Enlisting a resource in a transaction: the request and its errors.

use std::sync::Arc;
use std::time::Duration;

use handfast_db::{JoinError, RollbackCause};
#[cfg(feature = "postgres")]
use handfast_db_postgres::postgres_text;
use handfast_protocol::{GlobalId, Resource, ResourceKind, ResourceName, Xid};
use handfast_wire::{Malformed, v1};
use uuid::Uuid;

use crate::error::{ConnectError, RequestError};
use crate::limits::BRANCHES_MAX;
use crate::session::{Ask, Session, expect_response};

/// The coordinator's response: the resource and the xid of its branch.
pub(crate) struct Enlisted {
    pub resource: Arc<Resource>,
    pub xid: Xid,
    /// Statements that a two-phase database runs before its prepare, and that fail at a copy (P161).
    pub probes: Vec<String>,
    pub script: Option<Arc<v1::Script>>,
}

impl Enlisted {
    /// `dependent` is 0 for the owner of the transaction. `script`: a connection of the application's pool will join.
    pub async fn ask(
        session: &Session,
        id: GlobalId,
        dependent: u32,
        name: &ResourceName,
        script: bool,
    ) -> Result<Enlisted, RequestError> {
        let marker = if script { v1::enlist::Marker::Joined } else { v1::enlist::Marker::Last }.into();
        let (gtrid, resource) = (id.to_string(), name.to_string());
        let ask =
            v1::Enlist { gtrid, resource, dependent, marker, script, ends_session: script, ..v1::Enlist::default() };
        let answer = session.send_request(Ask::Enlist(ask)).await?;
        let wire = expect_response!(session, answer, Enlisted, "enlist")?;
        Enlisted::try_from(wire).map_err(|malformed| session.unreadable(malformed))
    }
}

impl TryFrom<v1::Enlisted> for Enlisted {
    type Error = Malformed;

    fn try_from(wire: v1::Enlisted) -> Result<Enlisted, Malformed> {
        let resource = wire.resource.ok_or(Malformed::Missing("resource"))?;
        let xid = wire.xid.ok_or(Malformed::Missing("xid"))?;
        let (probes, script) = (wire.sql, wire.script.map(Arc::from));
        Ok(Enlisted { resource: Arc::new(resource.try_into()?), xid: xid.try_into()?, probes, script })
    }
}

/// An error from enlisting a resource in a transaction.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EnlistError {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("the transaction can only be rolled back: {0}")]
    RollbackOnly(RollbackCause),
    #[error("{resource} is registered as {kind} and cannot be used with {asked}")]
    Kind { resource: ResourceName, kind: ResourceKind, asked: &'static str },
    #[error("{resource} is already enlisted in the transaction with another connection")]
    Joined { resource: ResourceName },
    #[error("a transaction can enlist at most {BRANCHES_MAX} resources")]
    TooManyBranches,
    /// The address is invalid. The error text omits it because it may contain a password.
    #[cfg(feature = "postgres")]
    #[error("the address of {resource} cannot be used: {cause}")]
    Address { resource: ResourceName, cause: tokio_postgres::Error },
    #[cfg(feature = "postgres")]
    #[error(
        "{resource} cannot be reached: {}; a password comes from a secret file, {}, PGPASSWORD or ~/.pgpass",
        postgres_text(cause),
        handfast_db::Secrets::variable_of(resource)
    )]
    Postgres { resource: ResourceName, cause: tokio_postgres::Error },
    /// The connection does not meet the address's TLS requirements, or the password may not be sent to this address.
    #[error("cannot connect to {resource}: {reason}")]
    Withheld { resource: ResourceName, reason: String },
    #[error("{resource} did not respond within {within:?}")]
    TimedOut { resource: ResourceName, within: Duration },
    #[cfg(feature = "sqlite")]
    #[error("{resource} cannot be opened: {cause}")]
    Sqlite { resource: ResourceName, cause: rusqlite::Error },
    #[error("{resource} cannot be used: {cause}")]
    Database { resource: ResourceName, cause: Box<dyn std::error::Error + Send + Sync> },
    /// A check of the connection has failed, and no retry can succeed before somebody follows the advice.
    #[error("{resource} cannot be used: {cause}; {advice}")]
    Unsuitable { resource: ResourceName, cause: Box<dyn std::error::Error + Send + Sync>, advice: String },
    /// The SQLite file does not exist on this host. It must be on the server's host, so that recovery can open it.
    #[error(
        "file {path} of {resource} was not found: a SQLite resource must be used on the server's host, by its absolute path"
    )]
    NoFile { resource: ResourceName, path: String },
    /// The database at the address is not the registered database. No work was done there.
    #[error(
        "{resource} is not the registered database: its id is {}, expected {expected}; check its address, or, if Handfast's tables were dropped, run: handfast resource repair {resource}",
        found.as_deref().unwrap_or("missing")
    )]
    WrongDatabase { resource: ResourceName, expected: Uuid, found: Option<String> },
    #[error("queue manager {resource} cannot be reached: {cause}")]
    QueueManager { resource: ResourceName, cause: ConnectError },
    /// The work ran on a resource that has since been replaced under the same name.
    #[error("{resource} was re-registered during the transaction; retry the transaction")]
    OtherResource { resource: ResourceName },
    /// The queue manager at the address is not the registered queue manager. No work was done there.
    #[error(
        "{resource} is not the registered queue manager: its id is {}, expected {expected}; register it again with: handfast resource add {resource} --service URL",
        found.map_or_else(|| "missing".to_owned(), |id| id.to_string())
    )]
    WrongQueueManager { resource: ResourceName, expected: Uuid, found: Option<Uuid> },
    #[error("{resource} is a standby or read-only; use its primary")]
    ReadOnly { resource: ResourceName },
    #[error("the connection given for {resource} is already in a transaction; end that transaction first")]
    TransactionOpen { resource: ResourceName },
    /// PostgreSQL lets only the user that prepared a branch commit it.
    #[error(
        "the connection given for {resource} uses the role {user}, whose branches the server cannot commit; connect as the registered user, or run: GRANT {user} TO that user"
    )]
    OtherUser { resource: ResourceName, user: String },
    /// Another database is attached to the SQLite connection. In WAL mode, a commit across files is not atomic.
    #[error("the connection given for {resource} has {schema} attached; a commit over several files is not atomic")]
    Attached { resource: ResourceName, schema: String },
    #[error("{resource} does not write durably: {setting} is {found}")]
    NotDurable { resource: ResourceName, setting: &'static str, found: String },
    #[error("cannot start a thread for {resource}: {cause}")]
    Thread { resource: ResourceName, cause: std::io::Error },
    #[error("the connection to {resource} broke")]
    Broken { resource: ResourceName },
    /// The resource's database driver was left out of this build.
    #[error("{resource} needs a driver that this program lacks; enable the feature `{feature}` of handfast-client")]
    NoDriver { resource: ResourceName, feature: &'static str },
}

impl EnlistError {
    /// Used by triggers.
    #[doc(hidden)]
    pub fn at(resource: &Resource, error: JoinError) -> EnlistError {
        let address = &resource.address;
        let resource = resource.name.clone();
        match error {
            JoinError::Address(cause) => {
                #[cfg(feature = "postgres")]
                let cause = match cause.downcast() {
                    Ok(cause) => return EnlistError::Address { resource, cause: *cause },
                    Err(cause) => cause,
                };
                EnlistError::Withheld { resource, reason: cause.to_string() }
            }
            JoinError::Database(cause) => EnlistError::database(resource, cause),
            JoinError::Withheld { reason } => EnlistError::Withheld { resource, reason },
            JoinError::TimedOut { within } => EnlistError::TimedOut { resource, within },
            JoinError::NoFile => EnlistError::NoFile { resource, path: address.clone() },
            JoinError::Wrong { expected, found } => EnlistError::WrongDatabase { resource, expected, found },
            JoinError::ReadOnly => EnlistError::ReadOnly { resource },
            JoinError::TransactionOpen => EnlistError::TransactionOpen { resource },
            JoinError::OtherUser { user } => EnlistError::OtherUser { resource, user },
            JoinError::Attached { schema } => EnlistError::Attached { resource, schema },
            JoinError::NotDurable { setting, found } => EnlistError::NotDurable { resource, setting, found },
            JoinError::Thread(cause) => EnlistError::Thread { resource, cause },
            JoinError::Broken => EnlistError::Broken { resource },
        }
    }

    fn database(resource: ResourceName, cause: Box<dyn std::error::Error + Send + Sync>) -> EnlistError {
        #[cfg(feature = "postgres")]
        let cause = match cause.downcast() {
            Ok(cause) => return EnlistError::Postgres { resource, cause: *cause },
            Err(cause) => cause,
        };
        #[cfg(feature = "sqlite")]
        let cause = match cause.downcast() {
            Ok(cause) => return EnlistError::Sqlite { resource, cause: *cause },
            Err(cause) => cause,
        };
        EnlistError::Database { resource, cause }
    }

    /// Whether the database accepts the user, but denies access to Handfast's tables. Used by triggers.
    #[doc(hidden)]
    pub fn lacks_permission(&self) -> bool {
        match self {
            #[cfg(feature = "postgres")]
            EnlistError::Postgres { cause, .. } => {
                cause.code() == Some(&tokio_postgres::error::SqlState::INSUFFICIENT_PRIVILEGE)
            }
            _ => false,
        }
    }

    /// Whether Handfast's tables or the privileges on them may be missing. MariaDB's refusal is a `Withheld`. Used by
    /// triggers.
    #[doc(hidden)]
    pub fn lacks_tables(&self) -> bool {
        self.lacks_permission()
            || matches!(self, EnlistError::WrongDatabase { found: None, .. } | EnlistError::Withheld { .. })
    }

    /// Returns whether retrying the transaction later may succeed without operator action.
    pub fn is_retryable(&self) -> bool {
        match self {
            EnlistError::Request(error) => error.is_retryable(),
            EnlistError::RollbackOnly(cause) => cause.is_retryable(),
            #[cfg(feature = "postgres")]
            EnlistError::Address { .. } => false,
            #[cfg(feature = "postgres")]
            EnlistError::Postgres { .. } => true,
            #[cfg(feature = "sqlite")]
            EnlistError::Sqlite { .. } => true,
            EnlistError::TimedOut { .. }
            | EnlistError::Database { .. }
            | EnlistError::ReadOnly { .. }
            | EnlistError::OtherResource { .. }
            | EnlistError::Thread { .. }
            | EnlistError::Broken { .. } => true,
            EnlistError::QueueManager { cause, .. } => match cause {
                ConnectError::Request(error) => error.is_retryable(),
                ConnectError::Url { .. }
                | ConnectError::List(_)
                | ConnectError::Protection { .. }
                | ConnectError::Key
                | ConnectError::KeyFile { .. } => false,
            },
            EnlistError::Kind { .. }
            | EnlistError::Joined { .. }
            | EnlistError::TooManyBranches
            | EnlistError::NoDriver { .. }
            | EnlistError::Withheld { .. }
            | EnlistError::Unsuitable { .. }
            | EnlistError::NoFile { .. }
            | EnlistError::WrongDatabase { .. }
            | EnlistError::WrongQueueManager { .. }
            | EnlistError::TransactionOpen { .. }
            | EnlistError::OtherUser { .. }
            | EnlistError::Attached { .. }
            | EnlistError::NotDurable { .. } => false,
        }
    }
}

/// The rollback that follows when a resource cannot be used.
pub fn not_enlisted(resource: &ResourceName, error: &impl ToString) -> RollbackCause {
    RollbackCause::Enlist { resource: resource.clone(), error: error.to_string() }
}
