//! The [`Database`] trait, which each supported database implements.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use handfast_protocol::{CallFailed, GlobalId, PreparedName, Resource, ResourceKind, SchemaName};

use crate::admin::{AdminConnection, AdminError, Columns};
use crate::branch::{ConnectionPool, JoinError};
use crate::branch_status::BranchStatus;
use crate::driver::Driver;
use crate::early::{AnchorSql, WithinCaller, WithinSql};
use crate::error_class::{ErrorClass, ReportedError};
use crate::fault::ErrorCodes;
use crate::findings::{Finding, Target};
use crate::reader::Reader;
use crate::registration::{InstallError, Installed, Registration, Repair, RepairError};
use crate::script::{Join, Script, ScriptFault, Step};
use crate::secrets::Secrets;
use crate::sql::Dialect;

/// The parts of an outbox's queries that differ between databases with the same [`Dialect`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutboxSyntax {
    /// What makes a query lock its rows, behind the table and at the end.
    pub lock_hint: String,
    pub lock_clause: String,
    /// A binary literal with the digits `{hex}`.
    pub binary: String,
    /// Whether a text beyond ASCII is written `N'...'`.
    pub has_national_text: bool,
}

impl Default for OutboxSyntax {
    fn default() -> OutboxSyntax {
        let (lock_clause, binary) = ("FOR UPDATE".to_owned(), "X'{hex}'".to_owned());
        OutboxSyntax { lock_hint: String::new(), lock_clause, binary, has_national_text: false }
    }
}

/// A supported database product, such as PostgreSQL or SQLite. This trait is the entry point to everything that is
/// specific to the product.
#[async_trait]
pub trait Database: Debug + Send + Sync {
    /// The name of its functions in a client: `postgres`, `sqlite`.
    fn name(&self) -> &'static str;

    fn dialect(&self) -> Dialect;

