//! PostgreSQL support, as a last resource with a marker row or with PREPARE TRANSACTION (D7).
//!
//! ```text
//! connect       connects to one of the servers in an address, with TLS and passwords (S13)
//! client        runs a transaction's statements and ends its branch
//! own_sql       the SQL that begins and ends a branch on Handfast's own connections
//! script        the SQL of a transaction on an application's connection
//! values        binds message values to statement parameters
//! coordinator   attaches, recovers, completes and cleans up without the application (D9)
//! ```

mod admin;
mod client;
mod codes;
mod connect;
mod coordinator;
pub mod limits;
mod own_sql;
mod script;
mod values;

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
use handfast_protocol::{CallFailed, GlobalId, PreparedName, Resource, ResourceKind, SchemaName};

use admin::PostgresAdmin;

pub use client::{LentClient, Pipeline, PipelineClient, PostgresBranch, PostgresStatementError, postgres_text};
pub use coordinator::{AddressRefused, PostgresAddress};

#[derive(Debug, Clone, Copy)]
pub struct Postgres;

#[async_trait]
impl Database for Postgres {
    fn name(&self) -> &'static str {
        "postgres"
    }

    fn dialect(&self) -> Dialect {
        Dialect::Postgres
    }

    fn address<'u>(&self, url: &'u str) -> Option<&'u str> {
        ["postgres://", "postgresql://"].iter().any(|scheme| url.starts_with(scheme)).then_some(url)
    }

    fn kind(&self, is_two_phase: bool) -> Option<ResourceKind> {
        Some(if is_two_phase { ResourceKind::PostgresTwoPhase } else { ResourceKind::PostgresMarker })
    }

    fn new_pool(&self) -> Arc<dyn ConnectionPool> {
        Arc::new(client::PostgresPool::default())
    }

    async fn open_reader(&self, resource: &Arc<Resource>) -> Result<Box<dyn Reader>, JoinError> {
        Ok(Box::new(client::PostgresConnection::connect(resource).await?))
    }

    fn driver(&self, of: &Resource, secrets: &Secrets, member: u64) -> Arc<dyn Driver> {
        match of.kind {
            ResourceKind::PostgresTwoPhase => Arc::new(coordinator::PostgresTwoPhase::new(of, secrets, member)),
            _ => Arc::new(coordinator::PostgresMarker::new(of, secrets, member)),
        }
    }

    async fn connect_admin(&self, address: &str, within: Duration) -> Result<Box<dyn AdminConnection>, AdminError> {
        Ok(Box::new(PostgresAdmin::connect(address, within).await?))
    }

    fn within_sql(&self, resource: &Resource, id: GlobalId, number: u32, caller: WithinCaller) -> WithinSql {
        coordinator::within_sql(resource, id, number, caller)
    }

    fn join_script(&self, join: Join<'_>) -> Option<Script> {
        Some(script::join(join))
    }

    fn script_fault(&self, error: ReportedError<'_>, step: Step) -> Option<ScriptFault> {
        script::fault(error, step)
    }

    fn proves_rollback(&self, error: ReportedError<'_>) -> bool {
        script::proves_rollback(error.sqlstate)
    }

    fn join_probe(&self, resource: &Resource, id: GlobalId) -> Option<String> {
        Some(coordinator::join_probe(resource, id))
    }

    fn classify(&self, error: ReportedError<'_>, _resource: Option<&Resource>) -> Option<ErrorClass> {
        client::classify(error)
    }

    fn error_codes(&self, _resource: &Resource) -> ErrorCodes {
        ErrorCodes { outage: codes::SCHEMA.iter().map(ToString::to_string).collect(), message: Vec::new() }
    }

    fn anchor_sql(&self, _: &Resource) -> AnchorSql {
        coordinator::anchor_sql()
    }

    fn columns(&self) -> Columns {
        Columns { position: "bigserial", exact: "numeric", integer: "bigint", text: "text" }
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

    async fn finish_move(&self, old: &Resource, secrets: &Secrets) -> Result<(), RepairError> {
        coordinator::drop_views(old, secrets).await
    }

    fn setup_sql(&self, schema: &SchemaName) -> Option<Vec<String>> {
        Some(coordinator::setup_sql(schema))
    }
}
