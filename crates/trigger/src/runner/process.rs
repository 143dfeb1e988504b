//! Processes a batch, and decides what follows a failure. Only a message that is alone in its transaction is ever
//! blamed (P22).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use handfast_client::limits::DATABASE_COMMIT_WITHIN;
use handfast_client::{Blame, EnlistError, Received, RefusalCode, RequestError, RollbackCause, Transaction};
use handfast_protocol::MessageId;
use tokio::time::timeout;

use crate::runner::act::Acted;
use crate::runner::counters::count;
use crate::runner::error::TriggerError;
use crate::runner::failure::{Failure, FailureKind};
use crate::runner::health::Dependency;
use crate::runner::interruptions::Last;
use crate::runner::limits::ROLLBACK_WITHIN;
use crate::runner::observer::{Reporter, WorkerStep};
use crate::runner::receive::release;
use crate::runner::work::Plan;
use crate::runner::workers::{Runner, Worker};

impl Runner {
    /// Takes a transaction from its receive to its outcome.
    pub(super) async fn process(
        self: &Arc<Self>,
        worker: &mut Worker,
        transaction: Transaction,
        batch: &[Received],
    ) -> Result<(), FailureKind> {
        let ids: Vec<MessageId> = batch.iter().map(|message| message.id).collect();
        let connection = self.handfast.connection_number();
        if std::mem::replace(&mut worker.connection, connection) != connection && worker.is_committing() {
            // The last commit is in doubt at the server, and this batch could overtake its sends.
            release(transaction, &worker.reporter).await;
            worker.finish_commits(0).await;
            return Ok(());
        }
        let fitting = self.suspects().fitting(&ids);
        if fitting < ids.len() {
            // Some of these messages have failed before, and a transaction cannot return only those.
            worker.returned = ids;
            release(transaction, &worker.reporter).await;
            return Ok(());
        }
        worker.returned.drain(..ids.len().min(worker.returned.len()));
        let is_expected_to_succeed = batch[0].attempts == 0 && !self.suspects().has_any(&ids);
        let overlaps = is_expected_to_succeed && self.pace().is_quick();
        let plan = Plan { timeout: self.timeout, is_careful: false, overlaps, is_repeat: false };
        let began = Instant::now();
        match batch {
            [message] => self.process_alone(worker, transaction, message, plan).await,
            _ => self.process_together(worker, transaction, (batch, &ids), plan).await,
        }?;
        self.suspects().clear(&ids);
        self.has_worked.store(true, Ordering::Relaxed);
        self.note_committed(batch, began).await;
        Ok(())
    }

    async fn process_together(
        self: &Arc<Self>,
        worker: &mut Worker,
        mut transaction: Transaction,
        (batch, ids): (&[Received], &[MessageId]),
        plan: Plan,
    ) -> Result<(), FailureKind> {
        let began = Instant::now();
        transaction.count_no_attempts();
        let Failure { kind, message } = match self.work(&mut transaction, batch, plan, &worker.reporter).await {
            // A file with an outside action has no batches.
            Ok(_) => match self.commit(worker, transaction, batch).await {
                Ok(()) => return Ok(()),
                Err(RollbackCause::Statement { .. } | RollbackCause::Send { .. }) => FailureKind::Shortcut.into(),
                Err(why) => self.rolled_back(&why).into(),
            },
            Err(failure) if transaction.may_have_committed() => match self.commit(worker, transaction, batch).await {
                Ok(()) => return Ok(()),
                Err(_) => failure,
            },
            Err(failure) => {
                // If the server does not hear of it, it rolls back on its own.
                if let Ok(Blame::Reject { error }) = roll_back(transaction, Blame::None, &worker.reporter).await {
                    batch.iter().for_each(|message| self.attempt_counted(message, &error, 1));
                }
                failure
            }
        };
        let suspected = match (&kind, message) {
            (_, Some(index)) => index..index + 1,
            (FailureKind::Fatal(_), None) => return Err(kind),
            (FailureKind::Unavailable { .. } | FailureKind::Conflict { .. }, None) => 0..0,
            (_, None) => 0..ids.len(),
        };
        worker.returned = ids[..suspected.end].to_vec();
        self.suspects().narrow(&ids[suspected]);
        if matches!(kind, FailureKind::Unavailable { .. } | FailureKind::Conflict { .. }) {
            self.pace().conflicted(ids.len(), began.elapsed(), Instant::now());
            return Err(kind);
        }
        Err(FailureKind::Shortcut)
    }

