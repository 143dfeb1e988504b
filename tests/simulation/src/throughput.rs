//! Measures the simulator's throughput in crash recoveries per CPU second.
//!
//! A recovery counts when a server restarts after a kill, a power loss or a disk failure: it recovers its log and
//! store, and its state is verified. The time covers the whole run, including setup, audit and checker. Database
//! recoveries, client crashes and leadership changes take time but are not counted.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use crate::probes::{Probe, Probes};

/// A number of crash recoveries and the CPU time they took.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Throughput {
    pub recoveries: u64,
    /// The total CPU time of all threads. Other processes on the host do not affect it.
    pub busy: Duration,
}

impl Throughput {
    pub fn add(&mut self, other: Throughput) {
        self.recoveries += other.recoveries;
        self.busy += other.busy;
    }

    /// Crash-recoveries for each second of one processor.
    pub fn each_second(&self) -> f64 {
        self.recoveries as f64 / self.busy.as_secs_f64()
    }
}

impl std::fmt::Display for Throughput {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (count, each_second) = (self.recoveries, self.each_second());
        write!(f, "{count} crash-recoveries in {:.1?} of processor time, {each_second:.0} a second", self.busy)
    }
}

/// Measures the processor time of its thread.
#[derive(Debug)]
pub(crate) struct ThreadClock {
    began: Duration,
}

impl ThreadClock {
    pub fn start() -> ThreadClock {
        ThreadClock { began: now() }
    }

    pub fn throughput(&self, probes: &Probes) -> Throughput {
        Throughput { recoveries: probes[Probe::ServerRecoveries], busy: now().saturating_sub(self.began) }
    }
}

fn now() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec.unsigned_abs() as u32)
}
