//! Decides how far the host's wall clock is believed. A member of a cluster compares it with the clocks of the voters
//! (P107), and a single server with the time since boot (P108).

use std::ops::RangeInclusive;
use std::time::Duration;

use handfast_mutants::{Mutant, is};
use handfast_protocol::Timestamp;

use super::{Clock, since_1970};
use crate::limits::{CLOCK_DRIFT, CLOCK_JUMP_HELD_FOR, CLOCK_TOLERANCE, CLOCKS_AGREE_WITHIN};
use crate::state::State;

/// A wall clock, and this host's time since boot at the same moment. The latter includes a suspend, and cannot be set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reading {
    pub wall: Timestamp,
    pub boot: Duration,
}

impl Reading {
    /// What the wall clock shows at another time since boot, unless it is set.
    pub fn at(self, boot: Duration) -> Timestamp {
        Timestamp(0).after(since_1970(self.wall).saturating_add(boot).saturating_sub(self.boot))
    }
}

/// What the host's wall clock is compared with.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum ClockReference {
    /// No majority of the voters is heard, so only elapsed time counts.
    #[default]
    None,
    /// This server is the only voter.
    Boot,
    /// A majority of the voters' clocks has reached `earliest`, and a majority has not passed `latest`.
    Quorum { earliest: Reading, latest: Reading },
}

impl ClockReference {
    /// `clocks` has one element for each voter that is heard, including this member if it votes.
    pub fn of_voters(voters: usize, mut clocks: Vec<Timestamp>, boot: Duration) -> ClockReference {
        clocks.sort();
        match (clocks.iter().nth_back(voters / 2), clocks.get(voters / 2)) {
            (Some(&earliest), Some(&latest)) => ClockReference::Quorum {
                earliest: Reading { wall: earliest, boot },
                latest: Reading { wall: latest, boot },
            },
            _ => ClockReference::None,
        }
    }
}

/// How the log's date differs from the clocks. A difference below the tolerance counts as zero.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClockStatus {
    /// By how much this host's clock is ahead, without being followed.
    pub jump: Duration,
    /// When a single server follows the jump by itself.
    pub follows_in: Option<Duration>,
    /// By how much the log is ahead of the host's clock or, in a cluster, of a majority of the clocks.
    pub ahead: Duration,
    /// The calendar's offset at which `ahead` was measured.
    pub offset: Duration,
}

/// What a process passes on to the next one within the same boot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SavedClock {
    /// What the wall clock would show without its jump.
    pub expected: Reading,
    /// The log's time at that reading.
    pub time: Timestamp,
    pub jump: Option<Reading>,
}

/// Derives the log's time from the clocks.
#[derive(Debug, Clone, Default)]
pub struct Timekeeper {
    clock: Clock,
    reference: ClockReference,
    /// What the wall clock would show without its jump. `None` before the first reading of a boot.
    expected: Option<Reading>,
    /// The first reading after a jump that is not believed yet.
    jump: Option<Reading>,
}

fn is_within(limit: Duration, one: Timestamp, other: Timestamp) -> bool {
    Duration::from_millis(one.0.abs_diff(other.0)) < limit
}

impl Timekeeper {
    pub fn resume(SavedClock { expected, time, jump }: SavedClock) -> Timekeeper {
        if is(Mutant::ForgetsClockAtRestart) {
            return Timekeeper::default();
        }
        let clock = Clock { time: since_1970(time), read_at: Some(expected.boot) };
        Timekeeper { clock, reference: ClockReference::None, expected: Some(expected), jump }
    }

    /// `now` is the last reading.
    pub fn save(&self, now: Reading) -> SavedClock {
        SavedClock { expected: Reading { wall: self.expected(now), ..now }, time: self.clock.time(), jump: self.jump }
    }

    pub fn compare_with(&mut self, reference: ClockReference) {
        self.reference = reference;
    }

    /// Believes the wall clock from now on. In a cluster, the other voters must still agree.
    pub fn confirm(&mut self, now: Reading) {
        (self.expected, self.jump) = (Some(now), None);
    }

    /// Returns the log's time.
    pub fn read(&mut self, now: Reading, state: &State) -> Timestamp {
        self.detect_jump(now);
        let (dates, offset) = (self.possible_dates(now), state.calendar.offset());
        let offset = if is(Mutant::IgnoresClockRepair) { Duration::ZERO } else { offset };
        let time = self.clock.read(dates.start().after(offset)..=dates.end().after(offset), now.boot, state.now());
        if self.jump.is_some() {
            // A jump to the log's own date moves no timer. It follows a repair, or corrects a clock that was behind.
            let is_date = |other| is_within(CLOCK_TOLERANCE, state.calendar.date(time), other);
            if is_date(now.wall) && !is_date(self.expected(now)) {
                self.confirm(now);
            }
        }
        time
    }

    /// Like [`Self::read`], for the first entry of a leadership. A jump that only this server has followed, and that
    /// the clocks have taken back since, must not reach the log.
    pub fn lead(&mut self, now: Reading, state: &State) -> Timestamp {
        let latest = self.read(now, state).min(self.possible_dates(now).end().after(state.calendar.offset()));
        self.clock.time = since_1970(latest);
        self.read(now, state)
    }

    /// The best estimate of the date, also while the log is ahead. `now` is the last reading.
    pub fn date(&self, now: Reading, state: &State) -> Timestamp {
        if self.reference == ClockReference::None {
            return self.expected(now);
        }
        let (earliest, latest) = self.possible_dates(now).into_inner();
        state.calendar.date(self.clock.time()).min(latest).max(earliest)
    }

