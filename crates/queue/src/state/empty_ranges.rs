//! Tracks the ranges of a queue that are known to be empty, so that scans skip deleted messages.
//!
//! Every message below the head of a priority level is deleted. Above the head, messages can be removed out of order:
//! by concurrent readers, or around a message that awaits a retry or is locked by an in-doubt branch. `gone` records
//! the resulting gaps so that the head and scans can skip them. Its size is bounded: see [`EmptyRanges::is_crowded`].

use std::collections::BTreeMap;

use crate::limits::EMPTY_RANGES_MAX;

/// The number of priority levels in a queue.
pub(super) const PRIORITY_LEVELS: u8 = 8;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct EmptyRanges {
    /// Maps (priority level, start) to the exclusive end. Invariant: the ranges are disjoint, non-adjacent, non-empty
    /// and entirely above the level's head.
    gone: BTreeMap<(u8, u64), u64>,
}

impl EmptyRanges {
    pub(super) fn from_ranges(ranges: Vec<(u8, u64, u64)>) -> EmptyRanges {
        EmptyRanges {
            gone: ranges.into_iter().map(|(priority_level, from, end)| ((priority_level, from), end)).collect(),
        }
    }

    pub(super) fn ranges(&self) -> Vec<(u8, u64, u64)> {
        self.gone.iter().map(|(&(priority_level, from), &end)| (priority_level, from, end)).collect()
    }

    /// Records that the message at `sequence` was removed.
    pub(super) fn remove(&mut self, heads: &mut [u64; 8], priority_level: u8, sequence: u64) {
        let head = &mut heads[usize::from(priority_level)];
        if sequence == *head {
            *head = sequence + 1;
            if let Some(end) = self.gone.remove(&(priority_level, *head)) {
                *head = end;
            }
            return;
        }
        let end = self.gone.remove(&(priority_level, sequence + 1)).unwrap_or(sequence + 1);
        match self.gone.range_mut((priority_level, 0)..(priority_level, sequence)).next_back() {
            Some((_, below)) if *below == sequence => *below = end,
            Some(_) | None => {
                self.gone.insert((priority_level, sequence), end);
            }
        }
    }

    /// Records that a message has taken the free position `sequence` again.
    pub(super) fn restore(&mut self, heads: &mut [u64; 8], priority_level: u8, sequence: u64) {
        let head = &mut heads[usize::from(priority_level)];
        let around = self.gone.range((priority_level, 0)..=(priority_level, sequence)).next_back();
        let (from, end) = match around.map(|(&(_, from), &end)| (from, end)).filter(|(_, end)| sequence < *end) {
            _ if sequence < *head => (sequence, std::mem::replace(head, sequence)),
            Some(range) => range,
            None => return,
        };
        self.gone.remove(&(priority_level, from));
        let parts = [(from, sequence), (sequence + 1, end)].into_iter().filter(|(from, end)| from < end);
        self.gone.extend(parts.map(|(from, end)| ((priority_level, from), end)));
    }

    /// Resets the ranges when the queue is empty.
    pub(super) fn clear(&mut self) {
        self.gone.clear();
    }

    /// Moves the head of priority level `priority_level` to `first`. No message may remain below `first`.
    pub(super) fn raise(&mut self, heads: &mut [u64; 8], priority_level: u8, first: u64) {
        self.gone.retain(|(of, from), _| *of != priority_level || *from > first);
        heads[usize::from(priority_level)] = first;
    }

    /// Whether there are too many ranges. The owner must then advance each head to the first remaining message and call
    /// [`EmptyRanges::thin`].
    pub(super) fn is_crowded(&self) -> bool {
        self.gone.len() > EMPTY_RANGES_MAX
    }

    /// Drops the shortest ranges until half the limit is left, so that thinning is rare. A scan steps through a dropped
    /// range one deleted key at a time, so it never misses a message.
    pub(super) fn thin(&mut self) {
        let mut by_length: Vec<(u64, (u8, u64))> =
            self.gone.iter().map(|(&(priority_level, from), &end)| (end - from, (priority_level, from))).collect();
        by_length.sort_unstable();
        let surplus = by_length.len().saturating_sub(EMPTY_RANGES_MAX / 2);
        for (_, range) in &by_length[..surplus] {
            self.gone.remove(range);
        }
    }

