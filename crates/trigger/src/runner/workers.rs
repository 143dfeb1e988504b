//! The trigger's worker loop. Each worker processes one batch per transaction until it is stopped or, optionally, the
//! queue is empty. While the server, the database or the destination of an outside action is unavailable, it waits and
//! retries. This does not count as a failed attempt (P22).

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use handfast_client::{ExclusiveReader, Handfast, Prefetch};
use handfast_connector::Backoff;
use handfast_protocol::limits::PREFETCH_BYTES_MAX;
use handfast_protocol::{MessageId, Order};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tracing::Instrument;

use crate::TriggerFile;
use crate::runner::breaker::Breaker;
use crate::runner::counters::{Counters, Summary, show_progress};
use crate::runner::error::TriggerError;
use crate::runner::failure::FailureKind;
use crate::runner::health::{Dependency, HealthLog};
use crate::runner::in_doubt::InDoubtCheck;
use crate::runner::interruptions::Interruptions;
use crate::runner::limits::{PAUSE_MAX, PAUSE_MIN};
use crate::runner::memory::Memory;
use crate::runner::observer::{Observer, Reporter};
use crate::runner::pace::Pace;
use crate::runner::receive::release;
use crate::runner::routes::Routes;
use crate::runner::setup;
use crate::runner::spans::Spans;
use crate::runner::stall::Reported;
use crate::runner::statements::Statements;
use crate::runner::suspects::Suspects;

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
    pub(super) handfast: Handfast,
    pub(super) routes: Routes,
    /// The time that the statements or the outside action of one message may take.
    pub(super) timeout: Duration,
    pub(super) max_attempts: u32,
    prefetch: usize,
    pub(super) order: Order,
    /// The trigger keeps the order of the whole queue.
    pub(super) is_strict: bool,
    /// The number of messages in the queue at startup, if the trigger file could set `batch` and does not.
    pub(super) unbatched_backlog: Option<u64>,
    pub(super) settings: Settings,
    pub(super) counters: Counters,
    pub(super) in_doubt_check: InDoubtCheck,
    pub(super) health: HealthLog,
    pub(super) interruptions: Interruptions,
    pub(super) memory: Memory,
    breaker: Mutex<Breaker>,
    /// Locked by the worker that takes a step of the open breaker.
    pub(super) probing: tokio::sync::Mutex<()>,
    pub(super) reported: tokio::sync::Mutex<Reported>,
    /// The breaker has seen a try. Until then, the report of the previous run stands.
    pub(super) has_acted: AtomicBool,
    /// This run has processed a message.
    pub(super) has_worked: AtomicBool,
    pace: Mutex<Pace>,
    suspects: Mutex<Suspects>,
    pub(super) stop: watch::Sender<bool>,
    /// With [`Settings::until_empty`], a worker has found the queue empty.
    is_drained: AtomicBool,
    observer: Option<Arc<dyn Observer>>,
}

/// What a worker keeps from one transaction to the next.
#[derive(Debug)]
pub(super) struct Worker {
    pub reporter: Reporter,
    pub reader: Option<ExclusiveReader>,
    /// Its last receive had to wait.
    pub is_idle: bool,
    /// The messages that it has rolled back and expects to receive next. They determine how many it asks for.
    pub returned: Vec<MessageId>,
    /// The tasks that wait for the queues to complete its last commits, oldest first.
    pub phase_two: VecDeque<JoinHandle<()>>,
    /// Its last transaction is known to have committed.
    pub has_committed: bool,
    /// The connection to the server on which it processed its last batch.
    pub connection: u64,
    /// The number of transactions in its last pipeline.
    pub pipelined: usize,
}

impl Worker {
    fn new(reporter: Reporter) -> Worker {
        let (returned, phase_two) = (Vec::new(), VecDeque::new());
        let (is_idle, has_committed) = (false, false);
        Worker { reporter, reader: None, is_idle, returned, phase_two, has_committed, connection: 0, pipelined: 0 }
    }

    pub fn is_committing(&self) -> bool {
        self.phase_two.iter().any(|phase_two| !phase_two.is_finished())
    }

    /// Waits until the queues have completed all but `left` of its commits.
    pub async fn finish_commits(&mut self, left: usize) {
        while self.phase_two.len() > left || self.phase_two.front().is_some_and(JoinHandle::is_finished) {
            if let Err(ended) = self.phase_two.pop_front().expect("it is not empty").await
                && let Ok(panic) = ended.try_into_panic()
            {
                std::panic::resume_unwind(panic);
            }
        }
    }
}

/// The result of one iteration of the worker loop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Iteration {
    Done,
    /// The circuit breaker let no message through.
    Skipped,
    NoMessage,
}

