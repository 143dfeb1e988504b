//! The log's time. [`Timekeeper`] decides which clocks to believe, [`Clock`] follows them without going backwards, and
//! [`Calendar`] converts the result to dates.

mod calendar;
mod dates;
mod timekeeper;

use std::ops::RangeInclusive;
use std::time::Duration;

use handfast_mutants::{Mutant, is};
use handfast_protocol::Timestamp;

pub use self::calendar::{Calendar, Gap};
pub use self::timekeeper::{ClockReference, ClockStatus, Reading, SavedClock, Timekeeper};
use crate::limits::CLOCK_SLEWED_MAX;

/// While the wall clock is behind, time runs slower than real time by one part in this many.
const BRAKE: u32 = 10;

/// A time that never goes backwards and never stops (P4).
///
/// If it is a little ahead of the clocks, it runs 10% slower until they catch up. If it is far ahead, it keeps elapsed
/// time, and needs a repair (P109).
#[derive(Debug, Clone, Copy, Default)]
pub struct Clock {
    /// The last result, with its fraction of a millisecond.
    time: Duration,
    /// The monotonic clock at that time.
    read_at: Option<Duration>,
}

fn since_1970(time: Timestamp) -> Duration {
    Duration::from_millis(time.0)
}

impl Clock {
    /// Returns the current time, given the range in which the clocks place it and the latest time in the state. The
    /// monotonic clock may have any fixed origin.
    pub fn read(&mut self, possible: RangeInclusive<Timestamp>, monotonic: Duration, state: Timestamp) -> Timestamp {
        let passed = monotonic.saturating_sub(self.read_at.replace(monotonic).unwrap_or(monotonic));
        let elapsed = self.time.saturating_add(passed);
        let kept = match elapsed.saturating_sub(since_1970(*possible.end())) {
            _ if is(Mutant::FreezesClock) => Duration::ZERO,
            ahead if ahead <= CLOCK_SLEWED_MAX => elapsed.saturating_sub(ahead.min(passed / BRAKE)),
            _ => elapsed,
        };
        self.time = kept.max(since_1970(state.max(*possible.start())));
        self.time()
    }

    fn time(&self) -> Timestamp {
        Timestamp(0).after(self.time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Wall clock, real time and the state's time in seconds, and the resulting time in milliseconds.
    #[track_caller]
    fn tells(readings: &[(u64, u64, u64, u64)]) {
        let mut clock = Clock::default();
        for (at, (wall, monotonic, state, time)) in readings.iter().enumerate() {
            let seconds = |count: u64| Timestamp(count * 1_000);
            let told = clock.read(seconds(*wall)..=seconds(*wall), Duration::from_secs(*monotonic), seconds(*state));
            assert_eq!(told, Timestamp(*time), "reading {at}");
        }
    }

    #[test]
    fn it_follows_the_wall_clock() {
        tells(&[(5_000, 1, 0, 5_000_000), (5_001, 2, 5_000, 5_001_000), (8_601, 3, 5_001, 8_601_000)]);
    }

    #[test]
    fn a_clock_that_is_set_back_slows_time_until_it_has_caught_up() {
        tells(&[
            (5_000, 0, 0, 5_000_000),
            (4_990, 10, 5_000, 5_009_000),
            (5_000, 20, 5_009, 5_018_000),
            (5_179, 199, 5_018, 5_179_100),
            (5_180, 200, 5_179, 5_180_000),
            (5_190, 210, 5_180, 5_190_000),
        ]);
    }

    /// Each result is written into the state at once.
    #[test]
    fn it_goes_on_however_often_it_is_read() {
        let (mut clock, mut state) = (Clock::default(), Timestamp(9_000));
        for read in 0..=100_000 {
            state = clock.read(Timestamp(5_000)..=Timestamp(5_000), Duration::from_micros(read * 100), state);
        }
        assert_eq!(state, Timestamp(18_000));
    }

    #[test]
    fn a_state_that_is_ahead_is_where_it_goes_on_from() {
        tells(&[(5_000, 0, 9_000, 9_000_000), (5_010, 10, 9_000, 9_010_000), (5_020, 20, 9_010, 9_020_000)]);
    }
}
