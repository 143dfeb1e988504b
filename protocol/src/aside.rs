//! A wrapper that excludes a field from state comparisons.

use std::fmt;

/// A statistic or a memory optimization that is stored next to a state machine's state but is not part of that state.
/// The value must not affect behavior and is not persisted. States that differ only in this value compare equal and
/// print identically.
#[derive(Clone, Copy, Default)]
pub struct Aside<T>(pub T);

impl<T> PartialEq for Aside<T> {
    fn eq(&self, _: &Aside<T>) -> bool {
        true
    }
}

impl<T> Eq for Aside<T> {}

impl<T> fmt::Debug for Aside<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("_")
    }
}
