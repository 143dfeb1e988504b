//! The leader's timers.

use std::collections::BTreeSet;

use handfast_protocol::{ConnectionId, MessageId, Timestamp};

use super::branch::BranchId;
use super::waiting::WaitId;
use crate::{BodyId, QueueId};

/// The reason for a timer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// An active branch reaches its timeout (D6).
    Branch(BranchId),
    /// A waiting receive times out.
    Receive(WaitId),
    /// A waiting peek times out.
    Peek(WaitId),
    /// The retry delay ends for which a peek in order waits.
    PeekRetry(WaitId),
    /// A sender's wait for its message to reach its queue times out.
    Reach(MessageId),
    /// A request to become the exclusive reader times out.
    Opener(QueueId, WaitId),
    /// A connection's lease expires (P23).
    Lease(ConnectionId),
    /// A staged body expires before its next chunk or its send arrives.
    Body(BodyId),
    /// A sender's wait for capacity times out.
    Sender(QueueId, WaitId),
    /// A connection's capacity reservation expires.
    Reservation(ConnectionId, QueueId),
    /// The delete of a temporary queue checks again whether messages are in doubt there.
    Delete(QueueId),
    /// A delayed message becomes receivable, or a search resumes.
    Queue(QueueId),
}

/// The pending timers. The code that sets a timer also cancels it, so that stale timers do not accumulate.
#[derive(Debug, Clone, Default)]
pub(super) struct Timers {
    due: BTreeSet<(Timestamp, Timer)>,
}

impl Timers {
    pub fn set(&mut self, at: Timestamp, timer: Timer) {
        self.due.insert((at, timer));
    }

    pub fn cancel(&mut self, at: Timestamp, timer: Timer) {
        self.due.remove(&(at, timer));
    }

    pub fn next(&self) -> Option<Timestamp> {
        self.due.first().map(|(at, _)| *at)
    }

    pub fn pop_due(&mut self, now: Timestamp) -> Option<Timer> {
        self.due.first().filter(|(at, _)| *at <= now)?;
        self.due.pop_first().map(|(_, timer)| timer)
    }
}
