//! A look at one transaction in a database. It changes nothing there, unlike a fence (P12), so people can look as often as they like.

use std::time::Duration;

use handfast_protocol::marker::{COMMITTED, ROLLED_BACK};
use handfast_protocol::{CallFailed, Outcome, Resource};
use tokio::time::timeout;

use crate::driver::Unanswered;

/// People wait for the answer.
const LOOK_TIMEOUT: Duration = Duration::from_secs(2);

/// The traces of a transaction in a database, as they are now. Without any, it has not committed there yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Sighting {
    /// The outcome in the marker row.
    pub marker: Option<Outcome>,
    /// Its branch is prepared, and waits for the decision.
    pub is_prepared: bool,
}

impl Sighting {
    /// `marker`: the text in the row.
    pub fn new(marker: Option<&str>, is_prepared: bool) -> Sighting {
        let marker = match marker {
            Some(COMMITTED) => Some(Outcome::Committed),
            Some(ROLLED_BACK) => Some(Outcome::RolledBack),
            _ => None,
        };
        Sighting { marker, is_prepared }
    }
}

/// Waits for a look at this resource, though not for long.
pub async fn look_within_time<F: Unanswered>(
    resource: &Resource,
    look: impl Future<Output = Result<Sighting, F>>,
) -> Result<Sighting, CallFailed> {
    match timeout(LOOK_TIMEOUT, look).await {
        Ok(seen) => seen.map_err(|failure| failure.at(resource)),
        Err(_) => Err(CallFailed::TimedOut { resource: resource.name.clone() }),
    }
}
