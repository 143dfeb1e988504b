//! Measures throughput in the same way for every side: the orders that were committed, divided by the time from the
//! side's start to its last commit. Starting a process and opening connections therefore count.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The result of one measurement.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Throughput {
    /// Committed orders.
    pub count: u64,
    pub span: Duration,
    /// The peak memory of the trigger's process in bytes, where the system reports it.
    pub memory_peak: Option<u64>,
}

impl Throughput {
    /// Orders per second.
    pub fn rate(&self) -> f64 {
        self.count as f64 / self.span.as_secs_f64().max(f64::EPSILON)
    }
}

#[derive(Debug)]
pub struct Meter {
    began: Instant,
    limit: Duration,
    so_far: Mutex<Throughput>,
}

impl Meter {
    pub fn start(limit: Duration) -> Meter {
        let so_far = Mutex::new(Throughput { count: 0, span: Duration::ZERO, memory_peak: None });
        Meter { began: Instant::now(), limit, so_far }
    }

    /// Records that `count` more orders are committed now.
    pub fn add(&self, count: u64) {
        if count > 0 {
            let mut so_far = self.so_far.lock().unwrap_or_else(PoisonError::into_inner);
            (so_far.count, so_far.span) = (so_far.count + count, self.began.elapsed());
        }
    }

    pub fn throughput(&self) -> Throughput {
        *self.so_far.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Whether the time is up. It never is before the first commit, so that every side has a rate.
    pub fn is_over(&self) -> bool {
        self.elapsed() >= self.limit && self.throughput().count > 0
    }
}
