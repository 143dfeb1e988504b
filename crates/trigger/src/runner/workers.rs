//! The trigger's worker loop. Each worker processes one message per transaction until it is stopped or, optionally, the
//! queue is empty.
//!
//! - A single worker opens the queue as its exclusive reader, and takes the next message only when the previous outcome
//!   is known (P23). Multiple workers receive concurrently, with no common order.
//! - While the server or the database is unavailable, the trigger waits and retries. This does not count as a failed
//!   attempt (P22).

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::{Database, TriggerFile};
use handfast_client::limits::DATABASE_COMMIT_WITHIN;
use handfast_client::{
    Blame, CommitOutcome, EnlistError, ExclusiveReader, Handfast, InDoubt, KnownOutcome, ReceiveError, Received,
    RefusalCode, RollbackCause, Transaction,
};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::runner::counters::{Counters, Summary, count};
use crate::runner::error::TriggerError;
use crate::runner::health::{Dependency, HealthLog};
use crate::runner::in_doubt::InDoubtCheck;
use crate::runner::interruptions::{Interruptions, Last};
use crate::runner::limits::{
    END_WITHIN, EXCLUSIVE_WAIT, PAUSE_MAX, PAUSE_MIN, RECEIVE_WAIT, RECEIVE_WAIT_UNTIL_EMPTY, ROLLBACK_WITHIN,
};
use crate::runner::observer::{Observer, Reporter, WorkerStep};
use crate::runner::statements::{Limit, Statements};
use crate::runner::work::{FailureKind, Work};

/// How a trigger is run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// Stop when the queue is empty, counting locked and in-doubt messages, and no transaction is in doubt at the
    /// database.
    pub until_empty: bool,
    pub workers: u16,
}

#[derive(Debug)]
pub struct Runner {
    handfast: Handfast,
    work: Work,
    /// The time that the statements of one message may take.
    timeout: Duration,
    max_attempts: u32,
    settings: Settings,
    counters: Counters,
    in_doubt_check: InDoubtCheck,
    health: HealthLog,
    interruptions: Interruptions,
    stop: watch::Sender<bool>,
    observer: Option<Arc<dyn Observer>>,
}

/// The result of one iteration of the worker loop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Iteration {
    Done,
    NoMessage,
}

impl Runner {
    /// Verifies the queues, resource and statements in the file, so that errors are reported before the first message.
    pub async fn new(
        handfast: Handfast,
        file: TriggerFile,
        settings: Settings,
        observer: Option<Arc<dyn Observer>>,
    ) -> Result<Runner, TriggerError> {
        let max_attempts = handfast.queue(file.queue.as_str()).await?.max_attempts;
        for queue in file.send.iter().chain(&file.move_to) {
            match handfast.queue(queue.as_str()).await {
                // The queue exists, and the user may only send there, as the first sender to a remote's queue does.
                Err(error) if error.code() == Some(RefusalCode::AccessDenied) => {}
                found => drop(found?),
            }
        }
        let database = match file.database {
            Some(database) => Some(statements(&handfast, database).await?),
            None => None,
        };
        let database = database.filter(|database| !database.is_empty());
        let work = Work { queue: file.queue, database, send: file.send, move_to: file.move_to };
        let (counters, in_doubt_check) = (Counters::default(), InDoubtCheck::default());
        let (health, interruptions, stop) = (HealthLog::default(), Interruptions::default(), watch::Sender::new(false));
        let timeout = file.timeout;
        Ok(Runner {
            handfast,
            work,
            timeout,
            max_attempts,
            settings,
            counters,
            in_doubt_check,
            health,
            interruptions,
            stop,
            observer,
        })
    }

