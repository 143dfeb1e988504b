//! SQLite support, as a last resource whose local commit with a marker row decides the transaction (P11). The file must
//! be on the server's host (P15).
//!
//! ```text
//! client         runs a transaction's statements and ends its branch
//! own_sql        the SQL that begins and ends a branch on Handfast's own connections
//! script         the SQL of a transaction on an application's connection
//! values         binds message values to statement parameters
//! coordinator    attaches, recovers and cleans up without the application (D9)
//! file_identity  detects that the database file was replaced
//! wal_files      keeps the -wal and -shm files accessible to the database's other users
//! ```

mod admin;
mod client;
mod codes;
mod column_type;
mod coordinator;
mod file_identity;
pub mod limits;
mod own_sql;
mod script;
mod values;
#[cfg(unix)]
mod wal_files;

/// Files have no group here.
#[cfg(not(unix))]
mod wal_files {
    pub fn share_with_group(_: &rusqlite::Connection) -> Option<handfast_db::Finding> {
        None
    }
}

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use handfast_db::script::{Join, Script, ScriptFault, Step};
use handfast_db::sql::Dialect;
use handfast_db::{
    AdminConnection, AdminError, AnchorSql, BranchStatus, Columns, ConnectionPool, Database, Driver, ErrorClass,
    ErrorCodes, Finding, InstallError, Installed, JoinError, OutboxSyntax, Reader, Registration, Repair, RepairError,
    ReportedError, Secrets, Target, WithinCaller, WithinSql,
};
use handfast_protocol::marker::ROLLED_BACK;
use handfast_protocol::{CallFailed, GlobalId, Resource, ResourceKind};

use admin::SqliteAdmin;

pub use client::{LentConnection, SqliteBranch, SqliteRow, SqliteStatementError};

#[derive(Debug, Clone, Copy)]
pub struct Sqlite;

#[async_trait]
impl Database for Sqlite {
    fn name(&self) -> &'static str {
        "sqlite"
    }

    fn dialect(&self) -> Dialect {
        Dialect::Sqlite
    }

    fn address<'u>(&self, url: &'u str) -> Option<&'u str> {
        url.strip_prefix("sqlite:")
    }

    fn url(&self, address: &str) -> String {
        format!("sqlite:{address}")
    }

    fn is_file(&self) -> bool {
        true
    }

    /// SQLite cannot prepare transactions.
    fn kind(&self, is_two_phase: bool) -> Option<ResourceKind> {
        (!is_two_phase).then_some(ResourceKind::SqliteMarker)
    }

    fn new_pool(&self) -> Arc<dyn ConnectionPool> {
        Arc::new(client::SqlitePool::default())
    }

    async fn open_reader(&self, resource: &Arc<Resource>) -> Result<Box<dyn Reader>, JoinError> {
        Ok(Box::new(client::SqliteConnection::open(resource, client::Source::File).await?))
    }

    fn driver(&self, of: &Resource, _: &Secrets, _: u64) -> Arc<dyn Driver> {
        Arc::new(coordinator::SqliteMarker::new(of))
    }

    async fn connect_admin(&self, address: &str, _: Duration) -> Result<Box<dyn AdminConnection>, AdminError> {
        Ok(Box::new(SqliteAdmin::open(Path::new(address))?))
    }

    fn within_sql(&self, resource: &Resource, id: GlobalId, _number: u32, caller: WithinCaller) -> WithinSql {
        coordinator::within_sql(resource, id, caller)
    }

    fn join_script(&self, join: Join<'_>) -> Option<Script> {
        Some(script::join(join))
    }

    fn script_fault(&self, error: ReportedError<'_>, step: Step) -> Option<ScriptFault> {
        script::fault(error, step)
    }

    fn proves_rollback(&self, error: ReportedError<'_>) -> bool {
        error.number.is_some_and(script::proves_rollback)
    }

    fn absence_sql(&self, _resource: &Resource, id: GlobalId) -> Option<String> {
        Some(coordinator::absence_sql(id))
    }

    fn require_row(&self, _resource: &Resource, row: GlobalId) -> Option<String> {
        Some(coordinator::require_row(row, ROLLED_BACK))
    }

    fn classify(&self, error: ReportedError<'_>, _resource: Option<&Resource>) -> Option<ErrorClass> {
        client::classify(error)
    }

    fn error_codes(&self, _resource: &Resource) -> ErrorCodes {
        ErrorCodes { outage: codes::SCHEMA.iter().map(ToString::to_string).collect(), message: Vec::new() }
    }

    fn anchor_sql(&self, resource: &Resource) -> AnchorSql {
        coordinator::anchor_sql(resource)
    }

    /// A transaction has locked the whole file.
    fn outbox_syntax(&self, _: &Resource) -> OutboxSyntax {
        OutboxSyntax { lock_clause: String::new(), ..OutboxSyntax::default() }
    }

    /// A numeric column holds a float for a number with a point. A text keeps the digits.
    fn columns(&self) -> Columns {
        Columns { position: "integer primary key autoincrement", exact: "text", integer: "bigint", text: "text" }
    }

    async fn examine(&self, target: Target<'_>, _: &Secrets) -> Vec<Finding> {
        coordinator::examine(target).await
    }

    async fn branch_status(&self, resource: &Resource, id: GlobalId, _: &Secrets) -> Result<BranchStatus, CallFailed> {
        coordinator::branch_status(resource, id).await
    }

    async fn install(&self, registration: Registration<'_>, _: &Secrets) -> Result<Installed, InstallError> {
        coordinator::install(registration).await
    }

    async fn repair(&self, repair: Repair<'_>, _: &Secrets) -> Result<Installed, RepairError> {
        coordinator::repair(repair).await
    }
}
