//! Decides whether the replica's own thread writes and syncs an append, in place of the log's thread.
//!
//! A single append is durable sooner this way, because two threads fewer have to be woken. If more appends are coming, the
//! thread has better things to do. On a slow disk the rest of the server must not wait for the sync.

use std::time::Duration;

use handfast_wal::Record;

use crate::limits::{IN_PLACE_BYTES_MAX, IN_PLACE_RECENT, IN_PLACE_SLOW, IN_PLACE_SLOW_APPENDS};

#[derive(Debug, Default)]
pub(super) struct InPlace {
    /// The usual duration of recent syncs. A slow one among quick ones hardly counts.
    usual: Duration,
    /// The disk was slow, so this many appends are left to the log's thread.
    slow_for: u32,
}

impl InPlace {
    /// Whether to append in place. Not for a large append: it comes from many callers, and more are coming.
    pub(super) fn suits(&mut self, records: &[Record]) -> bool {
        if records.iter().map(|record| record.payload().len()).sum::<usize>() > IN_PLACE_BYTES_MAX {
            return false;
        }
        let is_slow = self.slow_for > 0;
        self.slow_for = self.slow_for.saturating_sub(1);
        !is_slow
    }

    pub(super) fn took(&mut self, time: Duration) {
        self.usual = (self.usual * (IN_PLACE_RECENT - 1) + time) / IN_PLACE_RECENT;
        if self.usual > IN_PLACE_SLOW {
            *self = InPlace { usual: Duration::ZERO, slow_for: IN_PLACE_SLOW_APPENDS };
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn entry(bytes: usize) -> Vec<Record> {
        vec![Record::Entry { index: 1, payload: Bytes::from(vec![0; bytes]) }]
    }

    #[test]
    fn much_at_once_does_not_suit() {
        let mut in_place = InPlace::default();
        assert!(in_place.suits(&entry(IN_PLACE_BYTES_MAX)));
        assert!(!in_place.suits(&entry(IN_PLACE_BYTES_MAX + 1)));
    }

    #[test]
    fn a_slow_disk_is_left_to_the_thread_for_a_while() {
        let mut in_place = InPlace::default();
        let taken = (0..).take_while(|_| {
            let suits = in_place.suits(&entry(1));
            in_place.took(2 * IN_PLACE_SLOW);
            suits
        });
        assert!((2..=IN_PLACE_RECENT as usize).contains(&taken.count()), "it is seen soon, and not at once");
        assert!((1..IN_PLACE_SLOW_APPENDS).all(|_| !in_place.suits(&entry(1))));
        assert!(in_place.suits(&entry(1)));
    }

    #[test]
    fn a_sync_that_is_slow_among_quick_ones_is_none() {
        let mut in_place = InPlace::default();
        for append in 0..10 * IN_PLACE_RECENT {
            assert!(in_place.suits(&entry(1)), "append {append}");
            in_place.took(if append % IN_PLACE_RECENT == 0 { 8 * IN_PLACE_SLOW } else { IN_PLACE_SLOW / 10 });
        }
    }

    #[test]
    fn a_disk_that_stands_still_is_slow_at_once() {
        let mut in_place = InPlace::default();
        in_place.took(2 * IN_PLACE_RECENT * IN_PLACE_SLOW);
        assert!(!in_place.suits(&entry(1)));
    }
}
