//! Sends the first transactions of a chain to the database in one round trip, while the server extends the chain. The
//! database runs each only after its predecessor has committed (C4). A failure counts against no message: the first
//! message that has rolled back runs again alone, outside a pipeline, where a failure shows its cause.

use std::sync::Arc;

use futures_util::future::join_all;
use handfast_client::{Follower, Prefetch, Received, Transaction};
use handfast_db::Bound;
use handfast_db::limits::PIPELINE_BYTES_MAX;
use handfast_protocol::{GlobalId, ResourceKind};
use tokio::time::Instant;

use crate::runner::commit::Committing;
use crate::runner::limits::{PIPELINE_WITHIN, PIPELINED_BATCH_MAX, PIPELINED_MAX};
use crate::runner::observer::{Reporter, WorkerStep};
use crate::runner::opening::require_plaintext;
use crate::runner::statements::{Mark, Statements};
use crate::runner::work::Progress;
use crate::runner::workers::{Runner, Worker};
use crate::{BodyFormat, Parameters};

/// What the values of a message's statements borrow from.
#[derive(Debug)]
struct Input<'a> {
    id: GlobalId,
    message: &'a Received,
    statements: &'a Statements,
    mark: Option<Mark>,
    /// The JSON of an XML body.
    converted: Option<String>,
}

impl Input<'_> {
    /// Appends the message's statements to `bound`.
    fn bind<'b>(&'b self, mut bound: Vec<Bound<'b>>) -> Option<Vec<Bound<'b>>> {
        let mut body = None;
        if self.statements.parameters().next().is_some() {
            require_plaintext(self.message).ok()?;
            let json = self.converted.as_ref().map_or(&self.message.body[..], String::as_bytes);
            body = Some(Parameters::parse(json).ok()?);
        }
        self.statements.bind((self.message, body), self.mark.as_ref(), &mut bound).ok()?;
        Some(bound)
    }

    /// The database may commit before it responds, so all steps are reported ahead.
    fn report(&self, reporter: &Reporter) {
        let (resource, message) = (self.statements.resource(), self.message);
        for step in [WorkerStep::Writes { resource, message }, WorkerStep::Wrote { resource, message }] {
            reporter.report(self.id, step);
        }
    }
}

