//! PostgreSQL: as last resource with a marker row, and with PREPARE TRANSACTION (design D7).
//!
//! ```text
//! connect       a connection to one of the servers that an address names (S13)
//! client        a transaction's work, and the commit that decides
//! recipe        what a client sends to begin and end its work
//! values        the values of a message, as PostgreSQL takes them
//! coordinator   attaches, recovers, finishes and cleans up, so that recovery needs no application (D9)
//! ```

mod client;
mod connect;
mod coordinator;
pub mod limits;
mod onlooker;
mod recipe;
mod values;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use handfast_db::sql::Dialect;
use handfast_db::{
    Columns, Database, Driver, Finding, InstallError, Installed, LookError, Onlooker, Registration, Secrets, Sighting,
    Site, Target,
};
use handfast_protocol::{CallFailed, GlobalId, Resource, ResourceKind};

use onlooker::PostgresOnlooker;

pub use client::{LentClient, PostgresBranch, PostgresStatementError, blame_of, postgres_text};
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

    fn site(&self) -> Arc<dyn Site> {
        Arc::new(client::PostgresSite::default())
    }

    fn driver(&self, of: &Resource, secrets: &Secrets) -> Arc<dyn Driver> {
        match of.kind {
            ResourceKind::PostgresTwoPhase => Arc::new(coordinator::PostgresTwoPhase::new(of, secrets)),
            _ => Arc::new(coordinator::PostgresMarker::new(of, secrets)),
        }
    }

    async fn look_on(&self, address: &str, within: Duration) -> Result<Box<dyn Onlooker>, LookError> {
        Ok(Box::new(PostgresOnlooker::connect(address, within).await?))
    }

    fn columns(&self) -> Columns {
        Columns { position: "bigserial", exact: "numeric" }
    }

    async fn examine(&self, target: Target<'_>, secrets: &Secrets) -> Vec<Finding> {
        coordinator::examine(target, secrets).await
    }

    async fn sight(&self, resource: &Resource, id: GlobalId, secrets: &Secrets) -> Result<Sighting, CallFailed> {
        coordinator::sight(resource, id, secrets).await
    }

    async fn install(&self, registration: Registration<'_>, secrets: &Secrets) -> Result<Installed, InstallError> {
        coordinator::install(registration, secrets).await
    }
}
