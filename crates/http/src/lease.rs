//! Leases tell the server that an HTTP client is alive, as its connection does for other clients. When a lease ends, its
//! transaction's session is closed, so the rules for a disconnect apply (P22). A rollback in the client's name would
//! promise that the client will not run the opening SQL any more (P128).

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use handfast_client::RefusalCode;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::caller::Caller;
use super::openapi::TransactionHeaders;
use super::parameters::TransactionInPath;
use super::transaction_table::not_open;
use super::{Gateway, Problem};

#[derive(Debug, Clone)]
pub struct Lease {
    length: Duration,
    renewed: Arc<Notify>,
}

impl Lease {
    /// The lease begins at its first renewal, so the wait for a message does not count.
    pub fn new(length: Duration) -> Lease {
        Lease { length, renewed: Arc::default() }
    }

    pub fn renew(&self) {
        self.renewed.notify_one();
    }

    pub async fn ended(self) {
        self.renewed.notified().await;
        while timeout(self.length, self.renewed.notified()).await.is_ok() {}
    }
}

/// Renews a transaction's lease, also while another request uses the transaction.
#[utoipa::path(
    post, path = "/transactions/{id}/renew", tag = "transactions", operation_id = "renewLease",
    params(TransactionInPath, TransactionHeaders),
    responses((status = NO_CONTENT, description = "The lease is renewed, and the transaction has not rolled back")),
)]
pub async fn renew(
    State(gateway): State<Gateway>,
    caller: Caller,
    TransactionInPath(id): TransactionInPath,
    headers: HeaderMap,
) -> Result<StatusCode, Problem> {
    gateway.transactions.named(&headers, Some(id), caller.user())?;
    let leased = gateway.transactions.lease(id, caller.user()).map_err(|reason| not_open(id, reason))?;
    let (lease, transaction) = leased.ok_or_else(|| {
        Problem::malformed(format!("transaction {id} has no lease; receive with one, as in lease=25s"))
    })?;
    // A transaction that has timed out may still hold its messages, and needs its lease for that.
    lease.renew();
    if transaction.is_lost().await? {
        let text = format!("transaction {id} was rolled back");
        return Err(Problem::new(StatusCode::CONFLICT, RefusalCode::RolledBack, text));
    }
    Ok(StatusCode::NO_CONTENT)
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_lease_ends_after_its_last_renewal() {
        let (lease, start) = (Lease::new(Duration::from_secs(25)), Instant::now());
        let end = tokio::spawn(lease.clone().ended());
        for pause in [60, 20, 20] {
            sleep(Duration::from_secs(pause)).await;
            lease.renew();
        }
        end.await.unwrap();
        assert_eq!(start.elapsed().as_secs(), 125);
    }
}
