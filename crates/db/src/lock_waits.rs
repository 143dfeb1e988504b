//! Distinguishes work that is slow from work that was blocked by locks (P22). Many short lock waits can exhaust the
//! time limit without any of them reaching the lock timeout, so a second connection samples the session's state at a
//! fixed interval.

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

use crate::fault::Fault;

/// The number of samples that found the session waiting for a lock, minus the number that did not.
#[derive(Debug, Clone, Default)]
pub struct LockWaits {
    balance: Arc<AtomicI32>,
    /// The balance when the last statement began.
    before: i32,
}

impl LockWaits {
    pub fn note(&self, is_waiting: bool) {
        self.balance.fetch_add(if is_waiting { 1 } else { -1 }, Ordering::Relaxed);
    }

    /// Starts a new per-statement count, because the database may apply a timeout to each statement.
    pub fn begin_statement(&mut self) {
        self.before = self.balance.load(Ordering::Relaxed);
    }

    /// Adjusts the fault of a failed statement. A cancelled statement that was mostly blocked does not count against
    /// the message.
    pub fn of_refused(&self, fault: Fault) -> Fault {
        let has_waited = self.balance.load(Ordering::Relaxed) > self.before;
        if fault == Fault::Cut && has_waited { Fault::World } else { fault }
    }

    /// Returns the fault for work that the caller has abandoned.
    pub fn of_given_up(&self) -> Fault {
        if self.balance.load(Ordering::Relaxed) > 0 { Fault::World } else { Fault::Cut }
    }
}