    /// The half-open subranges of `from..end` that may contain messages, in ascending order.
    pub(super) fn occupied(&self, priority_level: u8, from: u64, end: u64) -> Vec<(u64, u64)> {
        let mut start = from;
        if let Some((_, below)) = self.gone.range((priority_level, 0)..=(priority_level, from)).next_back() {
            start = start.max(*below);
        }
        let mut ranges = Vec::new();
        for (&(_, gone_from), &gone_end) in self.gone.range((priority_level, start)..(priority_level, end.max(start))) {
            if start < gone_from {
                ranges.push((start, gone_from));
            }
            start = gone_end;
        }
        if start < end {
            ranges.push((start, end));
        }
        ranges
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    const PRIORITY_LEVEL: u8 = 4;

    fn covered(empty: &EmptyRanges, from: u64, end: u64) -> BTreeSet<u64> {
        empty.occupied(PRIORITY_LEVEL, from, end).into_iter().flat_map(|(from, end)| from..end).collect()
    }

    proptest! {
        /// Compares with a plain set of the messages that are left. `EmptyRanges` is exact in any order of removals, as long
        /// as nothing was thinned.
        #[test]
        fn tracks_exactly_the_remaining_messages(removals in Just((0..60u64).collect::<Vec<_>>()).prop_shuffle(), kept in 0..60usize,
                                    from in 0..60u64, end in 0..70u64) {
            let (mut empty, mut heads) = (EmptyRanges::default(), [0; 8]);
            let mut occupied: BTreeSet<u64> = (0..60).collect();
            for &sequence in &removals[kept..] {
                empty.remove(&mut heads, PRIORITY_LEVEL, sequence);
                occupied.remove(&sequence);
                let head = heads[usize::from(PRIORITY_LEVEL)];
                prop_assert_eq!(head, occupied.first().copied().unwrap_or(60));
            }
            let from = from.max(heads[usize::from(PRIORITY_LEVEL)]);
            let expected: BTreeSet<u64> = (from..end).filter(|at| *at >= 60 || occupied.contains(at)).collect();
            prop_assert_eq!(covered(&empty, from, end), expected);
            prop_assert_eq!(EmptyRanges::from_ranges(empty.ranges()), empty);
        }
    }

    proptest! {
        #[test]
        fn a_restored_position_is_covered_again(changes in prop::collection::vec(0..20u64, 0..80)) {
            let (mut empty, mut heads) = (EmptyRanges::default(), [0; 8]);
            let mut occupied: BTreeSet<u64> = (0..=20).collect();
            for sequence in changes {
                if occupied.remove(&sequence) {
                    empty.remove(&mut heads, PRIORITY_LEVEL, sequence);
                } else {
                    empty.restore(&mut heads, PRIORITY_LEVEL, sequence);
                    occupied.insert(sequence);
                }
                prop_assert_eq!(&covered(&empty, heads[usize::from(PRIORITY_LEVEL)], 21), &occupied);
            }
        }
    }

    #[test]
    fn thinning_forgets_the_shortest_and_overlooks_nothing() {
        let (mut empty, mut heads) = (EmptyRanges::default(), [0; 8]);
        let mut occupied = BTreeSet::from([0]);
        let mut sequence = 1;
        for length in 1..=(EMPTY_RANGES_MAX as u64 + 1) {
            occupied.insert(sequence);
            for gone in sequence + 1..=sequence + length {
                empty.remove(&mut heads, PRIORITY_LEVEL, gone);
            }
            sequence += length + 1;
        }
        assert!(empty.is_crowded());
        empty.thin();
        assert_eq!(empty.ranges().len(), EMPTY_RANGES_MAX / 2);
        assert!(empty.ranges().iter().all(|(_, from, end)| end - from > EMPTY_RANGES_MAX as u64 / 2));
        assert!(covered(&empty, 0, sequence).is_superset(&occupied));
    }
}
