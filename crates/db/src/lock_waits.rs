//! Tells work that took too long by itself from work that waited for locks (P22). Many short waits add up to the time limit of the work, and
//! none of them reaches the limit of a single one. So a second connection looks at a steady pace.

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

use crate::fault::Fault;

/// The looks that found a session waiting for a lock, less those that did not.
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

    /// The database may have a time limit for each statement.
    pub fn begin_statement(&mut self) {
        self.before = self.balance.load(Ordering::Relaxed);
    }

    /// The fault behind a statement that the database refused. If it was cut off and had mostly waited, that says nothing about the
    /// message.
    pub fn of_refused(&self, fault: Fault) -> Fault {
        let has_waited = self.balance.load(Ordering::Relaxed) > self.before;
        if fault == Fault::Cut && has_waited { Fault::World } else { fault }
    }

    /// The fault behind work that nobody waits for any more.
    pub fn of_given_up(&self) -> Fault {
        if self.balance.load(Ordering::Relaxed) > 0 { Fault::World } else { Fault::Cut }
    }
}