impl Runner {
    /// Verifies the queues, resource and statements in the file, so that errors are reported before the first message.
    pub async fn new(
        handfast: Handfast,
        file: TriggerFile,
        mut settings: Settings,
        observer: Option<Arc<dyn Observer>>,
    ) -> Result<Runner, TriggerError> {
        let source = handfast.queue(file.queue.as_str()).await?;
        let (timeout, batch, prefetch) = (file.timeout, file.batch, file.prefetch);
        let could_batch = batch.is_none() && file.obstacle_to_batches().is_none();
        let routes = setup::routes(&handfast, file, &source).await?;
        let memory = Memory::new(routes.works().flat_map(|work| &work.database).map(Statements::size).sum());
        let batch = usize::from(batch.unwrap_or(1)).min(memory.batch_max());
        if source.settings.order == Order::Strict && std::mem::replace(&mut settings.workers, 1) > 1 {
            tracing::warn!("{} has strict order, so only one worker runs", source.name);
        }
        let is_strict = settings.workers == 1 && matches!(source.settings.order, Order::Queue | Order::Strict);
        let runner = Runner {
            handfast,
            routes,
            timeout,
            max_attempts: source.max_attempts,
            prefetch,
            order: source.settings.order,
            is_strict,
            unbatched_backlog: could_batch.then_some(source.messages),
            settings,
            counters: Counters::default(),
            in_doubt_check: InDoubtCheck::default(),
            health: HealthLog::default(),
            interruptions: Interruptions::default(),
            memory,
            breaker: Mutex::new(Breaker::new(is_strict)),
            probing: tokio::sync::Mutex::default(),
            reported: tokio::sync::Mutex::default(),
            has_acted: AtomicBool::new(false),
            has_worked: AtomicBool::new(false),
            pace: Mutex::new(Pace::new(batch, timeout, Instant::now())),
            suspects: Mutex::default(),
            stop: watch::Sender::new(false),
            is_drained: AtomicBool::new(false),
            observer,
        };
        if runner.routes.works().any(|work| work.outside.is_some() || work.database.is_some()) {
            runner.restore_breaker().await?;
        }
        Ok(runner)
    }

    /// Runs until `stopped` completes, a worker fails, or the queue is empty (with [`Settings::until_empty`]). Messages
    /// in progress are finished first.
    pub async fn run(self, stopped: impl Future<Output = ()>) -> Result<Summary, TriggerError> {
        self.run_as(None, stopped).await
    }

