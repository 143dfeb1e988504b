//! Keeps a run until empty going while messages wait behind a failed one, which its receives cannot tell.

use std::sync::Arc;

use handfast_protocol::{Blame, MessageId};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::{Handler, WorkerError};
use crate::limits::WAITING_UNTIL_EMPTY_MAX;
use crate::transaction::HomeError;
use crate::{Handfast, PeekOptions};

pub(super) struct Waiting {
    handfast: Handfast,
    handlers: Vec<Arc<Handler>>,
    /// The message that was last found waiting, and since when it has been the first.
    first: Mutex<Option<(MessageId, Instant)>>,
}

impl Waiting {
    pub fn new(handfast: Handfast, handlers: Vec<Arc<Handler>>) -> Waiting {
        Waiting { handfast, handlers, first: Mutex::default() }
    }

    /// Fails if the same message has been the first to wait for [`WAITING_UNTIL_EMPTY_MAX`].
    pub async fn has_any(&self) -> Result<bool, WorkerError> {
        let mut first = self.first.lock().await;
        for handler in &self.handlers {
            let queue = &handler.queue;
            let failure = |error: String| WorkerError::Outage { queue: queue.clone(), error };
            let Some(id) = self.find(handler).await.map_err(|error| failure(error.to_string()))? else { continue };
            first.take_if(|(last, _)| *last != id);
            if first.get_or_insert((id, Instant::now())).1.elapsed() >= WAITING_UNTIL_EMPTY_MAX {
                let problem = format!("message {id} has waited behind a failed one for {WAITING_UNTIL_EMPTY_MAX:?}");
                return Err(failure(format!("{problem}; see: handfast queue show {queue}")));
            }
            return Ok(true);
        }
        Ok(false)
    }

    /// Returns the first message that follows a failed one, and has neither a lock nor a delay of its own.
    async fn find(&self, handler: &Handler) -> Result<Option<MessageId>, HomeError> {
        let mut client = self.handfast.clone();
        if let Some(server) = &handler.server {
            // Only an enlisted branch leads to another queue manager.
            let mut tx = client.begin().await?;
            client.session = tx.queues(server).await?.work.session.clone();
            tx.rollback(Blame::None).await.ok();
        }
        let mut options = handler.receive.selector.iter().cloned().fold(PeekOptions::new(), PeekOptions::selector);
        let mut has_failed = false;
        loop {
            let page = client.peek_with(&handler.queue, options.clone().held(true)).await?;
            for peeked in &page {
                let is_delayed = peeked.retry.as_ref().is_some_and(|retry| retry.next_try_at.is_some());
                if has_failed && peeked.held_by.is_none() && !is_delayed {
                    return Ok(Some(peeked.message.id));
                }
                has_failed |= peeked.retry.is_some() || peeked.message.deliveries() > 0;
            }
            let Some(last) = page.last().filter(|_| has_failed) else { return Ok(None) };
            options = options.after(last.place);
        }
    }
}
