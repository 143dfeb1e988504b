//! Throughput and latency percentiles of a measurement.

use std::time::Duration;

use hdrhistogram::Histogram;
use serde::Serialize;

/// The figures of one measurement.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Figures {
    /// Operations per second.
    pub rate: f64,
    /// Median latency, in microseconds.
    pub p50_us: f64,
    /// 99th percentile of the latency, in microseconds.
    pub p99_us: f64,
}

impl Figures {
    /// The figures of `count` operations within `span`; `latencies` are in nanoseconds.
    pub fn of(count: u64, span: Duration, latencies: &Histogram<u64>) -> Figures {
        let seconds = span.as_secs_f64();
        let rate = if seconds > 0.0 { count as f64 / seconds } else { 0.0 };
        let micros = |quantile| latencies.value_at_quantile(quantile) as f64 / 1000.0;
        Figures { rate, p50_us: micros(0.5), p99_us: micros(0.99) }
    }
}
