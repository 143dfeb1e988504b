//! Prepares a branch of a two-phase resource with one batch of statements: the probes for a copy (P161), a check that
//! the original transaction is still open (P48), the marker row, `XA END` and `XA PREPARE`.

use std::sync::Arc;
use std::time::Duration;

use handfast_db::limits::DATABASE_COMMIT_WITHIN;
use handfast_db::{BranchFailure, Fault};
use handfast_protocol::GlobalId;
use handfast_protocol::marker::OUTCOME_TABLE;
use tokio::time::timeout;

use super::connection::MysqlConnection;
use super::pool::MysqlPool;
use crate::connect::mysql_text;
use crate::own_sql;

/// If no statement has run yet, the transaction begins here with `begins_within` remaining.
///
/// The branch may be prepared after an error, if only the response was lost. The coordinator then rolls it back (P8).
pub async fn prepare(
    mut connection: MysqlConnection,
    pool: &MysqlPool,
    id: GlobalId,
    begins_within: Option<Duration>,
    probes: &[String],
) -> Result<(), BranchFailure> {
    let resource = Arc::clone(connection.resource());
    let xid = own_sql::xid(&id.branch(resource.name.bqual()));
    let sql = own_sql::prepare(&resource.table(OUTCOME_TABLE), &id.to_gtrid().to_string(), &xid);
    let sql = [probes, &[sql]].concat().join("; ");
    let prepared = timeout(DATABASE_COMMIT_WITHIN, async {
        if let Some(left) = begins_within {
            connection.begin(left, 0).await?;
        }
        connection.run(&sql).await.result
    });
    let error = match prepared.await {
        Ok(Ok(())) => {
            pool.idle.put_if(connection.end().await);
            return Ok(());
        }
        Ok(Err(error)) => {
            // A lent connection goes back to the application.
            drop(connection.roll_back().await);
            mysql_text(&error)
        }
        Err(_) => format!("no response within {DATABASE_COMMIT_WITHIN:?}"),
    };
    Err(BranchFailure::of_commit(&resource, error, Fault::World))
}
