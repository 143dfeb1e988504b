//! Rate-limits the warnings that clients can trigger at will.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use crate::limits::{WARNING_CAUSES_MAX, WARNING_REPEATED_AFTER};

#[derive(Debug, Default)]
pub struct LogThrottle(Mutex<Recent>);

#[derive(Debug, Default)]
struct Recent {
    /// The time at which each cause was last logged.
    logged: BTreeMap<String, Instant>,
    suppressed: u64,
}

impl LogThrottle {
    /// Returns `None` if the warning must be suppressed, and otherwise the number of warnings suppressed since the last
    /// one.
    pub fn pass(&self, cause: &str) -> Option<u64> {
        self.pass_at(cause, Instant::now())
    }

    fn pass_at(&self, cause: &str, now: Instant) -> Option<u64> {
        let mut recent = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        recent.logged.retain(|_, logged| now < *logged + WARNING_REPEATED_AFTER);
        if recent.logged.contains_key(cause) || recent.logged.len() >= WARNING_CAUSES_MAX {
            recent.suppressed += 1;
            return None;
        }
        recent.logged.insert(cause.to_owned(), now);
        Some(std::mem::take(&mut recent.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frequent_cause_hides_no_other_and_all_are_bounded() {
        let (throttle, now) = (LogThrottle::default(), Instant::now());
        assert_eq!(["a", "a", "a", "b"].map(|cause| throttle.pass_at(cause, now)), [Some(0), None, None, Some(2)]);
        let others = (0..100).filter_map(|cause| throttle.pass_at(&cause.to_string(), now));
        assert_eq!(others.count(), WARNING_CAUSES_MAX - 2);
        assert!(throttle.pass_at("a", now + WARNING_REPEATED_AFTER).is_some_and(|suppressed| suppressed > 0));
    }
}
