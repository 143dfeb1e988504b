//! Decides when the manager looks for messages whose time-to-be-received ran out.

use handfast_protocol::Timestamp;

use super::event::earlier;

#[derive(Debug, Clone)]
pub(super) struct Expiry {
    /// The time at which the next message expires, as far as is known.
    next: Option<Timestamp>,
    /// Messages came or went whose times are not known here. The state is asked before the step ends.
    stale: bool,
    /// A look found messages, and their removal is in flight. Its result starts the next look.
    busy: bool,
    /// Due messages that the last look found locked: the next one looks past them.
    pub skipped_locked: usize,
}

impl Default for Expiry {
    /// A new leader knows nothing yet.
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

    /// The look is over; the next one is at `next`.
    pub fn end(&mut self, next: Option<Timestamp>) {
        self.busy = false;
        self.next = next;
    }

    pub fn next(&self) -> Option<Timestamp> {
        if self.busy { None } else { self.next }
    }
}
