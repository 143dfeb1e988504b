//! Lock-free latency histograms with Prometheus buckets.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The upper bound of each bucket in microseconds, ranging from a fast disk to a stalled one.
const BOUNDS: [u64; 16] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    5_000_000, 10_000_000,
];

#[derive(Debug, Default)]
pub struct Histogram {
    /// The last bucket has no bound.
    buckets: [AtomicU64; BOUNDS.len() + 1],
    microseconds: AtomicU64,
}

/// The latencies that the server measures.
#[derive(Debug, Default)]
pub struct Times {
    pub commits: Histogram,
    pub fsyncs: Histogram,
}

/// A snapshot of a histogram.
#[derive(Debug, PartialEq)]
pub struct Counted {
    /// Upper bounds in seconds, each with the number of durations up to it.
    pub up_to: Vec<(f64, u64)>,
    pub count: u64,
    pub seconds: f64,
}

impl Histogram {
    pub fn record(&self, took: Duration) {
        let microseconds = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let bucket = BOUNDS.partition_point(|bound| *bound < microseconds);
        self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        self.microseconds.fetch_add(microseconds, Ordering::Relaxed);
    }

    pub fn counted(&self) -> Counted {
        let mut count = 0;
        let mut add = |bucket: &AtomicU64| {
            count += bucket.load(Ordering::Relaxed);
            count
        };
        let sums: Vec<u64> = self.buckets.iter().map(&mut add).collect();
        let up_to = BOUNDS.iter().zip(sums).map(|(bound, sum)| (seconds(*bound), sum)).collect();
        Counted { up_to, count, seconds: seconds(self.microseconds.load(Ordering::Relaxed)) }
    }
}

#[allow(clippy::cast_precision_loss, reason = "a sum of times need not be exact")]
fn seconds(microseconds: u64) -> f64 {
    microseconds as f64 / 1e6
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_holds_all_that_took_no_longer() {
        let histogram = Histogram::default();
        for took in [0, 100, 101, 1_000_000, 60_000_000] {
            histogram.record(Duration::from_micros(took));
        }
        let counted = histogram.counted();
        assert_eq!(counted.up_to[..3], [(0.0001, 2), (0.00025, 3), (0.0005, 3)]);
        assert_eq!(counted.up_to[12..], [(1.0, 4), (2.5, 4), (5.0, 4), (10.0, 4)]);
        assert_eq!((counted.count, counted.seconds), (5, 61.000201));
    }
}
