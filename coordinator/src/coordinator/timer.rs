//! The coordinator's timers and retry backoff.

use std::collections::BTreeSet;
use std::time::Duration;

use handfast_protocol::{GlobalId, RequestId, ResourceName, Timestamp};

use crate::limits::BACKOFF;

/// A timer that is no longer needed has no effect when it fires, so cancelling it is optional.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// An active transaction times out (D6).
    Deadline(GlobalId),
    /// The client of a delegated transaction has not reported in time.
    Silence(GlobalId),
    /// Retries the marker query at the last resource.
    Fence(GlobalId),
    /// The transactions of this chain may have waited too long behind its head (C8).
    Recall(GlobalId),
    /// Starts the next check of a resource's watched markers (P127).
    Round(ResourceName),
    /// A client stops waiting for the end of its database's transaction.
    Open(GlobalId),
    /// A rollback stops waiting for the client's blame.
    Blame(GlobalId),
    /// Retries the notification of a branch.
    Notify(GlobalId, ResourceName),
    /// The commit at services stops waiting for databases and participants, and is held instead (P200).
    Rows(GlobalId),
    /// The response to a commit stops waiting for services (P19).
    PhaseTwo(GlobalId),
    /// The response to a rollback stops waiting for services (P117).
    Abort(GlobalId),
    /// An operator's request stops waiting for branches to be notified.
    Resolvers(GlobalId),
    /// An outcome query stops waiting.
    Watch(GlobalId, RequestId),
    /// A report stops waiting for the lookup of its marker row (P160).
    Lookup(GlobalId),
    /// A `Go` is sent without its probe (P161).
    Go(GlobalId),
    /// A resource stops reporting that a client uses a copy.
    Copy(ResourceName),
    Attach(ResourceName),
    Scan(ResourceName),
    Markers(ResourceName),
    Verify(ResourceName),
    Forgetting,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Timers {
    set: BTreeSet<(Timestamp, Timer)>,
}

impl Timers {
    pub fn set(&mut self, at: Timestamp, timer: Timer) {
        self.set.insert((at, timer));
    }

    /// Cancels a timer. This is worthwhile for timers that almost every transaction sets and that rarely fire.
    pub fn cancel(&mut self, at: Timestamp, timer: Timer) {
        self.set.remove(&(at, timer));
    }

    /// Cancels the recurring timers of a resource, which its next attach starts again.
    pub fn cancel_recurring(&mut self, name: &ResourceName) {
        self.set.retain(
            |(_, timer)| !matches!(timer, Timer::Attach(of) | Timer::Scan(of) | Timer::Markers(of) if of == name),
        );
    }

    pub fn has(&self, timer: &Timer) -> bool {
        self.set.iter().any(|(_, set)| set == timer)
    }

    pub fn next(&self) -> Option<Timestamp> {
        self.set.first().map(|(at, _)| *at)
    }

    pub fn pop_due(&mut self, now: Timestamp) -> Option<Timer> {
        let due = self.next().is_some_and(|at| at <= now);
        if due { self.set.pop_first().map(|(_, timer)| timer) } else { None }
    }
}

/// Returns the retry delay after `failures` consecutive failures.
pub(super) fn backoff(failures: u32) -> Duration {
    let step = usize::try_from(failures.saturating_sub(1)).unwrap_or(usize::MAX);
    BACKOFF[step.min(BACKOFF.len() - 1)]
}
