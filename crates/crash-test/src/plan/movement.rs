//! Tells progress from other changes of the queues, such as a heartbeat or a message that goes round in a circle.

use std::collections::{BTreeMap, BTreeSet};

/// The number of messages in each queue that has to become empty.
pub type Counts = BTreeMap<String, u64>;

#[derive(Debug, Default)]
pub struct Movement {
    last: Counts,
    seen: BTreeSet<Counts>,
}

impl Movement {
    /// Whether a queue has become shorter, and the counts are new.
    pub fn is_progress(&mut self, counts: Counts) -> bool {
        let is_shorter = self.last.iter().any(|(queue, before)| counts.get(queue).is_none_or(|now| now < before));
        self.last.clone_from(&counts);
        self.seen.insert(counts) && is_shorter
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_growth_nor_a_circle_is_progress() {
        let mut movement = Movement::default();
        let steps = [[2, 0], [2, 1], [1, 2], [2, 1], [1, 2], [1, 0]];
        let found = steps.map(|[a, b]| movement.is_progress([("a".to_owned(), a), ("b".to_owned(), b)].into()));
        assert_eq!(found, [false, false, true, false, false, true]);
    }
}
