//! Mutants that each break a rule of keyed queues.

use super::{NO_STALL, ONE_HOLDER, ONLY_FIRST, ORDER};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeysMutant {
    /// Against Q16: an arriving message is the first of its key if all earlier ones are locked.
    OverlooksLocked,
    /// Against Q16: a transaction that holds any message of a key may take any other.
    SkipsWithinKey,
    /// Against Q17: an arriving message is the first of its key if the index has no earlier one.
    OverlooksRetrying,
    /// Against Q17: every failed message waits for a retry of its own, even if it is not the first of its key.
    DelaysAllFailed,
    /// Against Q18: no message moves up when the first one leaves while it waits for its retry.
    StallsAfterRetry,
    /// Against Q18: a message moves up when its predecessor leaves, even if that was not the first.
    AdvancesAfterAny,
    /// Against Q18: no message ever moves up.
    NeverAdvances,
}

impl KeysMutant {
    /// Each mutant with a property that it violates.
    pub const ALL: [(KeysMutant, &str); 7] = [
        (KeysMutant::OverlooksLocked, ONE_HOLDER),
        (KeysMutant::SkipsWithinKey, ORDER),
        (KeysMutant::OverlooksRetrying, ORDER),
        (KeysMutant::DelaysAllFailed, ONLY_FIRST),
        (KeysMutant::StallsAfterRetry, NO_STALL),
        (KeysMutant::AdvancesAfterAny, ONLY_FIRST),
        (KeysMutant::NeverAdvances, NO_STALL),
    ];
}
