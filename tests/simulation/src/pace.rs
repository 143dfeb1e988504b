//! Crash-recoveries that one processor simulates in a second.
//!
//! A crash-recovery counts when a server or a coordinator ended by a kill, a loss of power or a failed disk, and comes back. It
//! then recovers its log and its store from the disk, its invariants are checked, and its state is compared with the log's. The
//! time includes the whole run: setting the scene, the clients' work, the audit and the checker. Recoveries of databases, deaths
//! of clients and ends of leaderships take time but do not count.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use crate::probes::{Probe, Probes};

/// See the module.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Pace {
    pub recoveries: u64,
    /// The processor time of all threads together. Other programs on the machine do not add to it.
    pub busy: Duration,
}

impl Pace {
    pub fn add(&mut self, other: Pace) {
        self.recoveries += other.recoveries;
        self.busy += other.busy;
    }

    /// Crash-recoveries for each second of one processor.
    pub fn each_second(&self) -> f64 {
        self.recoveries as f64 / self.busy.as_secs_f64()
    }
}

impl std::fmt::Display for Pace {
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

    pub fn pace(&self, probes: &Probes) -> Pace {
        Pace { recoveries: probes[Probe::ServerRecoveries], busy: now().saturating_sub(self.began) }
    }
}

fn now() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec.unsigned_abs() as u32)
}