    /// `now` is the last reading.
    pub fn status(&self, now: Reading, state: &State) -> ClockStatus {
        let (date, offset) = (state.calendar.date(self.clock.time()), state.calendar.offset());
        let (latest, held) = match self.reference {
            ClockReference::None => return ClockStatus { offset, ..ClockStatus::default() },
            ClockReference::Boot => (now.wall, self.jump),
            ClockReference::Quorum { .. } => (*self.possible_dates(now).end(), None),
        };
        let notable = |difference| if difference < CLOCK_TOLERANCE { Duration::ZERO } else { difference };
        let follows_in = held.map(|jump| (jump.boot + CLOCK_JUMP_HELD_FOR).saturating_sub(now.boot));
        ClockStatus { jump: notable(now.wall.since(date)), follows_in, ahead: notable(date.since(latest)), offset }
    }

    fn expected(&self, now: Reading) -> Timestamp {
        self.expected.map_or(now.wall, |expected| expected.at(now.boot))
    }

    fn detect_jump(&mut self, now: Reading) {
        let last = *self.expected.get_or_insert(now);
        let expected = last.at(now.boot);
        if is_within(CLOCK_TOLERANCE, expected, now.wall) || is(Mutant::FollowsClockJump) {
            self.jump = None;
            // The expectation takes over small steps slowly, so that many of them add up to a jump.
            let drift = Timestamp(0).after(now.boot.saturating_sub(last.boot) / CLOCK_DRIFT).0;
            if drift > 1 {
                let wall = now.wall.0.clamp(expected.0.saturating_sub(drift), expected.0.saturating_add(drift));
                self.expected = Some(Reading { wall: Timestamp(wall), ..now });
            }
            return;
        }
        let jump = self.jump.filter(|jump| is_within(CLOCK_TOLERANCE, jump.at(now.boot), now.wall)).unwrap_or(now);
        self.jump = Some(jump);
        if now.boot >= jump.boot + CLOCK_JUMP_HELD_FOR {
            self.confirm(now);
        }
    }

    /// The range that contains the true date if at most one clock, or a minority, is wrong.
    fn possible_dates(&self, now: Reading) -> RangeInclusive<Timestamp> {
        match self.reference {
            ClockReference::None | ClockReference::Quorum { .. } if is(Mutant::TrustsLeadersClock) => {
                now.wall..=now.wall
            }
            ClockReference::None => Timestamp(0)..=Timestamp::MAX,
            ClockReference::Boot if self.jump.is_none() => now.wall..=now.wall,
            ClockReference::Boot => now.wall.min(self.expected(now))..=now.wall.max(self.expected(now)),
            ClockReference::Quorum { earliest, latest } => {
                // The other clocks are known only with the network's delay, so this host's is preferred.
                let precise = |date| if is_within(CLOCKS_AGREE_WITHIN, date, now.wall) { now.wall } else { date };
                precise(earliest.at(now.boot))..=precise(latest.at(now.boot))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use handfast_store::MemStore;

    use super::*;

    /// For a single server: its wall clock, its time since boot, and the log's time, in seconds.
    #[track_caller]
    fn tells(readings: &[(u64, u64, u64)]) {
        let (mut keeper, state) = (Timekeeper::default(), State::open(&MemStore::default()).unwrap());
        for &(wall, boot, time) in readings {
            let now = Reading { wall: Timestamp(wall * 1_000), boot: Duration::from_secs(boot) };
            keeper.compare_with(ClockReference::Boot);
            assert_eq!(keeper.read(now, &state), Timestamp(time * 1_000), "at {boot}");
            keeper = Timekeeper::resume(keeper.save(now));
        }
    }

    #[test]
    fn p108_a_suspend_is_followed_at_once_and_a_jump_after_an_hour() {
        tells(&[(100, 0, 100), (9_100, 9_000, 9_100)]);
        tells(&[(100, 0, 100), (50_000, 1, 101), (53_599, 3_600, 3_700), (53_600, 3_601, 53_600)]);
    }

    #[test]
    fn p108_each_jump_has_its_own_hour() {
        tells(&[(100, 0, 100), (200, 1, 101), (90_000, 3_601, 3_701)]);
    }

    #[test]
    fn p108_small_steps_add_up_to_a_jump() {
        tells(&[(100, 0, 100), (105, 1, 105), (110, 2, 106), (115, 3, 107)]);
    }

    #[test]
    fn p108_a_clock_that_is_set_back_and_corrected_changes_nothing() {
        tells(&[(5_000, 0, 5_000), (4_100, 100, 5_100), (5_200, 200, 5_200)]);
    }

    #[test]
    fn p107_the_bounds_are_those_of_a_majority() {
        let bounds = |voters, clocks: &[u64]| match ClockReference::of_voters(
            voters,
            clocks.iter().copied().map(Timestamp).collect(),
            Duration::ZERO,
        ) {
            ClockReference::Quorum { earliest, latest } => Some((earliest.wall.0, latest.wall.0)),
            _ => None,
        };
        assert_eq!([bounds(3, &[9, 1, 5]), bounds(3, &[9, 5]), bounds(3, &[9])], [Some((5, 5)), Some((5, 9)), None]);
        assert_eq!([bounds(5, &[9, 9, 5, 5]), bounds(5, &[9, 9]), bounds(0, &[])], [Some((5, 9)), None, None]);
    }
}