fn bind<'b>(batch: &'b [Input<'_>]) -> Option<Vec<Bound<'b>>> {
    batch.iter().try_fold(Vec::new(), |bound, input| input.bind(bound))
}

/// Whether two such transactions are likely to fit into one round trip. A larger batch would be bound in vain.
fn is_small(batch: &[Received]) -> bool {
    let bytes: usize = batch.iter().map(|message| message.body.len()).sum();
    batch.len() == 1 || batch.len() <= PIPELINED_BATCH_MAX && bytes <= PIPELINE_BYTES_MAX / 2
}

impl Runner {
    /// Returns `false`, and leaves the chain as it is, if its first transaction has to be processed alone.
    pub(super) async fn process_pipelined(self: &Arc<Self>, worker: &mut Worker, chain: &mut Prefetch) -> bool {
        let ready = self.count_ready(worker, chain);
        if ready < 2 {
            return false;
        }
        let (started, reporter) = (Instant::now(), worker.reporter.clone());
        let mut taken: Vec<Follower> = chain.followers.drain(..ready).collect();
        let (count, have_committed) = self.run_pipeline(&mut taken, chain, &reporter).await.unwrap_or_default();
        taken.drain(count..).rev().for_each(|unsent| chain.followers.push_front(unsent));
        worker.pipelined = count;
        if count == 0 {
            return false;
        }
        let messages = taken.iter().map(|sent| sent.messages.len()).sum::<usize>() / count;
        // All reports are queued before the session writes any, so that they share one write.
        // With an async closure here, an incremental build crashes rustc 1.95.
        let reports = join_all(taken.into_iter().map(|Follower { transaction, messages, .. }| async move {
            (Committing::new(&transaction, &messages), transaction.try_commit_phase_one().await)
        }));
        let reports = if have_committed {
            chain.committed(count, started);
            let each = Progress { messages, elapsed: started.elapsed() / count as u32 };
            self.pace().measured(each, Instant::now().into_std());
            reports.await
        } else {
            // A deadlock of batches is cancelled before the database reports it.
            if messages > 1 && started.elapsed() >= PIPELINE_WITHIN {
                self.pace().conflicted(messages, started.elapsed(), Instant::now().into_std());
            }
            tokio::join!(reports, self.end_chain(chain, 0, &reporter)).0
        };
        let mut failed = None;
        for (committing, phase_one) in reports {
            if self.complete(worker, committing, phase_one).await.is_err() {
                failed.get_or_insert(committing.first);
            }
        }
        self.suspects().narrow(failed.as_slice());
        true
    }

    /// Counts the first transactions that have `go`, and messages that are expected to succeed quickly. Their number
    /// doubles with each pipeline, so little is bound in vain if the database takes none.
    fn count_ready(&self, worker: &Worker, chain: &mut Prefetch) -> usize {
        let is_usual = worker.returned.is_empty() && worker.connection == self.handfast.connection_number();
        if !is_usual || !self.pace().is_quick() || !self.breaker().is_at_rest() {
            return 0;
        }
        let is_ready = |Follower { transaction, messages, .. }: &mut Follower| {
            is_small(messages)
                && messages.iter().all(|message| message.attempts == 0 && !self.suspects().has_any(&[message.id]))
                && transaction.can_pipeline()
        };
        let most = (2 * worker.pipelined).clamp(2, PIPELINED_MAX);
        chain.followers.iter_mut().take(most).map(is_ready).take_while(|is_ready| *is_ready).count()
    }

    /// Returns how many of the transactions were sent, and whether those have all committed.
    async fn run_pipeline(
        &self,
        taken: &mut [Follower],
        chain: &mut Prefetch,
        reporter: &Reporter,
    ) -> Option<(usize, bool)> {
        let last = taken.last()?.transaction.id();
        let (transactions, inputs): (Vec<_>, Vec<Vec<Input<'_>>>) = taken
            .iter_mut()
            .map_while(|Follower { transaction, messages, .. }| {
                let (id, messages) = (transaction.id(), &*messages);
                let batch: Option<Vec<_>> = messages.iter().map(|message| self.input(id, message, reporter)).collect();
                Some((transaction, batch?))
            })
            .unzip();
        let bound = transactions.into_iter().zip(inputs.iter().map_while(|batch| bind(batch))).collect();
        let (count, running) = Transaction::pipeline(bound, Instant::now() + PIPELINE_WITHIN.min(self.timeout))?;
        for batch in &inputs[..count] {
            batch.iter().for_each(|input| input.report(reporter));
            reporter.report(batch[0].id, WorkerStep::Commits);
        }
        let extending = async {
            // The database gets its first statements before the server's responses are handled.
            tokio::task::yield_now().await;
            self.ask_ahead(chain, last, reporter).await;
            self.take_response(chain, true, reporter).await;
            self.delegate_followers(chain, reporter).await;
        };
        Some((count, tokio::join!(running, extending).0))
    }

    fn input<'a>(&'a self, id: GlobalId, message: &'a Received, reporter: &Reporter) -> Option<Input<'a>> {
        let (work, batch) = (self.routes.work_in_chain(message)?, std::slice::from_ref(message));
        let statements = work.database.as_ref().filter(|found| found.check(ResourceKind::PostgresMarker).is_ok())?;
        let converts = work.format == BodyFormat::Xml && statements.parameters().next().is_some();
        let converted = if converts { work.convert(batch).ok()?.pop() } else { None };
        let mark = statements.marks(id, batch, reporter).ok()?.pop()?;
        Some(Input { id, message, statements, mark, converted })
    }
}