    async fn process_alone(
        self: &Arc<Self>,
        worker: &mut Worker,
        mut transaction: Transaction,
        message: &Received,
        plan: Plan,
    ) -> Result<(), FailureKind> {
        let last = self.interruptions.take(message.id);
        if last == Some(Last::Cut) {
            transaction.count_cuts();
        }
        let is_repeat = message.attempts.max(message.abandoned) > 0 || self.breaker().may_be_in_progress(message.id);
        let plan = Plan { is_careful: last.is_some(), overlaps: plan.overlaps && last.is_none(), is_repeat, ..plan };
        let (batch, began) = (std::slice::from_ref(message), Instant::now());
        match self.work(&mut transaction, batch, plan, &worker.reporter).await {
            Ok(None) => {}
            Ok(Some(acted)) => {
                transaction = Box::pin(self.judge_action(transaction, message, acted, &worker.reporter)).await?
            }
            Err(Failure { kind, .. }) => {
                // The next attempt is made alone too, and takes no shortcuts.
                self.suspects().narrow(&[message.id]);
                if transaction.may_have_committed() {
                    return self.commit(worker, transaction, batch).await.map_err(|_| kind);
                }
                let failure = self.classify_interruption(message, last, kind);
                let failure = Box::pin(self.judge_statements(&mut transaction, (message, began), failure)).await;
                return Err(self.give_back(transaction, message, failure, &worker.reporter).await);
            }
        }
        let began = Instant::now();
        let Err(why) = self.commit(worker, transaction, batch).await else { return Ok(()) };
        self.suspects().narrow(&[message.id]);
        Err(match why {
            // A deferred constraint failed at commit. The client has already reported that the failure counts against
            // the message.
            RollbackCause::Statement { error, blame: Blame::Message { .. } | Blame::Reject { .. }, .. } => {
                self.attempt_counted(message, &error, self.max_attempts);
                if last == Some(Last::Cut) {
                    self.interruptions.remember(message.id, Last::Cut);
                }
                FailureKind::Message { error }
            }
            // The database cannot commit such a transaction, or it cancelled the work that was deferred to the commit.
            RollbackCause::Statement { error, .. } => {
                self.interruptions.remember(message.id, Last::Cut);
                FailureKind::Cut { error }
            }
            RollbackCause::Send { .. } => FailureKind::Shortcut,
            why => {
                if began.elapsed() >= DATABASE_COMMIT_WITHIN {
                    self.interruptions.remember(message.id, Last::SlowCommit);
                }
                self.rolled_back(&why)
            }
        })
    }

    /// Does the work, but gives up before the transaction times out.
    async fn work(
        &self,
        transaction: &mut Transaction,
        batch: &[Received],
        plan: Plan,
        reporter: &Reporter,
    ) -> Result<Option<Acted>, Failure> {
        let (left, mut progress) = (transaction.time_left().saturating_sub(ROLLBACK_WITHIN), None);
        let done = timeout(left, self.routes.process(transaction, batch, plan, &mut progress, reporter)).await;
        if let Some(progress) = progress {
            self.pace().measured(progress, Instant::now());
        }
        let done = done.unwrap_or_else(|_| {
            let what = format!("message {} was not processed within {left:?}", batch[0].id);
            Err(FailureKind::Unavailable { at: Dependency::Database, what }.into())
        });
        let done = done.map_err(|failure| Failure { kind: self.unless_known(failure.kind), ..failure });
        if let Some(spans) = &reporter.spans
            && let Some(error) = match &done {
                Ok(acted) => acted.as_ref().and_then(Acted::error_type),
                Err(failure) => Some(failure.kind.error_type()),
            }
        {
            spans.fail(transaction.id(), error);
        }
        done
    }

    fn rolled_back(&self, why: &RollbackCause) -> FailureKind {
        count(&self.counters.rolled_back);
        FailureKind::Unavailable { at: Dependency::Database, what: why.to_string() }
    }

