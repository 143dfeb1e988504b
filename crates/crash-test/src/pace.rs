//! Releases a steady stream of orders, so that a gap between commits shows an outage and not an idle trigger. The
//! stream waits for a slow trigger, so the run ends soon after its last fault.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use handfast_client::Handfast;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::limits::{BACKLOG_POLL_INTERVAL, ORDER_EVERY};

/// Dropping it ends the stream.
#[derive(Debug)]
pub struct Pace {
    allow: watch::Sender<u64>,
    /// The most orders that may be released so far: those that the trigger has finished, and one backlog.
    limit: Arc<AtomicU64>,
    _tasks: JoinSet<()>,
}

impl Pace {
    pub fn start(
        handfast: Handfast,
        queue: String,
        backlog: u64,
        allow: watch::Sender<u64>,
        sent: watch::Receiver<u64>,
    ) -> Pace {
        let (limit, mut tasks) = (Arc::new(AtomicU64::new(backlog)), JoinSet::new());
        let (raised, read, allow_one) = (Arc::clone(&limit), Arc::clone(&limit), allow.clone());
        tasks.spawn(async move {
            loop {
                let sent = *sent.borrow();
                if let Ok(view) = handfast.queue(&queue).await {
                    raised.fetch_max(sent.saturating_sub(view.messages) + backlog, Ordering::Relaxed);
                }
                sleep(BACKLOG_POLL_INTERVAL).await;
            }
        });
        tasks.spawn(async move {
            loop {
                allow_one.send_modify(|allowed| *allowed += u64::from(*allowed < read.load(Ordering::Relaxed)));
                sleep(ORDER_EVERY).await;
            }
        });
        Pace { allow, limit, _tasks: tasks }
    }

    /// Releases a whole backlog at once, so that the next fault finds the trigger busy.
    pub fn burst(&self) {
        self.allow.send_modify(|allowed| *allowed = self.limit.load(Ordering::Relaxed).max(*allowed));
    }
}
