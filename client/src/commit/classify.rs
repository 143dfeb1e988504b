//! Decides whether a failure counts against the received messages when the database error is ambiguous (P22).

use std::sync::Arc;

use handfast_db::{BranchFailure, Fault, RollbackCause};
use handfast_protocol::{Blame, Resource};
use handfast_wire::v1;
use tokio::time::timeout;

use super::Ending;
use crate::branch::roll_back_databases;
use crate::limits::DATABASE_CONNECT_WITHIN;
use crate::pool::Pool;

impl Ending {
    /// Blames the messages if the database is otherwise healthy. Applies to unclassified error codes, and to work that
    /// the database cancelled for the second time.
    pub(super) async fn classify_failure(&self, failure: BranchFailure) -> BranchFailure {
        let Some(refused) = failure.pending_refusal() else { return failure };
        let may_count = refused.fault != Fault::Cut || self.counts_cuts;
        let is_to_blame = may_count && is_healthy(&self.pool, &refused.by).await;
        failure.with_blame(is_to_blame)
    }

    /// Whether the database was at fault, although the application blames the messages, or is not the registered one.
    pub(super) async fn is_excused(&mut self, is_attempt: bool) -> bool {
        roll_back_databases(&mut self.branches).await;
        self.settle_request().await;
        let failure = self.failure.as_ref().filter(|_| is_attempt);
        match failure.and_then(BranchFailure::pending_refusal) {
            _ if failure.is_some_and(BranchFailure::has_waited) => true,
            Some(refused) if !is_healthy(&self.pool, &refused.by).await => true,
            _ => self.elsewhere().await.is_some(),
        }
    }
}

/// Returns what the server is told. A failure for which no message is blamed is an outage or a conflict (P132), except
/// for a refused send, which the application repeats in another way.
pub(crate) fn reported(blame: &Blame, failure: Option<&BranchFailure>) -> v1::Blame {
    match (blame, failure.map(|failure| &failure.cause)) {
        (_, None | Some(RollbackCause::Send { .. })) | (Blame::Message { .. } | Blame::Reject { .. }, _) => {
            blame.clone().into()
        }
        (Blame::None, Some(cause)) => v1::Blame::outage(cause.to_string()),
    }
}

/// Returns whether the database accepts a new connection.
async fn is_healthy(pool: &Pool, resource: &Arc<Resource>) -> bool {
    let Some(database) = handfast_drivers::databases::of(resource.kind) else { return false };
    let connection_pool = pool.connection_pool(database, &resource.name);
    timeout(DATABASE_CONNECT_WITHIN, connection_pool.is_healthy(resource)).await.unwrap_or(false)
}