    /// Runs until `stopped` completes, a worker fails, or the queue is empty (with [`Settings::until_empty`]). Messages
    /// in progress are finished first.
    pub async fn run(self, stopped: impl Future<Output = ()>) -> Result<Summary, TriggerError> {
        let began = Instant::now();
        let runner = Arc::new(self);
        let mut workers = JoinSet::new();
        for number in 1..=runner.settings.workers {
            let runner = Arc::clone(&runner);
            let reporter = Reporter { observer: runner.observer.clone(), worker: number };
            workers.spawn(async move { runner.worker(&reporter).await });
        }
        let joined = async {
            let mut result = Ok(());
            while let Some(ended) = workers.join_next().await {
                let ended = ended.unwrap_or(Err(TriggerError::WorkerLost));
                if let Err(error) = ended {
                    // The first error is reported. The other workers finish their current messages.
                    runner.stop.send_replace(true);
                    result = result.and(Err(error));
                }
            }
            result
        };
        let stop_requested = async {
            stopped.await;
            runner.stop.send_replace(true);
            std::future::pending::<()>().await;
        };
        tokio::select! {
            result = joined => result?,
            () = stop_requested => {}
            () = runner.counters.show(began) => {}
        }
        Ok(runner.counters.summary(began.elapsed()))
    }

    async fn worker(&self, reporter: &Reporter) -> Result<(), TriggerError> {
        let mut reader = None;
        let mut pause = PAUSE_MIN;
        while !self.is_stopping() {
            let iteration = match self.iteration(&mut reader, reporter).await {
                Ok(Iteration::NoMessage) if self.settings.until_empty => self.is_empty().await,
                Ok(Iteration::NoMessage | Iteration::Done) => Ok(false),
                Err(failure) => Err(failure),
            };
            match iteration {
                Ok(true) => return Ok(()),
                Ok(false) => pause = PAUSE_MIN,
                // The queue has counted the attempt, and delays the next one itself.
                Err(FailureKind::Message { .. } | FailureKind::Unusable { .. }) => pause = PAUSE_MIN,
                Err(FailureKind::Cut { error }) => {
                    tracing::warn!(
                        "processing of a message was interrupted; retrying without counting a failed attempt: {error}"
                    );
                    pause = PAUSE_MIN;
                }
                Err(FailureKind::Fatal(error)) => return Err(error),
                Err(FailureKind::Unavailable { at, what }) => {
                    self.health.failed(at, &what);
                    self.unless_stopped(tokio::time::sleep(pause)).await;
                    pause = (pause * 2).min(PAUSE_MAX);
                }
            }
        }
        Ok(())
    }

    /// Whether no message is left or locked, and nothing is in doubt.
    async fn is_empty(&self) -> Result<bool, FailureKind> {
        let queue = self.handfast.queue(self.work.queue.as_str()).await?;
        if queue.messages > 0 || queue.locked > 0 || queue.in_doubt > 0 {
            return Ok(false);
        }
        let Some(database) = &self.work.database else { return Ok(true) };
        let open = self.in_doubt_check.open(&self.handfast, database.resource()).await?;
        if let Some(gtrid) = &open {
            let what =
                format!("{gtrid} is in doubt at {}; see: handfast transaction show {gtrid}", database.resource());
            self.health.failed(Dependency::Database, &what);
        }
        Ok(open.is_none())
    }

