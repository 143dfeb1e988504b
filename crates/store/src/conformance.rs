//! The conformance suite that every [`Store`] must pass. [`check`] tests each property separately, and [`follow_model`]
//! compares the store with a model over a script of operations and crashes. Both panic on a violation.
//!
//! The suite does not cover concurrent access, or disks that ignore fsync.

mod model;
mod properties;

use crate::{Deferred, MemStore, Store};

pub use model::follow_model;

/// A [`Store`] that a test can take through a crash.
pub trait Reopen: Store + Sized {
    /// The store as the next process finds it after this one was killed, or lost its power, without a flush. If several
    /// states are possible, `chance` chooses one.
    #[must_use]
    fn reopen(self, chance: u8) -> Self;
}

/// Any prefix of what was not flushed may have survived.
impl Reopen for MemStore {
    fn reopen(self, chance: u8) -> Self {
        self.crashed(usize::from(chance) % (self.unflushed() + 1))
    }
}

impl<S: Reopen> Reopen for Deferred<S> {
    fn reopen(self, chance: u8) -> Self {
        Deferred::new(self.into_inner().reopen(chance))
    }
}

/// Checks each property on a separate empty store from `fresh`.
pub fn check<S: Reopen>(mut fresh: impl FnMut() -> S) {
    properties::a_value_is_read_back_whole(fresh());
    properties::a_big_value_is_read_back_whole(fresh());
    properties::the_last_write_in_a_batch_wins(fresh());
    properties::families_are_independent(fresh());
    properties::a_scan_is_ordered_by_bytes(fresh());
    properties::a_scan_keeps_its_bounds(fresh());
    properties::a_scan_stops_when_the_callback_breaks(fresh());
    properties::a_deleted_range_keeps_its_bounds(fresh());
    properties::what_was_flushed_survives_a_crash(fresh());
}