    /// Treats a missing database file as a temporary outage if this run has already committed to it. A file that was
    /// never found is a configuration error, which stops the trigger. The same goes for a fault of the schema, and for
    /// a missing queue or resource (P150).
    fn unless_known(&self, failure: FailureKind) -> FailureKind {
        match failure {
            FailureKind::Fatal(TriggerError::Enlist(error @ EnlistError::NoFile { .. }))
                if self.counters.has_committed() =>
            {
                FailureKind::Unavailable { at: Dependency::Database, what: error.to_string() }
            }
            FailureKind::Fatal(TriggerError::Enlist(error)) if error.lacks_tables() && self.awaits_repair() => {
                FailureKind::Unavailable { at: Dependency::Database, what: error.to_string() }
            }
            FailureKind::Fatal(TriggerError::Schema(error)) if self.awaits_repair() => {
                FailureKind::Unavailable { at: Dependency::Schema, what: error.to_string() }
            }
            FailureKind::Fatal(TriggerError::Request(error))
                if matches!(error.code(), Some(RefusalCode::QueueNotFound | RefusalCode::NotFound))
                    && self.awaits_repair() =>
            {
                FailureKind::Unavailable { at: Dependency::Schema, what: error.to_string() }
            }
            failure => failure,
        }
    }

    /// Counts an interruption against the message if its previous attempt was interrupted too.
    fn classify_interruption(&self, message: &Received, last: Option<Last>, failure: FailureKind) -> FailureKind {
        let FailureKind::Cut { error } = failure else { return failure };
        self.interruptions.remember(message.id, Last::Cut);
        if last == Some(Last::Cut) { FailureKind::Message { error } } else { FailureKind::Cut { error } }
    }

    /// Rolls back, and reports to the server whether the failure counts against the message.
    pub(super) async fn give_back(
        &self,
        transaction: Transaction,
        message: &Received,
        failure: FailureKind,
        reporter: &Reporter,
    ) -> FailureKind {
        if let FailureKind::Unavailable { at: Dependency::Database | Dependency::Schema, what }
        | FailureKind::Conflict { error: what } = &failure
        {
            let id = transaction.id();
            reporter.report(id, WorkerStep::RollsBack);
            let is_certain = match failure {
                FailureKind::Conflict { .. } => transaction.rollback_for_conflict(what).await.is_ok(),
                _ => transaction.rollback_for_outage(what).await.is_ok(),
            };
            reporter.report(id, WorkerStep::RolledBack { is_certain });
            return failure;
        }
        let blame = match &failure {
            FailureKind::Message { error } => Blame::Message { error: error.clone() },
            FailureKind::Unusable { error } => Blame::Reject { error: error.clone() },
            FailureKind::Cut { .. }
            | FailureKind::Conflict { .. }
            | FailureKind::Shortcut
            | FailureKind::Ambiguous { .. }
            | FailureKind::Unavailable { .. }
            | FailureKind::Waiting { .. }
            | FailureKind::Fatal(_) => Blame::None,
        };
        match (roll_back(transaction, blame, reporter).await, &failure) {
            // Also if the database's branch has asked for that, because the rows may be stored (P139).
            (Ok(Blame::Reject { error }), _) => {
                self.attempt_counted(message, &error, 1);
                failure
            }
            (Ok(Blame::None), FailureKind::Message { error }) => {
                FailureKind::Unavailable { at: Dependency::Database, what: error.clone() }
            }
            (Ok(_), FailureKind::Message { error }) => {
                self.attempt_counted(message, error, self.max_attempts);
                failure
            }
            (Ok(_), FailureKind::Unusable { error }) => {
                self.attempt_counted(message, error, 1);
                failure
            }
            // The server may not have counted the attempt, so it is repeated.
            (Err(error), FailureKind::Message { .. } | FailureKind::Unusable { .. }) => error.into(),
            (_, _) => failure,
        }
    }

    /// Reports an attempt that the queue has counted. The queue itself decides which one is the last.
    fn attempt_counted(&self, message: &Received, error: &str, allowed: u32) {
        self.health.recovered();
        // From now on the server hands it out alone (Q30).
        self.suspects().clear(&[message.id]);
        let (attempt, error) = (message.attempts + 1, self.routes.for_log(error));
        count(&self.counters.failed_attempts);
        if attempt >= allowed {
            count(&self.counters.dead_lettered);
            tracing::warn!("message {} was dead-lettered after {attempt} attempts: {error}", message.id);
        } else {
            tracing::info!("message {} failed, attempt {attempt} of {allowed}: {error}", message.id);
        }
    }
}

async fn roll_back(transaction: Transaction, blame: Blame, reporter: &Reporter) -> Result<Blame, RequestError> {
    let id = transaction.id();
    reporter.report(id, WorkerStep::RollsBack);
    let rolled_back = transaction.rollback(blame).await;
    reporter.report(id, WorkerStep::RolledBack { is_certain: rolled_back.is_ok() });
    rolled_back
}