    /// Processes one message, from the receive to the outcome.
    async fn iteration(
        &self,
        reader: &mut Option<ExclusiveReader>,
        reporter: &Reporter,
    ) -> Result<Iteration, FailureKind> {
        if self.settings.workers == 1 && !self.hold(reader).await? {
            return Ok(Iteration::NoMessage);
        }
        let wait = if self.settings.until_empty { RECEIVE_WAIT_UNTIL_EMPTY } else { RECEIVE_WAIT };
        let mut transaction = self.handfast.begin_within(wait + self.timeout + END_WITHIN).await?;
        let id = transaction.id();
        self.in_doubt_check.begun(id);
        reporter.report(id, WorkerStep::Began);
        let queue = self.work.queue.as_str();
        reporter.report(id, WorkerStep::Receives { queue: &self.work.queue });
        let received = self.unless_stopped(transaction.receive_within(queue, wait)).await;
        let answer = received.as_ref().and_then(|received| received.as_ref().ok()).map(Option::as_ref);
        reporter.report(id, WorkerStep::Received { queue: &self.work.queue, answer });
        let message = match received {
            Some(Ok(Some(message))) => message,
            Some(Err(error)) => {
                if is_sharing_violation(&error) {
                    // This process was paused for longer than its lease, so it must reopen the queue (P23).
                    *reader = None;
                }
                return Err(error.into());
            }
            Some(Ok(None)) | None => {
                // A short timeout is enough, because an unreachable server rolls back on its own.
                reporter.report(id, WorkerStep::RollsBack);
                let rolled_back = timeout(PAUSE_MAX, transaction.rollback(Blame::None)).await;
                reporter.report(id, WorkerStep::RolledBack { is_certain: matches!(rolled_back, Ok(Ok(_))) });
                self.health.reached();
                return Ok(Iteration::NoMessage);
            }
        };
        self.in_doubt_check.received();
        if let Some(reader) = reader.as_ref() {
            // The lease may have been lost before the receive. The message then returns to its position in the queue
            // (P23).
            reader.check()?;
        }
        let last = self.interruptions.take(message.id);
        if last == Some(Last::Cut) {
            transaction.count_cuts();
        }
        let left = transaction.time_left().saturating_sub(ROLLBACK_WITHIN);
        let limit = Limit::new(self.timeout, last.is_some());
        match timeout(left, self.work.process(&mut transaction, &message, limit, reporter)).await {
            Ok(Ok(())) => {
                let done = self.commit(transaction, &message, reporter).await;
                if last == Some(Last::Cut) && matches!(done, Err(FailureKind::Message { .. })) {
                    self.interruptions.remember(message.id, Last::Cut);
                }
                done
            }
            Ok(Err(failure)) => {
                let failure = self.classify_interruption(&message, last, self.unless_known(failure));
                Err(self.give_back(transaction, &message, failure, reporter).await)
            }
            Err(_) => {
                let what = format!("message {} was not processed within {left:?}", message.id);
                let failure = FailureKind::Unavailable { at: Dependency::Database, what };
                Err(self.give_back(transaction, &message, failure, reporter).await)
            }
        }
    }

