//! Commits a transaction and counts its outcome. If a database decides the outcome, the worker goes on as soon as that
//! database has committed, and the queues complete the commit while the next batch is processed.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use handfast_client::{CommitOutcome, InDoubt, KnownOutcome, PhaseTwo, Received, RollbackCause, Transaction};
use handfast_protocol::{GlobalId, MessageId};

use crate::runner::counters::count;
use crate::runner::health::Dependency;
use crate::runner::limits::COMPLETING_MAX;
use crate::runner::observer::{Reporter, WorkerStep};
use crate::runner::workers::{Runner, Worker};

/// What the log and the counters need to know of a transaction.
#[derive(Debug, Clone, Copy)]
pub(super) struct Committing {
    id: GlobalId,
    pub first: MessageId,
    messages: u64,
}

impl Committing {
    pub fn new(transaction: &Transaction, batch: &[Received]) -> Committing {
        Committing { id: transaction.id(), first: batch[0].id, messages: batch.len() as u64 }
    }

    fn subject(self) -> String {
        match self.messages {
            1 => format!("message {}", self.first),
            messages => format!("the batch of {messages} messages from {} on", self.first),
        }
    }
}

impl Runner {
    /// Fails only if the transaction has rolled back.
    pub(super) async fn commit(
        self: &Arc<Self>,
        worker: &mut Worker,
        transaction: Transaction,
        batch: &[Received],
    ) -> Result<(), RollbackCause> {
        let committing = Committing::new(&transaction, batch);
        if !transaction.may_have_committed() {
            worker.reporter.report(committing.id, WorkerStep::Commits);
        }
        self.complete(worker, committing, transaction.try_commit_phase_one().await).await
    }

    /// Handles the result of [`Transaction::try_commit_phase_one`]. Fails only if the transaction has rolled back.
    pub(super) async fn complete(
        self: &Arc<Self>,
        worker: &mut Worker,
        committing: Committing,
        phase_one: Result<PhaseTwo, CommitOutcome>,
    ) -> Result<(), RollbackCause> {
        let phase_two = match phase_one {
            Ok(phase_two) => phase_two,
            Err(outcome) => {
                worker.has_committed = self.conclude(committing, outcome, &worker.reporter).await?;
                return Ok(());
            }
        };
        worker.has_committed = true;
        worker.finish_commits(COMPLETING_MAX - 1).await;
        let (runner, reporter) = (Arc::clone(self), worker.reporter.clone());
        worker.phase_two.push_back(tokio::spawn(async move {
            if let Err(why) = runner.conclude(committing, phase_two.outcome().await, &reporter).await {
                count(&runner.counters.heuristic);
                let (subject, id) = (committing.subject(), committing.id);
                tracing::error!(
                    "{subject}: the database has committed transaction {id}, but the server has not: {why}"
                );
            }
        }));
        Ok(())
    }

    /// Returns whether the transaction is known to have committed.
    async fn conclude(
        &self,
        committing: Committing,
        mut outcome: CommitOutcome,
        reporter: &Reporter,
    ) -> Result<bool, RollbackCause> {
        if let CommitOutcome::Unknown(in_doubt) = &outcome {
            outcome = self.learn(in_doubt.clone()).await;
        }
        let id = committing.id;
        reporter.report(id, WorkerStep::Ended(&outcome));
        match outcome {
            CommitOutcome::Committed => {
                self.counters.committed.fetch_add(committing.messages, Ordering::Relaxed);
                self.health.recovered();
                return Ok(true);
            }
            CommitOutcome::RolledBack { why } => return Err(why),
            CommitOutcome::Heuristic { heuristic, .. } => {
                count(&self.counters.heuristic);
                let subject = committing.subject();
                tracing::error!("{subject}: its transaction ended as {heuristic}; see: handfast transaction show {id}");
            }
            CommitOutcome::Unknown(_) => {
                count(&self.counters.unknown);
                tracing::error!("{}: the outcome of transaction {id} is not known", committing.subject());
            }
        }
        Ok(false)
    }

    /// Polls until the outcome is known or the trigger is stopped.
    async fn learn(&self, in_doubt: InDoubt) -> CommitOutcome {
        while !self.is_stopping() {
            match in_doubt.ask_again().await {
                Ok(KnownOutcome::Undecided { state }) => {
                    let what = format!("transaction {} is {state}", in_doubt.id());
                    self.health.failed(Dependency::Database, &what);
                }
                Ok(KnownOutcome::Committed) => return CommitOutcome::Committed,
                Ok(KnownOutcome::RolledBack { reason }) => {
                    return CommitOutcome::RolledBack { why: RollbackCause::Server { reason } };
                }
                Ok(KnownOutcome::Heuristic(heuristic)) => {
                    return CommitOutcome::Heuristic { heuristic, transaction: in_doubt };
                }
                Ok(KnownOutcome::Forgotten) => break,
                Err(error) => self.health.failed(Dependency::Server, &error.to_string()),
            }
            self.unless_stopped(tokio::time::sleep(Duration::from_millis(200))).await;
        }
        CommitOutcome::Unknown(in_doubt)
    }
}
