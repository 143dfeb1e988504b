//! SQL Server, Oracle and other databases behind ODBC, as a last resource. The driver manager and the vendor's driver run
//! in the child process `handfast-odbc`, so that their crash or hang stops only this resource.
//!
//! ```text
//! address               the URL of a data source, and its password (S13)
//! codec                 the messages between this process and the child
//! process, connection   starts and replaces the child, and runs statements in it
//! session               connections to a registered database
//! dialect, sql          the files that describe a product, and the statements that are made from them
//! failure               classifies errors (P22)
//! coordinator           qualifies a database, attaches, checks markers and recovers
//! client                runs the statements of a trigger
//! admin                 plain connections for crash tests
//! ```

mod address;
mod admin;
mod client;
pub mod codec;
mod connection;
mod coordinator;
mod dialect;
mod failure;
pub mod limits;
mod process;
mod session;
mod sql;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use handfast_db::script::{ScriptFault, Step};
use handfast_db::{
    AdminConnection, AdminError, AnchorSql, BranchStatus, Columns, ConnectionPool, Database, Driver, ErrorClass,
    ErrorCodes, Finding, InstallError, Installed, JoinError, OutboxSyntax, Reader, Registration, Repair, RepairError,
    ReportedError, Secrets, Target, WithinCaller, WithinSql,
};
use handfast_protocol::marker::ROLLED_BACK;
use handfast_protocol::{CallFailed, GlobalId, Resource, ResourceKind};

pub use address::Address;
pub use connection::{Connection, Source};
pub use dialect::{Dialect, DialectInvalid, FILE_DIALECT, dialect_names};
pub use failure::Failure;
use sql::Sql;

#[derive(Debug, Clone, Copy)]
pub struct Odbc;

#[async_trait]
impl Database for Odbc {
    fn name(&self) -> &'static str {
        "odbc"
    }

    fn dialect(&self) -> handfast_db::sql::Dialect {
        handfast_db::sql::Dialect::Odbc
    }

    fn address<'u>(&self, url: &'u str) -> Option<&'u str> {
        url.starts_with(address::SCHEME).then_some(url)
    }

    fn kind(&self, is_two_phase: bool) -> Option<ResourceKind> {
        (!is_two_phase).then_some(ResourceKind::OdbcMarker)
    }

    fn new_pool(&self) -> Arc<dyn ConnectionPool> {
        Arc::new(client::OdbcPool::default())
    }

    async fn open_reader(&self, resource: &Arc<Resource>) -> Result<Box<dyn Reader>, JoinError> {
        Ok(Box::new(client::OdbcPool::default().connect(resource).await?))
    }

    fn driver(&self, of: &Resource, secrets: &Secrets, member: u64) -> Arc<dyn Driver> {
        Arc::new(coordinator::OdbcDriver::new(of, secrets, member))
    }

    fn within_sql(&self, resource: &Resource, id: GlobalId, _number: u32, caller: WithinCaller) -> WithinSql {
        Sql::of_or_generic(resource).within(id, caller.anchor())
    }

    fn absence_sql(&self, resource: &Resource, id: GlobalId) -> Option<String> {
        Sql::of_or_generic(resource).absence(id)
    }

    fn require_row(&self, resource: &Resource, row: GlobalId) -> Option<String> {
        Some(Sql::of_or_generic(resource).require_row(row, ROLLED_BACK))
    }

    fn classify(&self, error: ReportedError<'_>, resource: Option<&Resource>) -> Option<ErrorClass> {
        failure::classify(error, &Sql::of_or_generic(resource?).dialect)
    }

    /// The closing SQL violates a constraint if the marker is gone (P138).
    fn script_fault(&self, error: ReportedError<'_>, step: Step) -> Option<ScriptFault> {
        (step == Step::Commit && error.sqlstate == "23502").then_some(ScriptFault::Ended)
    }

    fn error_codes(&self, resource: &Resource) -> ErrorCodes {
        failure::error_codes(&Sql::of_or_generic(resource).dialect)
    }

    fn anchor_sql(&self, resource: &Resource) -> AnchorSql {
        Sql::of_or_generic(resource).anchor()
    }

    async fn connect_admin(&self, address: &str, within: Duration) -> Result<Box<dyn AdminConnection>, AdminError> {
        Ok(Box::new(admin::OdbcAdmin::connect(address, within).await?))
    }

    fn columns(&self) -> Columns {
        Columns { position: "{position}", exact: "{exact}", integer: "{integer}", text: "{text}" }
    }

    fn outbox_syntax(&self, resource: &Resource) -> OutboxSyntax {
        let dialect = &Sql::of_or_generic(resource).dialect;
        OutboxSyntax {
            lock_hint: dialect.row_lock_hint.clone(),
            lock_clause: dialect.row_lock_clause.clone(),
            binary: dialect.binary_literal.clone(),
            has_national_text: dialect.national_text,
        }
    }

    async fn examine(&self, target: Target<'_>, secrets: &Secrets) -> Vec<Finding> {
        // The checks of a new address depend on its dialect, so `install` runs them.
        match target.registered() {
            Some(resource) => coordinator::examine(resource, secrets).await,
            None => Vec::new(),
        }
    }

    async fn install(&self, registration: Registration<'_>, secrets: &Secrets) -> Result<Installed, InstallError> {
        coordinator::install(registration, secrets).await
    }

    async fn repair(&self, repair: Repair<'_>, secrets: &Secrets) -> Result<Installed, RepairError> {
        coordinator::repair(repair, secrets).await
    }

    async fn qualify(&self, resource: &Resource, secrets: &Secrets) -> Option<Vec<Finding>> {
        Some(coordinator::qualify_again(resource, secrets).await)
    }

    async fn branch_status(
        &self,
        resource: &Resource,
        id: GlobalId,
        secrets: &Secrets,
    ) -> Result<BranchStatus, CallFailed> {
        coordinator::branch_status(resource, id, secrets).await
    }
}