    /// The address that is registered for a URL of this database; `None` for a URL of another database. The address holds no
    /// password.
    fn address<'u>(&self, url: &'u str) -> Option<&'u str>;

    /// The reverse of [`Self::address`].
    fn url(&self, address: &str) -> String {
        address.to_owned()
    }

    /// Whether addresses are file paths. `resource add` creates a missing file.
    fn is_file(&self) -> bool {
        false
    }

    /// The resource kind for the given commit mode; `None` if the database does not support two-phase commit.
    fn kind(&self, is_two_phase: bool) -> Option<ResourceKind>;

    /// Creates the connection pool that a client process uses for one registered database.
    fn new_pool(&self) -> Arc<dyn ConnectionPool>;

    /// Opens a client's connection to a registered database for queries outside any transaction.
    async fn open_reader(&self, resource: &Arc<Resource>) -> Result<Box<dyn Reader>, JoinError>;

    /// Creates the coordinator's driver for a registered database. The driver connects on its first call. `member` is
    /// this server's number in its cluster, and selects the lock that it holds (P81).
    fn driver(&self, of: &Resource, secrets: &Secrets, member: u64) -> Arc<dyn Driver>;

    /// The SQL of `within` at a last resource. No other unfinished transaction there has this `number`.
    fn within_sql(&self, resource: &Resource, id: GlobalId, number: u32, caller: WithinCaller) -> WithinSql;

    /// `None` if a connection to this database cannot join.
    fn join_script(&self, _join: Join<'_>) -> Option<Script> {
        None
    }

    /// Recognizes an error that a check or a guard of the script has raised.
    fn script_fault(&self, _error: ReportedError<'_>, _step: Step) -> Option<ScriptFault> {
        None
    }

    /// Whether a script's `commit` that has failed with this error has certainly not committed (P241).
    fn proves_rollback(&self, _error: ReportedError<'_>) -> bool {
        false
    }

    /// A statement that fails at a copy of the database, whatever role a joined connection has (P161).
    fn join_probe(&self, _resource: &Resource, _id: GlobalId) -> Option<String> {
        None
    }

    /// Statements that fail if the connection's default database is another one of the instance (P161).
    fn default_database_sql(&self, _check: &handfast_protocol::DefaultDatabaseCheck) -> Vec<String> {
        Vec::new()
    }

    /// Adds the same check to the statements of `within`.
    fn add_default_database_check(&self, _check: &handfast_protocol::DefaultDatabaseCheck, _sql: &mut WithinSql) {}

    /// Where there is no probe: a statement that inserts a null outcome, and so fails, unless this row exists.
    fn require_row(&self, _resource: &Resource, _row: GlobalId) -> Option<String> {
        None
    }

    /// What a client needs to classify the errors of a driver that it does not know (P151).
    fn error_codes(&self, resource: &Resource) -> ErrorCodes;

    /// Returns `None` if the error has no code that this database can classify. `resource` supplies an ODBC dialect.
    fn classify(&self, error: ReportedError<'_>, resource: Option<&Resource>) -> Option<ErrorClass>;

    /// The names of the columns whose type has labels, for [`ErrorClass::LabelOrValue`].
    async fn enum_columns(&self, _resource: &Resource, _secrets: &Secrets) -> Result<Vec<String>, CallFailed> {
        Ok(Vec::new())
    }

    fn anchor_sql(&self, resource: &Resource) -> AnchorSql;

    /// Where only the closing SQL sees that a marker is gone: a statement that then inserts the absence row (P129).
    fn absence_sql(&self, _resource: &Resource, _id: GlobalId) -> Option<String> {
        None
    }

    /// Opens a connection outside any Handfast transaction, retrying for up to `within` while the server is
    /// unreachable.
    async fn connect_admin(&self, address: &str, within: Duration) -> Result<Box<dyn AdminConnection>, AdminError>;

    fn columns(&self) -> Columns;

    /// Quotes an SQL identifier.
    fn quoted(&self, name: &str) -> String {
        format!("\"{}\"", name.replace('"', "\"\""))
    }

    fn outbox_syntax(&self, _resource: &Resource) -> OutboxSyntax {
        OutboxSyntax::default()
    }

    /// Runs the read-only checks of `resource test`. Stops at a failure that makes further checks impossible.
    async fn examine(&self, target: Target<'_>, secrets: &Secrets) -> Vec<Finding>;

    /// Sets up a database for `resource add` after the checks have passed. Creates the tables, reads or generates the
    /// resource id, and writes this coordinator's row so that its next attach succeeds (P3). A row that is ahead is
    /// left unchanged and reported in the notes.
    async fn install(&self, registration: Registration<'_>, secrets: &Secrets) -> Result<Installed, InstallError>;

    /// Like [`Self::install`], for a registered database, whose id it restores. The caller has logged missing tables
    /// (P146).
    async fn repair(&self, repair: Repair<'_>, secrets: &Secrets) -> Result<Installed, RepairError>;

    /// Removes what a move has left for the clients of the registration `old` (P147).
    async fn finish_move(&self, _old: &Resource, _secrets: &Secrets) -> Result<(), RepairError> {
        Ok(())
    }

    /// The statements with which a DBA creates the tables. `None` if the product has no choice of schema.
    fn setup_sql(&self, _schema: &SchemaName) -> Option<Vec<String>> {
        None
    }

    /// Repeats the tests that `resource add` runs against a database that Handfast's own tests do not cover. `None` if
    /// the product needs none.
    async fn qualify(&self, _resource: &Resource, _secrets: &Secrets) -> Option<Vec<Finding>> {
        None
    }

    /// Reads the current status of a transaction in the database, without changing anything.
    async fn branch_status(
        &self,
        resource: &Resource,
        id: GlobalId,
        secrets: &Secrets,
    ) -> Result<BranchStatus, CallFailed>;

    /// Lists the branches that any Handfast coordinator has prepared in the database, under any resource name.
    async fn prepared_branches(&self, _of: &Resource, _secrets: &Secrets) -> Result<Vec<PreparedName>, CallFailed> {
        Ok(Vec::new())
    }
}
