//! Measures memory, disk and time under heavy load: many queues, connections and waiting receives, a long backlog,
//! large bodies, many order keys, a trigger's batches, and clusters.
//!
//! CI runs small loads. The figures in `docs/concepts/performance.md` come from the ignored tests, run one at a time:
//!
//! ```sh
//! cargo test --release --test e2e -- --ignored --nocapture figures::crowd
//! ```

#![cfg(target_os = "linux")]

mod amqp;
mod backlog;
mod backup;
mod cluster;
mod crowd;
mod journal;
mod keys;
mod large;
mod outbox;
mod pages;
mod rabbitmq;
mod trigger;

use std::path::Path;
use std::time::{Duration, Instant};

use crate::harness::Server;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

pub const MIB: u64 = 1 << 20;

/// Scales a count or a duration by `HANDFAST_FIGURES_PERCENT`.
fn scaled(full: usize) -> usize {
    let percent = std::env::var("HANDFAST_FIGURES_PERCENT").map_or(100.0, |text| text.parse::<f64>().unwrap());
    (full as f64 * percent / 100.0).ceil() as usize
}

/// Waits until the server no longer works on its own, such as merging files: it uses the processor for less than a twentieth of a
/// second in one.
fn until_idle(server: &Server) {
    let ticks = || {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", server.pid())).unwrap();
        // Behind the name in parentheses; the twelfth and thirteenth field there are its own time and the kernel's for it.
        let (_, rest) = stat.rsplit_once(") ").unwrap();
        rest.split(' ').skip(11).take(2).map(|ticks| ticks.parse::<u64>().unwrap()).sum::<u64>()
    };
    loop {
        let before = ticks();
        std::thread::sleep(Duration::from_secs(1));
        if ticks() - before < 5 {
            return;
        }
    }
}

/// The disk space of all files in a directory and below it.
fn disk(directory: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt;
    let entries = std::fs::read_dir(directory).unwrap();
    // A file may go while it is counted.
    let size = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => disk(&entry.path()),
        Ok(metadata) => metadata.blocks() * 512,
        Err(_) => 0,
    };
    entries.map(|entry| size(entry.unwrap())).sum()
}

/// Does `work` for each number below `count`, `at_a_time` at once. Returns the results in no order.
async fn in_parallel<T, F: Future<Output = T>>(count: usize, at_a_time: usize, work: impl Fn(usize) -> F) -> Vec<T> {
    let (mut next, mut done) = (0, Vec::with_capacity(count));
    let mut in_flight = FuturesUnordered::new();
    while done.len() < count {
        while next < count && in_flight.len() < at_a_time {
            in_flight.push(work(next));
            next += 1;
        }
        done.extend(in_flight.next().await);
    }
    done
}

/// Does `work` over and over for this span, `at_a_time` at once. Returns the sum of its counts per second.
async fn rate<F: Future<Output = u64>>(duration: Duration, at_a_time: usize, work: impl Fn() -> F) -> f64 {
    let began = Instant::now();
    let mut done = 0;
    let mut in_flight: FuturesUnordered<F> = (0..at_a_time).map(|_| work()).collect();
    while let Some(count) = in_flight.next().await {
        done += count;
        if began.elapsed() < duration {
            in_flight.push(work());
        }
    }
    done as f64 / began.elapsed().as_secs_f64()
}
