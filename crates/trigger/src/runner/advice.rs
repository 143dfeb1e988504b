//! What a trigger tells its operator about guarantees and batches.

use handfast_connector::Guarantee;

use crate::runner::limits::{LONG_BACKLOG, PROGRESS_EVERY};
use crate::runner::workers::Runner;

impl Runner {
    /// One sentence for each destination of an outside action.
    pub(crate) fn guarantees(&self) -> Vec<String> {
        let (queue, actions) = (&self.routes.queue, self.routes.works().flat_map(|work| &work.outside));
        let mut sentences: Vec<_> =
            actions.map(|action| format!("{queue} to {}: {}", action.destination(), Guarantee::AtLeastOnce)).collect();
        sentences.sort();
        sentences.dedup();
        sentences
    }

    /// Mentions batches once, as soon as the backlog is long, unless the trigger file has the setting.
    pub(super) async fn suggest_batches(&self) {
        let (queue, Some(mut waiting)) = (&self.routes.queue, self.unbatched_backlog) else { return };
        while waiting < LONG_BACKLOG {
            tokio::time::sleep(PROGRESS_EVERY).await;
            waiting = self.handfast.queue(queue.as_str()).await.map_or(0, |queue| queue.messages);
        }
        eprintln!(
            "{waiting} messages are waiting in {queue}; with batch = 100 at the top of the trigger file, one transaction \
             processes up to 100 of them, which is much faster (see: handfast trigger run --help)"
        );
    }
}
