//! The summaries behind the console's page "Machines". They are ordinary messages, so routes, permissions, replication
//! and backups apply to them.
//!
//! ```text
//!  each machine                       the central server
//!  sending --> handfast-reports@hq --> handfast-reports --> collecting --> handfast-reports-latest --> latest
//! ```

mod collecting;
mod sending;

use std::sync::Mutex;

pub use handfast_alerts::LATEST_QUEUE;
use handfast_alerts::reports::latest::MachineCounts;
use handfast_alerts::reports::ownership;
pub use handfast_alerts::reports::{INCOMING_QUEUE, latest, summary};
use handfast_client::{NotCommitted, ReceiveError, RequestError, SendError};
use handfast_protocol::Gauge;

pub use self::collecting::collect;
pub use self::sending::{ReportQueue, Reporting};
use crate::mutex::lock;

#[derive(Debug, thiserror::Error)]
enum ReportError {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Send(#[from] SendError),
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    #[error(transparent)]
    Commit(#[from] NotCommitted),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("{0}")]
    Refused(String),
}

/// The results of the last rounds of sending and collecting.
#[derive(Debug, Default)]
pub struct ReportStatus {
    counts: Mutex<MachineCounts>,
    /// Why this server's last summary was refused.
    refusal: Mutex<Option<String>>,
}

impl ReportStatus {
    /// A follower neither sends nor collects, so its gauges are 0.
    pub(crate) fn gauges(&self, is_leading: bool) -> [Gauge; 4] {
        let MachineCounts { listed, silent, urgent } =
            if is_leading { *lock(&self.counts) } else { MachineCounts::default() };
        let is_refused = is_leading && lock(&self.refusal).is_some();
        [
            Gauge::new("machines_reporting", "Machines that report to this server, silent ones included", listed),
            Gauge::new("machines_silent", "Machines whose summaries have stopped arriving", silent),
            Gauge::new("machines_urgent", "Other machines that report an urgent alert", urgent),
            Gauge::new("report_refused", "1 while the summaries for --report-to are refused", u64::from(is_refused)),
        ]
    }

    pub fn refusal(&self) -> Option<String> {
        lock(&self.refusal).clone()
    }
}
