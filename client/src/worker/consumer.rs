//! One task of a worker: it runs one transaction after another, and backs off during an outage.

use std::sync::Arc;

use handfast_protocol::GlobalId;
use tokio::sync::watch;
use tokio::time::timeout;

use super::attempt::process;
use super::progress::{Attempt, Progress};
use super::{Handler, WorkerError};
use crate::limits::{
    OUTAGES_UNTIL_EMPTY_MAX, WORKER_PAUSE_MAX, WORKER_PAUSE_MIN, WORKER_WAIT, WORKER_WAIT_UNTIL_EMPTY,
};
use crate::{Handfast, KnownOutcome, RefusalCode};

pub(super) struct Consumer {
    pub number: usize,
    pub handfast: Handfast,
    pub handler: Arc<Handler>,
    pub progress: watch::Sender<Progress>,
    pub until_empty: bool,
}

impl Consumer {
    pub async fn run(self) -> Result<(), WorkerError> {
        let (queue, mut outages, mut unsettled) = (&self.handler.queue, 0, None);
        while !self.progress.borrow().is_stopping {
            let round = self.progress.borrow().round;
            let attempt = self.attempt(&mut unsettled).await?;
            if self.until_empty {
                self.progress.send_modify(|progress| progress.record(self.number, round, &attempt));
            }
            let Attempt::Outage(error) = attempt else {
                if std::mem::take(&mut outages) > 0 {
                    tracing::info!("receiving from {queue} again");
                }
                continue;
            };
            let pause = WORKER_PAUSE_MIN.saturating_mul(2_u32.saturating_pow(outages)).min(WORKER_PAUSE_MAX);
            outages += 1;
            if self.until_empty && outages >= OUTAGES_UNTIL_EMPTY_MAX {
                return Err(WorkerError::Outage { queue: queue.clone(), error });
            }
            tracing::warn!("cannot process {queue}: {error:?}; trying again in {pause:?}");
            timeout(pause, self.progress.subscribe().wait_for(|progress| progress.is_stopping)).await.ok();
        }
        Ok(())
    }

    /// `unsettled` is the last transaction, if its database may not have ended it. The next message must not overtake
    /// one that it returns.
    async fn attempt(&self, unsettled: &mut Option<GlobalId>) -> Result<Attempt, WorkerError> {
        if let Some(id) = *unsettled {
            match self.handfast.outcome(id).await {
                Ok(KnownOutcome::Undecided { state }) => {
                    return Ok(Attempt::Outage(format!("the outcome of transaction {id} is not known yet: {state}")));
                }
                Err(error) if error.is_retryable() => return Ok(Attempt::Outage(error.to_string())),
                Ok(_) | Err(_) => *unsettled = None,
            }
        }
        let Handler { queue, receive, .. } = &*self.handler;
        let wait = if self.until_empty { WORKER_WAIT_UNTIL_EMPTY } else { WORKER_WAIT };
        let (tx, messages) = match self.handfast.begin_receive_with(queue, receive.clone().wait(wait)).await {
            Ok(Some(received)) => received,
            Ok(None) => return Ok(Attempt::Empty),
            Err(error) if error.code() == Some(RefusalCode::SelectorInvalid) => {
                return Err(WorkerError::Handler { queue: queue.clone(), reason: error.to_string() });
            }
            Err(error) => return Ok(Attempt::Outage(error.to_string())),
        };
        let id = tx.id();
        let attempt = process(&self.handler, tx, &messages).await;
        match (&attempt, &messages[..]) {
            (Attempt::Outage(_), _) => *unsettled = Some(id),
            (Attempt::Failed(error), [only]) => tracing::error!("message {} from {queue} failed: {error:?}", only.id),
            (Attempt::Failed(error), all) => tracing::error!("{} messages from {queue} failed: {error:?}", all.len()),
            _ => {}
        }
        Ok(attempt)
    }
}
