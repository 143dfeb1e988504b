//! Samples from a second connection whether a statement is waiting for a lock ([`LockWaits`]).

use std::convert::Infallible;
use std::sync::Arc;

use handfast_db::LockWaits;
use handfast_protocol::Resource;
use tokio::time::sleep;
use tokio_postgres::types::Type;

use super::connection::PostgresConnection;
use crate::limits::POLL_INTERVAL;

const IS_BLOCKED: &str = "select cardinality(pg_catalog.pg_blocking_pids($1)) > 0";

/// Polls until it is dropped. If the database cannot be queried, no waits are recorded.
pub(super) async fn watch_for_locks(resource: &Arc<Resource>, backend: i32, waits: &LockWaits) -> Infallible {
    if let Ok(connection) = PostgresConnection::connect(resource).await {
        while let Ok(row) = connection.client().query_typed_one(IS_BLOCKED, &[(&backend, Type::INT4)]).await {
            waits.note(row.get(0));
            sleep(POLL_INTERVAL).await;
        }
    }
    std::future::pending().await
}
