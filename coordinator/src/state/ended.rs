//! An in-memory filter that identifies transactions of the current epoch with no outcome yet, without reading the
//! store. Every commit performs this check, and it almost never finds an outcome.

use std::collections::BTreeMap;

use handfast_protocol::GlobalId;

use crate::Identity;
use crate::limits::OUTCOMES_MARKED;

const BITS: u64 = u64::BITS as u64;

/// A bitmap of which of the last [`OUTCOMES_MARKED`] sequences have an outcome. It only caches the store, so it is
/// ignored when states are compared.
#[derive(Debug, Clone, Default)]
pub(super) struct OutcomeMarks {
    epoch: Option<Identity>,
    /// Sequences up to this one are not tracked, and must be looked up in the store.
    since: u64,
    highest: u64,
    /// One bit per sequence, [`BITS`] per word. A missing word is all zeros.
    marks: BTreeMap<u64, u64>,
}

impl OutcomeMarks {
    /// Creates the filter for an epoch in which no transaction above `sequence` has an outcome yet.
    pub fn since(epoch: Identity, sequence: u64) -> OutcomeMarks {
        OutcomeMarks { epoch: Some(epoch), since: sequence, ..OutcomeMarks::default() }
    }

    pub fn mark(&mut self, id: GlobalId) {
        if !self.is_of_epoch(id) || self.is_forgotten(id) {
            return;
        }
        *self.marks.entry(id.sequence / BITS).or_default() |= bit(id);
        self.highest = self.highest.max(id.sequence);
        let lowest = self.highest.saturating_sub(OUTCOMES_MARKED) / BITS;
        while let Some(word) = self.marks.first_entry().filter(|word| *word.key() < lowest) {
            word.remove();
        }
    }

    /// Returns `false` if the transaction definitely has no outcome. Otherwise the caller must read the store.
    pub fn may_have(&self, id: GlobalId) -> bool {
        let is_marked = || self.marks.get(&(id.sequence / BITS)).is_some_and(|word| word & bit(id) != 0);
        !self.is_of_epoch(id) || self.is_forgotten(id) || is_marked()
    }

    fn is_of_epoch(&self, id: GlobalId) -> bool {
        self.epoch.is_some_and(|identity| identity.made(id) && identity.epoch == id.epoch)
    }

    /// From before the first mark, or too far below the highest.
    fn is_forgotten(&self, id: GlobalId) -> bool {
        id.sequence <= self.since || self.highest.saturating_sub(id.sequence) >= OUTCOMES_MARKED
    }
}

impl PartialEq for OutcomeMarks {
    fn eq(&self, _: &OutcomeMarks) -> bool {
        true
    }
}

impl Eq for OutcomeMarks {}

fn bit(id: GlobalId) -> u64 {
    1 << (id.sequence % BITS)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use handfast_protocol::{CoordinatorId, Incarnation};
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    fn identity(epoch: u64) -> Identity {
        Identity { coordinator: CoordinatorId(Uuid::from_u128(1)), incarnation: Incarnation(1), epoch }
    }

    proptest! {
        #[test]
        fn what_has_an_outcome_is_never_denied_one_and_what_is_near_is_known(
            since in 0..100u64, steps in prop::collection::vec((0..2 * OUTCOMES_MARKED, any::<bool>()), 1..60),
        ) {
            prop_assert!(OutcomeMarks::default().may_have(identity(1).id(1)), "nobody has marked anything");
            let mut ended = OutcomeMarks::since(identity(1), since);
            let (mut model, mut at) = (BTreeSet::new(), 1);
            for (step, goes_on) in steps {
                // Near the last one, or far from it.
                at = if goes_on { at + step % 70 } else { 1 + step };
                prop_assert!(!model.contains(&at) || ended.may_have(identity(1).id(at)));
                let highest = model.last().copied().unwrap_or(0);
                if at + OUTCOMES_MARKED > highest {
                    prop_assert_eq!(ended.may_have(identity(1).id(at)), at <= since || model.contains(&at));
                }
                ended.mark(identity(1).id(at));
                model.insert(at);
            }
            prop_assert!(ended.may_have(identity(2).id(at)), "of another epoch nothing is known");
        }
    }
}
