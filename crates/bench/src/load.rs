//! The load generator: logical clients that repeat an operation concurrently until the time is up. One task polls all
//! clients, so a client costs neither a task nor a thread.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::display::Display;
use crate::error::BenchError;
use crate::figures::Figures;
use crate::limits::{
    BYTES_IN_FLIGHT_MAX, DISPLAY_EVERY, LIMIT_DURATION_MAX, ORDER_BYTES_MIN, PRELOAD_BYTES_MAX, PRELOAD_MESSAGES_MAX,
    WARM_UP,
};
use crate::recorder::Recorder;
use crate::work::{Iteration, Kind};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::task::coop::unconstrained;

/// The size and duration of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Load {
    /// Logical clients.
    pub concurrency: usize,
    /// Messages in flight per client: 1, except for pipelining producers.
    pub window: usize,
    /// Each client starts its next transaction as soon as the previous outcome is decided, before the queues have
    /// applied it.
    pub goes_on: bool,
    /// Sends use express delivery.
    pub express: bool,
    /// Bytes of a body.
    pub size: usize,
    /// The measured duration, after the warm-up.
    pub span: Duration,
}

/// A logical client. It repeats one operation.
pub trait LoadClient: Send {
    fn turn(&mut self) -> impl Future<Output = Result<Iteration, BenchError>> + Send;

    /// Waits for work that the last iteration left in flight.
    fn finish(&mut self) -> impl Future<Output = Result<(), BenchError>> + Send {
        std::future::ready(Ok(()))
    }
}

/// The result of a run.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Measured {
    pub count: u64,
    /// The measured duration. It is shorter than requested if the messages ran out or the run was interrupted.
    pub span: Duration,
    pub figures: Figures,
}

impl Load {
    /// Rejects a load that cannot be measured, before anything is created.
    pub fn check(&self, kind: &Kind) -> Result<(), BenchError> {
        let (count, size) = (self.in_flight(), self.size);
        if count.saturating_mul(size) > BYTES_IN_FLIGHT_MAX {
            return Err(BenchError::TooMuch { count, size });
        }
        match kind {
            Kind::Pair(_) if size < ORDER_BYTES_MIN => Err(BenchError::TooSmall),
            Kind::Send | Kind::Receive { .. } | Kind::Deliver { .. } | Kind::Transfer | Kind::Pair(_) => Ok(()),
        }
    }

    /// The number of messages in flight across all clients.
    pub fn in_flight(&self) -> usize {
        self.concurrency.saturating_mul(self.window)
    }

    /// Returns how many messages to preload for a run that consumes at most `per_second` per second.
    pub fn messages(&self, per_second: u64) -> u64 {
        let span: Duration = self.span + WARM_UP;
        let wanted = span.as_secs().saturating_mul(per_second);
        let capacity = PRELOAD_BYTES_MAX / u64::try_from(self.size.max(1)).unwrap_or(u64::MAX);
        let clients = u64::try_from(self.concurrency).unwrap_or(u64::MAX);
        wanted.min(PRELOAD_MESSAGES_MAX).min(capacity).max(clients)
    }

    /// The duration of the disk's measurement.
    pub fn limit_span(&self) -> Duration {
        self.span.min(LIMIT_DURATION_MAX)
    }
}

