//! Schedules the leader's scans for messages whose time-to-be-received has expired.

use handfast_protocol::Timestamp;

use super::event::earlier;

#[derive(Debug, Clone)]
pub(super) struct Expiry {
    /// The time at which the next message expires, as far as is known.
    next: Option<Timestamp>,
    /// Messages with unknown expiry times were added or removed. The state is queried before the step ends.
    stale: bool,
    /// A scan found messages and their removal is in flight. Its result starts the next scan.
    busy: bool,
    /// The number of due messages that were locked in the last scan. The next scan reads past them.
    pub skipped_locked: usize,
}

impl Default for Expiry {
    /// A new leader does not know yet when the next message expires.
    fn default() -> Expiry {
        Expiry { next: None, stale: true, busy: false, skipped_locked: 0 }
    }
}

impl Expiry {
    pub fn note(&mut self, at: Option<Timestamp>) {
        self.next = earlier(self.next, at);
    }

    pub fn mark_stale(&mut self) {
        self.stale = true;
    }

    pub fn take_stale(&mut self) -> bool {
        std::mem::take(&mut self.stale)
    }

    pub fn is_due(&self, now: Timestamp) -> bool {
        !self.busy && self.next.is_some_and(|next| next <= now)
    }

    pub fn begin(&mut self) {
        self.busy = true;
        self.next = None;
    }

    /// Ends the scan, and schedules the next one for `next`.
    pub fn end(&mut self, next: Option<Timestamp>) {
        self.busy = false;
        self.next = next;
    }

    pub fn next(&self) -> Option<Timestamp> {
        if self.busy { None } else { self.next }
    }
}