    /// Treats a missing database file as a temporary outage if this run has already committed to it. A file that was
    /// never found is a configuration error, which stops the trigger.
    fn unless_known(&self, failure: FailureKind) -> FailureKind {
        match failure {
            FailureKind::Fatal(TriggerError::Enlist(error @ EnlistError::NoFile { .. }))
                if self.counters.has_committed() =>
            {
                FailureKind::Unavailable { at: Dependency::Database, what: error.to_string() }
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

    /// Ensures that this worker is the exclusive reader. Returns `false` if it was stopped first.
    async fn hold(&self, reader: &mut Option<ExclusiveReader>) -> Result<bool, FailureKind> {
        if reader.as_ref().is_none_or(|reader| !reader.is_held()) {
            *reader = None;
            let queue = self.work.queue.as_str();
            match self.unless_stopped(self.handfast.open_exclusive(queue, EXCLUSIVE_WAIT)).await {
                Some(opened) => *reader = Some(opened?),
                None => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Rolls back, and reports to the server whether the failure counts against the message.
    async fn give_back(
        &self,
        transaction: Transaction,
        message: &Received,
        failure: FailureKind,
        reporter: &Reporter,
    ) -> FailureKind {
        let blame = match &failure {
            FailureKind::Message { error } => Blame::Message { error: error.clone() },
            FailureKind::Unusable { error } => Blame::Reject { error: error.clone() },
            FailureKind::Cut { .. } | FailureKind::Unavailable { .. } | FailureKind::Fatal(_) => Blame::None,
        };
        let id = transaction.id();
        reporter.report(id, WorkerStep::RollsBack);
        let rolled_back = transaction.rollback(blame).await;
        reporter.report(id, WorkerStep::RolledBack { is_certain: rolled_back.is_ok() });
        match (rolled_back, &failure) {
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
        let attempt = message.attempts + 1;
        count(&self.counters.failed_attempts);
        if attempt >= allowed {
            count(&self.counters.dead_lettered);
            tracing::warn!("message {} was dead-lettered after {attempt} attempts: {error}", message.id);
        } else {
            tracing::info!("message {} failed, attempt {attempt} of {allowed}: {error}", message.id);
        }
    }

    async fn commit(
        &self,
        transaction: Transaction,
        message: &Received,
        reporter: &Reporter,
    ) -> Result<Iteration, FailureKind> {
        let id = transaction.id();
        reporter.report(id, WorkerStep::Commits);
        let began = Instant::now();
        let mut outcome = transaction.commit().await;
        if let CommitOutcome::Unknown(in_doubt) = &outcome {
            outcome = self.learn(in_doubt.clone()).await;
        }
        reporter.report(id, WorkerStep::Ended(&outcome));
        match outcome {
            CommitOutcome::Committed => {
                count(&self.counters.committed);
                self.health.recovered();
                Ok(Iteration::Done)
            }
            // A deferred constraint failed at commit. The client has already reported that the failure counts against
            // the message.
            CommitOutcome::RolledBack {
                why: RollbackCause::Statement { error, blame: Blame::Message { .. } | Blame::Reject { .. }, .. },
            } => {
                self.attempt_counted(message, &error, self.max_attempts);
                Err(FailureKind::Message { error })
            }
            // The database cannot commit such a transaction, or it cancelled the work that was deferred to the commit.
            CommitOutcome::RolledBack { why: RollbackCause::Statement { error, .. } } => {
                self.interruptions.remember(message.id, Last::Cut);
                Err(FailureKind::Cut { error })
            }
            CommitOutcome::RolledBack { why } => {
                if began.elapsed() >= DATABASE_COMMIT_WITHIN {
                    self.interruptions.remember(message.id, Last::SlowCommit);
                }
                count(&self.counters.rolled_back);
                Err(FailureKind::Unavailable { at: Dependency::Database, what: why.to_string() })
            }
            CommitOutcome::Heuristic { heuristic, transaction } => {
                count(&self.counters.heuristic);
                let id = transaction.id();
                tracing::error!(
                    "message {}: its transaction ended as {heuristic}; see: handfast transaction show {id}",
                    message.id
                );
                Ok(Iteration::Done)
            }
            CommitOutcome::Unknown(transaction) => {
                count(&self.counters.unknown);
                tracing::error!("message {}: the outcome of transaction {} is not known", message.id, transaction.id());
                Ok(Iteration::Done)
            }
        }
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

    fn is_stopping(&self) -> bool {
        *self.stop.borrow()
    }

    /// Returns `None` if the trigger is stopped before `future` completes.
    async fn unless_stopped<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let mut stop = self.stop.subscribe();
        tokio::select! {
            biased;
            result = future => Some(result),
            _ = stop.wait_for(|stop| *stop) => None,
        }
    }
}

fn is_sharing_violation(error: &ReceiveError) -> bool {
    matches!(error, ReceiveError::Request(error) if error.code() == Some(RefusalCode::SharingViolation))
}

/// Fetches the resource's kind from the server, and parses the statements in that SQL dialect.
async fn statements(handfast: &Handfast, database: Database) -> Result<Statements, TriggerError> {
    let resources = handfast.resources().await?;
    let Some(found) = resources.into_iter().find(|view| view.resource.name == database.resource) else {
        return Err(TriggerError::NoResource { name: database.resource });
    };
    match handfast_drivers::databases::of(found.resource.kind) {
        Some(kind) => Ok(Statements::new(database, kind.dialect())?),
        None => Err(TriggerError::NotDatabase { name: database.resource }),
    }
}
