//! MariaDB and MySQL support, as a last resource whose local commit with a marker row decides the transaction (P11).
//! MySQL can also commit in two phases, with XA statements.
//!
//! ```text
//! address, connect, password       connects to the server in an address (S13)
//! option_file, protection, relay   reads the TLS options and sets up TLS
//! client        runs a transaction's statements and ends its branch
//! own_sql, run  the SQL that begins and ends a branch on Handfast's own connections, sent in batches
//! script        the SQL of a transaction on an application's connection
//! xa            lists the prepared branches
//! fault         classifies errors (P22)
//! values        binds message values to statement parameters
//! tables        the Handfast tables
//! coordinator   attaches, recovers and cleans up without the application (D9)
//! ```

mod address;
mod admin;
mod client;
mod codes;
mod connect;
mod coordinator;
mod fault;
pub mod limits;
mod option_file;
mod own_sql;
mod password;
mod protection;
mod relay;
mod run;
mod script;
mod tables;
mod values;
mod xa;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use handfast_db::script::{Join, Script, ScriptFault, Step};
use handfast_db::sql::Dialect;
use handfast_db::{
    AdminConnection, AdminError, AnchorSql, BranchStatus, Columns, ConnectionPool, Database, Driver, ErrorClass,
    ErrorCodes, Finding, InstallError, Installed, JoinError, Reader, Registration, Repair, RepairError, ReportedError,
    Secrets, Target, WithinCaller, WithinSql,
};
use handfast_protocol::{CallFailed, DefaultDatabaseCheck, GlobalId, PreparedName, Resource, ResourceKind};

use address::SCHEMES;
use admin::MysqlAdmin;

pub use admin::run_outside_transaction;
pub use client::{LentConn, MysqlBranch, MysqlStatementError};

#[derive(Debug, Clone, Copy)]
pub struct Mysql;

#[async_trait]
impl Database for Mysql {
    fn name(&self) -> &'static str {
        "mysql"
    }

    fn dialect(&self) -> Dialect {
        Dialect::Mysql
    }

    fn address<'u>(&self, url: &'u str) -> Option<&'u str> {
        SCHEMES.iter().any(|scheme| url.starts_with(scheme)).then_some(url)
    }

    /// The address does not tell MariaDB from MySQL, so [`Self::examine`] refuses two phases at MariaDB.
    fn kind(&self, is_two_phase: bool) -> Option<ResourceKind> {
        Some(if is_two_phase { ResourceKind::MysqlTwoPhase } else { ResourceKind::MysqlMarker })
    }

    fn new_pool(&self) -> Arc<dyn ConnectionPool> {
        Arc::new(client::MysqlPool::default())
    }

    async fn open_reader(&self, resource: &Arc<Resource>) -> Result<Box<dyn Reader>, JoinError> {
        Ok(Box::new(client::MysqlConnection::connect(resource).await?))
    }

    fn driver(&self, of: &Resource, secrets: &Secrets, member: u64) -> Arc<dyn Driver> {
        Arc::new(coordinator::MysqlDriver::new(of, secrets, member))
    }

    async fn connect_admin(&self, address: &str, within: Duration) -> Result<Box<dyn AdminConnection>, AdminError> {
        Ok(Box::new(MysqlAdmin::connect(address, within).await?))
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

    fn join_probe(&self, resource: &Resource, id: GlobalId) -> Option<String> {
        Some(coordinator::probe(resource, id))
    }

    fn default_database_sql(&self, check: &DefaultDatabaseCheck) -> Vec<String> {
        vec![coordinator::check_sql(check)]
    }

    fn add_default_database_check(&self, check: &DefaultDatabaseCheck, sql: &mut WithinSql) {
        coordinator::check_within(check, sql);
    }

    fn classify(&self, error: ReportedError<'_>, _resource: Option<&Resource>) -> Option<ErrorClass> {
        fault::classify(error)
    }

    async fn enum_columns(&self, resource: &Resource, secrets: &Secrets) -> Result<Vec<String>, CallFailed> {
        coordinator::enum_columns(resource, secrets).await
    }

    fn error_codes(&self, _resource: &Resource) -> ErrorCodes {
        ErrorCodes { outage: codes::SCHEMA.iter().map(ToString::to_string).collect(), message: Vec::new() }
    }

    fn anchor_sql(&self, resource: &Resource) -> AnchorSql {
        coordinator::anchor_sql(resource)
    }

    fn columns(&self) -> Columns {
        Columns {
            position: "bigint auto_increment primary key",
            exact: "decimal(38, 18)",
            integer: "bigint",
            text: "text",
        }
    }

    fn quoted(&self, name: &str) -> String {
        tables::quoted(name)
    }

    async fn examine(&self, target: Target<'_>, secrets: &Secrets) -> Vec<Finding> {
        coordinator::examine(target, secrets).await
    }

    async fn branch_status(
        &self,
        resource: &Resource,
        id: GlobalId,
        secrets: &Secrets,
    ) -> Result<BranchStatus, CallFailed> {
        coordinator::branch_status(resource, id, secrets).await
    }

    async fn prepared_branches(&self, of: &Resource, secrets: &Secrets) -> Result<Vec<PreparedName>, CallFailed> {
        coordinator::prepared_branches(of, secrets).await
    }

    async fn install(&self, registration: Registration<'_>, secrets: &Secrets) -> Result<Installed, InstallError> {
        coordinator::install(registration, secrets).await
    }

    async fn repair(&self, repair: Repair<'_>, secrets: &Secrets) -> Result<Installed, RepairError> {
        coordinator::repair(repair, secrets).await
    }
}
