//! Chooses the size of the next batch. Slow statements and conflicts make it smaller, and it doubles again while
//! batches succeed quickly.

use std::time::{Duration, Instant};

use crate::runner::limits::{BATCH_TIME, HOLD_FACTOR, HOLD_MAX};
use crate::runner::work::Progress;

#[derive(Debug)]
pub struct Pace {
    most: usize,
    /// The time that the statements of a batch should not exceed.
    target: Duration,
    size: usize,
    /// The size does not grow for this long after it has changed. Each doubling halves it.
    hold: Duration,
    changed: Instant,
    is_quick: bool,
}

impl Pace {
    /// `timeout` is the trigger's. A batch that exceeds it is cancelled, so the target stays well below it.
    pub fn new(most: usize, timeout: Duration, now: Instant) -> Pace {
        Pace {
            most,
            target: BATCH_TIME.min(timeout / 2),
            size: most,
            hold: Duration::ZERO,
            changed: now,
            is_quick: true,
        }
    }

    pub fn size(&self) -> usize {
        self.size
    }

    /// Whether the statements of a message were quick the last time.
    pub fn is_quick(&self) -> bool {
        self.is_quick
    }

    /// Notes the time that the statements of a batch took.
    pub fn measured(&mut self, Progress { messages, elapsed }: Progress, now: Instant) {
        let affordable = self.target.as_nanos() * messages as u128 / elapsed.as_nanos().max(1);
        let affordable = usize::try_from(affordable).unwrap_or(usize::MAX);
        self.is_quick = affordable > 0;
        if elapsed > self.target {
            self.size = self.size.min(affordable.max(1));
        } else if messages >= self.size && now >= self.changed + self.hold {
            (self.size, self.hold, self.changed) = ((self.size * 2).min(affordable).min(self.most), self.hold / 2, now);
        }
    }

    /// Notes that a batch failed for a reason that a smaller one may avoid, such as a deadlock or a full queue. `lost` is
    /// the time that it took.
    pub fn conflicted(&mut self, messages: usize, lost: Duration, now: Instant) {
        self.size = self.size.min(messages / 2).max(1);
        (self.hold, self.changed) = (self.hold.max(lost * HOLD_FACTOR).min(HOLD_MAX), now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sizes of the next batches, if each message takes so many milliseconds.
    fn sizes<const N: usize>(pace: &mut Pace, millis: u32, now: Instant) -> [usize; N] {
        std::array::from_fn(|_| {
            let messages = pace.size();
            let elapsed = Duration::from_millis(millis.into()) * u32::try_from(messages).unwrap();
            pace.measured(Progress { messages, elapsed }, now);
            pace.size()
        })
    }

    #[test]
    fn slow_statements_shrink_batches_and_quick_ones_restore_them() {
        let now = Instant::now();
        let mut pace = Pace::new(100, Duration::from_secs(60), now);
        assert_eq!(sizes(&mut pace, 1, now), [100, 100]);
        assert_eq!(sizes(&mut pace, 50, now), [10, 10]);
        assert_eq!((sizes(&mut pace, 2000, now), pace.is_quick()), ([1, 1], false));
        assert_eq!((sizes(&mut pace, 1, now), pace.is_quick()), ([2, 4, 8, 16, 32, 64, 100], true));
        assert_eq!(sizes(&mut Pace::new(100, Duration::from_millis(100), now), 5, now), [10, 10]);
    }

    #[test]
    fn after_a_deadlock_batches_stay_small_for_a_while() {
        let now = Instant::now();
        let mut pace = Pace::new(100, Duration::from_secs(60), now);
        pace.conflicted(100, Duration::from_secs(1), now);
        pace.conflicted(50, Duration::from_secs(1), now);
        assert_eq!(sizes(&mut pace, 1, now + Duration::from_secs(9)), [25, 25]);
        assert_eq!(sizes(&mut pace, 1, now + Duration::from_secs(10)), [50, 50]);
        assert_eq!(sizes(&mut pace, 1, now + Duration::from_secs(15)), [100, 100]);
    }
}