/// Runs all `clients` until the time is up, a queue is empty, or `stopped` completes. Operations in flight are allowed
/// to finish.
pub async fn run_load<C: LoadClient>(
    clients: Vec<C>,
    load: &Load,
    display: &Display,
    stopped: impl Future<Output = ()>,
) -> Result<Measured, BenchError> {
    let began = Instant::now();
    let recorder = Mutex::new(Recorder::new(began + WARM_UP, began + WARM_UP + load.span));
    // Tokio's cooperative budget applies to the whole task, which polls all clients. Once the budget is spent, every
    // woken client would be polled in vain, so the clients run unconstrained.
    let clients = clients.into_iter().map(|client| unconstrained(work_on(client, &recorder)));
    let mut clients: FuturesUnordered<_> = clients.collect();
    let mut failure = None;
    let mut ticks = tokio::time::interval(DISPLAY_EVERY);
    tokio::pin!(stopped);
    let mut is_stopped = false;
    loop {
        tokio::select! {
            ended = clients.next() => match ended {
                Some(Ok(())) => {}
                Some(Err(error)) => {
                    // The other clients finish their current operation.
                    locked(&recorder).end(Instant::now());
                    failure = failure.or(Some(error));
                }
                None => break,
            },
            () = &mut stopped, if !is_stopped => {
                is_stopped = true;
                locked(&recorder).end(Instant::now());
            }
            _ = ticks.tick() => {
                let (now, recorder) = (Instant::now(), locked(&recorder));
                let figures = |rate: f64| format!("{:.0} s of {:.0} s, {rate:.0}/s", now.duration_since(began).as_secs_f64(), (WARM_UP + load.span).as_secs_f64());
                display.show(|| figures(recorder.figures(now).rate));
            }
        }
    }
    let (now, recorder) = (Instant::now(), locked(&recorder));
    match failure {
        Some(error) => Err(error),
        None if recorder.count() == 0 => Err(BenchError::Interrupted),
        None => Ok(Measured { count: recorder.count(), span: recorder.span(now), figures: recorder.figures(now) }),
    }
}

/// One task runs all clients and holds the lock across no await, so this never waits.
fn locked(recorder: &Mutex<Recorder>) -> MutexGuard<'_, Recorder> {
    recorder.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn work_on(mut client: impl LoadClient, recorder: &Mutex<Recorder>) -> Result<(), BenchError> {
    loop {
        let began = Instant::now();
        if locked(recorder).is_over(began) {
            return client.finish().await;
        }
        match client.turn().await? {
            Iteration::Done => locked(recorder).record(began, Instant::now()),
            Iteration::Exhausted => locked(recorder).end(began),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::pin::pin;
    use std::sync::atomic::{AtomicU32, Ordering};

    use tokio::sync::Semaphore;
    use tokio::task::yield_now;

    use super::*;
    use crate::limits::RECEIVED_PER_SECOND;

    /// Clients that wait for one permit, and the number of times that they were polled.
    struct Contenders {
        permits: Semaphore,
        turns: AtomicU32,
        polls: AtomicU32,
    }

    const ITERATIONS: u32 = 40_000;

    impl LoadClient for &Contenders {
        async fn turn(&mut self) -> Result<Iteration, BenchError> {
            let mut wait = pin!(async {
                yield_now().await;
                self.permits.acquire().await.expect("never closed")
            });
            let _permit = poll_fn(|context| {
                self.polls.fetch_add(1, Ordering::Relaxed);
                wait.as_mut().poll(context)
            })
            .await;
            let turns = self.turns.fetch_add(1, Ordering::Relaxed) + 1;
            Ok(if turns < ITERATIONS { Iteration::Done } else { Iteration::Exhausted })
        }
    }

    #[tokio::test]
    async fn clients_are_polled_only_when_they_can_progress() {
        let contenders = Contenders { permits: Semaphore::new(1), turns: AtomicU32::new(0), polls: AtomicU32::new(0) };
        let load = Load {
            concurrency: 4_000,
            window: 1,
            goes_on: false,
            express: false,
            size: 1,
            span: Duration::from_secs(3600),
        };
        let clients = vec![&contenders; load.concurrency];
        // This fails if all turns end within the warm-up, which does not matter here.
        run_load(clients, &load, &Display::start(), std::future::pending()).await.ok();
        let (polls, turns) = (contenders.polls.into_inner(), contenders.turns.into_inner());
        assert!(polls <= 2 * turns, "{polls} polls for {turns} turns");
    }

    #[test]
    fn preload_is_bounded() {
        let table = [
            // Clients, size, seconds: messages.
            (64, 1024, 10, 440_000),
            (1, 1, 3600, PRELOAD_MESSAGES_MAX),
            (16, 1 << 20, 10, 4096),
            (4096, 64 << 20, 10, 4096),
        ];
        for (concurrency, size, seconds, expected) in table {
            let load = Load {
                concurrency,
                window: 1,
                goes_on: false,
                express: false,
                size,
                span: Duration::from_secs(seconds),
            };
            assert_eq!(load.messages(RECEIVED_PER_SECOND), expected, "{load:?}");
        }
    }
}
