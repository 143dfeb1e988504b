//! Chooses which process the demo kills next, and when.

use std::time::{Duration, Instant};

use crate::demo::processes::{Processes, Victim};
use crate::demo::settings::KillPlan;

/// The longest pause between two kills of a run that is measured in time.
const PAUSE_MAX_MS: u64 = 2_500;

/// The interval at which progress is polled: about the time of one batch, so that the work does not outrun the kills.
pub const KILL_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The trigger's batch, unless the user chooses it. The work takes at least 100 transactions, so that the kills
/// interrupt it instead of coming after it.
pub fn batch_for(orders: usize) -> usize {
    (orders / 100).clamp(1, 100)
}

/// Messages in the two queues.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Seen {
    pub waiting: u64,
    pub done: u64,
}

pub struct KillSchedule {
    random: fastrand::Rng,
    plan: KillPlan,
    began: Instant,
    /// The earliest moment of the next kill, if the plan is measured in time.
    next: Instant,
    orders: u64,
}

impl KillSchedule {
    pub fn new(plan: KillPlan, seed: u64, orders: u64) -> KillSchedule {
        let now = Instant::now();
        KillSchedule { random: fastrand::Rng::with_seed(seed), plan, began: now, next: now, orders }
    }

    /// Returns the process to kill and a delay before the kill. The delay is a random fraction of the polling interval,
    /// so that a kill can hit any moment.
    pub fn due(&mut self, processes: &Processes, seen: Seen, has_database: bool) -> Option<(Victim, Duration)> {
        if !self.is_due(processes, seen) {
            return None;
        }
        let mut victims = vec![Victim::Server, Victim::Trigger];
        if processes.is_importing() {
            victims = vec![Victim::Import, Victim::Server, Victim::Import, Victim::Trigger];
        }
        victims.extend(has_database.then_some(Victim::Database));
        let victim = victims[self.random.usize(..victims.len())];
        let pause = KILL_POLL_INTERVAL.mul_f64(self.random.f64());
        self.next = Instant::now() + Duration::from_millis(self.random.u64(100..PAUSE_MAX_MS));
        Some((victim, pause))
    }

    /// Whether a kill is due. A fixed number of kills is spread over the work, a third during the import and the rest
    /// during processing. Otherwise kills are spread over time.
    fn is_due(&self, processes: &Processes, seen: Seen) -> bool {
        let kills = match self.plan {
            KillPlan::For(time) => return self.began.elapsed() < time && Instant::now() >= self.next,
            KillPlan::Count(kills) => u64::from(kills),
        };
        let killed = u64::from(processes.kills.total());
        let at_import = kills / 3;
        let is_further = |part: u64, of: u64, done: u64| done * (of + 1) > self.orders * (part + 1);
        if killed >= kills {
            false
        } else if processes.is_importing() {
            killed < at_import && is_further(killed, at_import, seen.waiting + seen.done)
        } else {
            is_further(killed.saturating_sub(at_import), kills - at_import, seen.done)
        }
    }
}
