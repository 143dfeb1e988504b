//! A clock that follows the wall clock but never goes backwards.

use std::time::Duration;

use handfast_mutants::{Mutant, is};
use handfast_protocol::Timestamp;

/// While the wall clock is behind, time runs slower than real time by one part in this many.
const BRAKE: u32 = 10;

/// Derives the state machine's time from the wall clock (P4). The time never goes backwards and never stops.
///
/// If the wall clock was set back, or was ahead when the state was written, time runs 10% slower until the wall clock
/// catches up. Setting the clock back by an hour therefore lengthens a timeout slightly, not by an hour. If the wall
/// clock jumps forward, time follows at once, because the host may have been suspended.
#[derive(Debug, Clone, Copy, Default)]
pub struct Clock {
    /// The last time that was taken from the wall clock or from the state.
    time: Timestamp,
    /// The monotonic clock at that time.
    since: Duration,
}

impl Clock {
    /// Returns the current time, given the host's two clocks and the latest time in the state. The monotonic clock may
    /// have any fixed origin.
    pub fn read(&mut self, wall: Timestamp, monotonic: Duration, state: Timestamp) -> Timestamp {
        let passed = monotonic.saturating_sub(self.since);
        let braked = self.time.after(passed - passed / BRAKE);
        let ahead = wall.max(state);
        // If they are equal, the state's time came from this clock. Restarting from it would lose a fraction of a
        // millisecond on every read.
        if ahead > braked || is(Mutant::FreezesClock) {
            (self.time, self.since) = (ahead, monotonic);
            return ahead;
        }
        braked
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
            let told = clock.read(seconds(*wall), Duration::from_secs(*monotonic), seconds(*state));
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
            state = clock.read(Timestamp(5_000), Duration::from_micros(read * 100), state);
        }
        assert_eq!(state, Timestamp(18_000));
    }

    #[test]
    fn a_state_that_is_ahead_is_where_it_goes_on_from() {
        tells(&[(5_000, 0, 9_000, 9_000_000), (5_010, 10, 9_000, 9_009_000), (5_020, 20, 9_009, 9_018_000)]);
    }
}
