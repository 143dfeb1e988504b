//! Reads the status of one transaction in a database, for display to operators. Unlike a fence (P12), this changes
//! nothing, so it is safe to repeat.

use std::time::Duration;

use handfast_protocol::marker::{COMMITTED, ROLLED_BACK};
use handfast_protocol::{CallFailed, Outcome, Resource};
use tokio::time::timeout;

use crate::driver::CallError;

/// Short, because an operator is waiting for the response.
const LOOK_TIMEOUT: Duration = Duration::from_secs(2);

/// The current state of a transaction in a database. With no marker row and no prepared branch, it has not committed
/// there yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BranchStatus {
    /// The outcome in the marker row.
    pub marker: Option<Outcome>,
    /// The transaction's branch is prepared and awaits the decision.
    pub is_prepared: bool,
}

impl BranchStatus {
    /// `marker`: the text in the row.
    pub fn new(marker: Option<&str>, is_prepared: bool) -> BranchStatus {
        let marker = match marker {
            Some(COMMITTED) => Some(Outcome::Committed),
            Some(ROLLED_BACK) => Some(Outcome::RolledBack),
            _ => None,
        };
        BranchStatus { marker, is_prepared }
    }
}

/// Runs a status query with a short timeout.
pub async fn status_with_timeout<F: CallError>(
    resource: &Resource,
    look: impl Future<Output = Result<BranchStatus, F>>,
) -> Result<BranchStatus, CallFailed> {
    match timeout(LOOK_TIMEOUT, look).await {
        Ok(seen) => seen.map_err(|failure| failure.at(resource)),
        Err(_) => Err(CallFailed::TimedOut { resource: resource.name.clone() }),
    }
}