    /// `name` begins each line of progress.
    pub(crate) async fn run_as(
        self,
        name: Option<&str>,
        stopped: impl Future<Output = ()>,
    ) -> Result<Summary, TriggerError> {
        let began = Instant::now();
        let runner = Arc::new(self);
        let mut workers = JoinSet::new();
        for number in 1..=runner.settings.workers {
            let runner = Arc::clone(&runner);
            let reporter = Reporter { observer: runner.observer.clone(), spans: Spans::new(), worker: number };
            let mut worker = Worker::new(reporter);
            let working = async move {
                // All workers together hold no more ahead than one chain may.
                let bytes_max = PREFETCH_BYTES_MAX / usize::from(runner.settings.workers);
                let mut chain =
                    Prefetch::new(&runner.handfast, runner.routes.queue.as_str(), runner.prefetch, bytes_max);
                let ended = runner.worker(&mut worker, &mut chain).await;
                if ended.is_err() {
                    // The other workers finish their current messages.
                    runner.stop.send_replace(true);
                }
                runner.end_chain(&mut chain, 0, &worker.reporter).await;
                worker.finish_commits(0).await;
                ended
            };
            workers.spawn(working.in_current_span());
        }
        let joined = async {
            let mut result = Ok(());
            while let Some(ended) = workers.join_next().await {
                let ended = ended.unwrap_or(Err(TriggerError::WorkerLost));
                if let Err(error) = ended {
                    // The first error is reported.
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
        let progress = show_progress(name, || runner.counters.summary(began.elapsed()));
        tokio::select! {
            result = joined => result?,
            () = stop_requested => {}
            _ = async { tokio::join!(runner.suggest_batches(), progress) } => {}
        }
        Ok(runner.counters.summary(began.elapsed()))
    }

    async fn worker(self: &Arc<Self>, worker: &mut Worker, chain: &mut Prefetch) -> Result<(), TriggerError> {
        let (mut pause, mut outside) = (PAUSE_MIN, Backoff::default());
        while !self.is_finished() {
            let iteration = self.iteration(worker, chain).await;
            if self.has_acted.load(Ordering::Relaxed) {
                self.report_breaker().await;
            }
            if let Ok(Iteration::Done) | Err(FailureKind::Message { .. } | FailureKind::Unusable { .. }) = iteration {
                outside.succeeded();
            }
            let iteration = match iteration {
                Ok(Iteration::NoMessage) if self.settings.until_empty && !self.is_finished() => self.is_empty().await,
                Ok(Iteration::NoMessage | Iteration::Done | Iteration::Skipped) => Ok(false),
                Err(failure) => Err(failure),
            };
            match iteration {
                Ok(true) => self.is_drained.store(true, Ordering::Relaxed),
                Ok(false) => pause = PAUSE_MIN,
                Err(FailureKind::Shortcut | FailureKind::Ambiguous { .. }) => {}
                // The queue has counted the attempt, and delays the next one itself.
                Err(FailureKind::Message { .. } | FailureKind::Unusable { .. }) => pause = PAUSE_MIN,
                Err(FailureKind::Cut { error }) => {
                    tracing::warn!(
                        "processing of a message was interrupted; retrying without counting a failed attempt: {error}"
                    );
                    pause = PAUSE_MIN;
                }
                Err(FailureKind::Conflict { error }) => self.health.failed(Dependency::Database, &error),
                Err(FailureKind::Waiting { what }) => {
                    self.health.reached();
                    self.unless_stopped(tokio::time::sleep(outside.failed(&self.routes.for_log(&what)))).await;
                }
                Err(FailureKind::Fatal(error)) => return Err(error),
                Err(FailureKind::Unavailable { at, what }) => {
                    self.health.failed(at, &what);
                    self.unless_stopped(tokio::time::sleep(pause)).await;
                    pause = if self.handfast.awaits_leader() { PAUSE_MIN } else { (pause * 2).min(PAUSE_MAX) };
                }
            }
        }
        Ok(())
    }

    /// Whether no message is left or locked, and nothing is in doubt.
    async fn is_empty(&self) -> Result<bool, FailureKind> {
        let queue = self.handfast.queue(self.routes.queue.as_str()).await?;
        if queue.messages > 0 || queue.locked > 0 || queue.in_doubt > 0 {
            return Ok(false);
        }
        for route in &self.routes.routes {
            let Some(resource) = route.work.database.as_ref().map(Statements::resource) else { continue };
            if let Some(what) = self.in_doubt_check.open(&self.handfast, resource).await? {
                self.health.failed(Dependency::Database, &what);
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Runs one transaction, from the receive to the outcome.
    async fn iteration(self: &Arc<Self>, worker: &mut Worker, chain: &mut Prefetch) -> Result<Iteration, FailureKind> {
        if !self.breaker().is_closed(Instant::now()) {
            self.end_chain(chain, 0, &worker.reporter).await;
            return Box::pin(self.step_of_breaker(worker)).await;
        }
        self.advance_chain(worker, chain).await;
        if chain.followers.len() > 1 && Box::pin(self.process_pipelined(worker, chain)).await {
            return Ok(Iteration::Done);
        }
        if let Some((transaction, batch)) = chain.start_next() {
            return self.process_head((worker, chain), transaction, &batch).await.map(|()| Iteration::Done);
        }
        let size = self.pace().size();
        let max = if worker.returned.is_empty() { size } else { self.suspects().fitting(&worker.returned).min(size) };
        let Some((transaction, batch)) = self.receive(worker, max).await? else {
            worker.returned.clear();
            return Ok(Iteration::NoMessage);
        };
        if !self.breaker().is_closed(Instant::now()) {
            release(transaction, &worker.reporter).await;
            return Ok(Iteration::Skipped);
        }
        self.process_head((worker, chain), transaction, &batch.messages).await.map(|()| Iteration::Done)
    }

    pub(super) fn breaker(&self) -> MutexGuard<'_, Breaker> {
        self.breaker.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn pace(&self) -> MutexGuard<'_, Pace> {
        self.pace.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn suspects(&self) -> MutexGuard<'_, Suspects> {
        self.suspects.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a fault that needs an operator is an outage. At the start it is more likely a mistake in the file
    /// (P150).
    pub(super) fn awaits_repair(&self) -> bool {
        !self.settings.until_empty && self.has_worked.load(Ordering::Relaxed)
    }

    /// Whether the workers are to receive no more.
    pub(super) fn is_finished(&self) -> bool {
        self.is_stopping() || self.is_drained.load(Ordering::Relaxed)
    }

    pub(super) fn is_stopping(&self) -> bool {
        *self.stop.borrow()
    }

    /// Returns `None` if the trigger is stopped before `future` completes.
    pub(super) async fn unless_stopped<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let mut stop = self.stop.subscribe();
        tokio::select! {
            biased;
            result = future => Some(result),
            _ = stop.wait_for(|stop| *stop) => None,
        }
    }
}
