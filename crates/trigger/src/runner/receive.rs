//! Begins a transaction by receiving its batch.
//!
//! A single worker opens the queue as its exclusive reader. The server then hands it the next batch only when the
//! previous one is known to be committed or has returned to the queue (P23).

use handfast_client::{Blame, ReceiveError, ReceiveOptions, Received, RefusalCode, RequestError, Transaction, Unread};
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, sleep, timeout};

use crate::runner::failure::FailureKind;
use crate::runner::limits::{END_WITHIN, EXCLUSIVE_WAIT, IDLE_AFTER, IDLE_WAIT, MEMORY_WAIT, PAUSE_MAX, RECEIVE_WAIT};
use crate::runner::observer::{Receiving, Reporter, WorkerStep};
use crate::runner::workers::{Runner, Worker};

/// The messages of one transaction, and the memory that is reserved for them.
#[derive(Debug)]
pub(super) struct Batch<'r> {
    pub messages: Vec<Received>,
    _memory: [SemaphorePermit<'r>; 2],
}

type Begun = Result<Option<(Transaction, Unread)>, RequestError>;

impl Runner {
    /// Receives up to `max` messages. Returns `None` if there are none, or if the trigger is stopped first.
    pub(super) async fn receive(
        &self,
        worker: &mut Worker,
        max: usize,
    ) -> Result<Option<(Transaction, Batch<'_>)>, FailureKind> {
        if self.settings.workers == 1 && !self.hold(worker).await? {
            return Ok(None);
        }
        let mut response = self.memory.for_response(max).await;
        if self.is_finished() {
            return Ok(None);
        }
        let (options, asked) = (ReceiveOptions::new().max(max), Instant::now());
        let begun = if worker.is_idle && !self.settings.until_empty {
            self.begin_and_wait(options, &worker.reporter).await
        } else {
            self.begin_with_receive(options, &worker.reporter).await
        };
        worker.is_idle = asked.elapsed() > IDLE_AFTER;
        if begun.as_ref().is_err_and(|error| error.code() == Some(RefusalCode::SharingViolation)) {
            // This process was paused for longer than its lease, so it must reopen the queue (P23).
            worker.reader = None;
        }
        let Some((transaction, unread)) = begun? else {
            self.health.reached();
            return Ok(None);
        };
        self.in_doubt_check.received();
        let (id, queue, reporter) = (transaction.id(), &self.routes.queue, &worker.reporter);
        self.memory.trim(&mut response, unread.count(), unread.inline_bytes());
        let read = async {
            let bodies = timeout(MEMORY_WAIT, self.memory.for_bodies(unread.unread_bytes()));
            let Some(Ok(bodies)) = self.unless_stopped(bodies).await else { return Ok(None) };
            Ok(Some(Batch { messages: unread.read().await?, _memory: [response, bodies] }))
        };
        let read: Result<_, RequestError> = read.await;
        match &read {
            Ok(Some(batch)) => batch.messages.iter().for_each(|message| {
                reporter.report(id, WorkerStep::Received { queue, answer: Some(Some(message)) });
            }),
            Ok(None) | Err(_) => reporter.report(id, WorkerStep::Received { queue, answer: None }),
        }
        // The lease may have been lost before the receive. The messages then return to their positions (P23).
        let read =
            read.and_then(|batch| worker.reader.as_ref().map_or(Ok(()), |reader| reader.check()).map(|()| batch));
        match read {
            Ok(Some(batch)) if !self.is_stopping() => Ok(Some((transaction, batch))),
            read => {
                release(transaction, reporter).await;
                read.map(|_| None).map_err(FailureKind::from)
            }
        }
    }

    /// Saves a round trip, for a queue that probably has messages.
    async fn begin_with_receive(&self, options: ReceiveOptions, reporter: &Reporter) -> Begun {
        let (queue, options) = (&self.routes.queue, options.wait(RECEIVE_WAIT).timeout(self.timeout + END_WITHIN));
        // A message that the server hands to a closed connection counts as abandoned.
        let given_up = async {
            self.unless_stopped(std::future::pending::<()>()).await;
            sleep(RECEIVE_WAIT + PAUSE_MAX).await;
        };
        reporter.receiving(queue, Receiving::Asks);
        let response = tokio::select! {
            biased;
            response = self.handfast.begin_receive_unread(queue.as_str(), options) => Some(response),
            () = given_up => None,
        };
        match &response {
            Some(Ok(Some((transaction, _)))) => self.began(transaction, reporter),
            Some(Ok(None)) => reporter.receiving(queue, Receiving::NoMessage),
            Some(Err(_)) | None => reporter.receiving(queue, Receiving::Unknown),
        }
        response.unwrap_or(Ok(None))
    }

    /// Begins first, so that a rollback can end the wait when the trigger is stopped.
    async fn begin_and_wait(&self, options: ReceiveOptions, reporter: &Reporter) -> Begun {
        let mut transaction = self.handfast.begin_within(IDLE_WAIT + self.timeout + END_WITHIN).await?;
        let (id, queue) = (transaction.id(), &self.routes.queue);
        self.began(&transaction, reporter);
        reporter.report(id, WorkerStep::Receives { queue });
        match self.unless_stopped(transaction.receive_unread(queue.as_str(), options.wait(IDLE_WAIT))).await {
            Some(Ok(unread)) if unread.count() > 0 => Ok(Some((transaction, unread))),
            response => {
                let answer = matches!(response, Some(Ok(_))).then_some(None);
                reporter.report(id, WorkerStep::Received { queue, answer });
                release(transaction, reporter).await;
                match response {
                    Some(Err(ReceiveError::Request(error))) => Err(error),
                    _ => Ok(None),
                }
            }
        }
    }

    pub(super) fn began(&self, transaction: &Transaction, reporter: &Reporter) {
        self.in_doubt_check.begun(transaction.id());
        reporter.report(transaction.id(), WorkerStep::Began);
    }

    /// Ensures that this worker is the exclusive reader. Returns `false` if it was stopped first.
    pub(super) async fn hold(&self, Worker { reader, .. }: &mut Worker) -> Result<bool, FailureKind> {
        if reader.as_ref().is_none_or(|reader| !reader.is_held()) {
            *reader = None;
            let queue = self.routes.queue.as_str();
            match self.unless_stopped(self.handfast.open_exclusive(queue, EXCLUSIVE_WAIT)).await {
                Some(opened) => *reader = Some(opened?),
                None => return Ok(false),
            }
        }
        Ok(true)
    }
}

/// Rolls back a transaction that has only received. A short timeout is enough, because an unreachable server rolls back
/// on its own.
pub(super) async fn release(transaction: Transaction, reporter: &Reporter) {
    let id = transaction.id();
    reporter.report(id, WorkerStep::RollsBack);
    let rolled_back = timeout(PAUSE_MAX, transaction.rollback(Blame::None)).await;
    reporter.report(id, WorkerStep::RolledBack { is_certain: matches!(rolled_back, Ok(Ok(_))) });
}
