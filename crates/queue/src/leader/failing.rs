//! What the leader remembers of the failures in each queue since its last commit: for the backoff in an outage (Q35),
//! and for the report of a queue whose messages keep failing (Q36).

use std::collections::BTreeMap;
use std::sync::Arc;

use handfast_protocol::Timestamp;
use handfast_protocol::settings::RetryDelays;

use super::limits::{FAILING_QUEUES_MAX, FAILURES_REPORTED_FOR, OUTAGE_DELAY, STALLED_AFTER};
use crate::QueueId;

/// Failures with no commit and no long gap between them.
#[derive(Debug, Clone)]
pub(super) struct Streak {
    /// The messages that have failed for the first time.
    pub messages: u32,
    pub since: Timestamp,
    pub last_at: Timestamp,
    pub error: Arc<str>,
}

#[derive(Debug, Clone, Default)]
struct FailingQueue {
    /// All failed deliveries.
    total: u64,
    returned_at: Timestamp,
    streak: Option<Streak>,
    /// The number of backoffs since the last commit, and the end of the current one.
    backoffs: u32,
    backoff: Option<Timestamp>,
    /// When a message last let others pass (P132).
    passed_at: Option<Timestamp>,
    /// The first return since the last commit.
    quiet_since: Option<Timestamp>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Failing(BTreeMap<QueueId, FailingQueue>);

impl Failing {
    /// The queues to which messages have returned.
    pub fn queues(&self) -> impl Iterator<Item = QueueId> {
        self.0.keys().copied()
    }

    pub fn total(&self, queue: QueueId) -> u64 {
        self.0.get(&queue).map_or(0, |failing| failing.total)
    }

    pub fn streak(&self, queue: QueueId) -> Option<&Streak> {
        self.0.get(&queue)?.streak.as_ref()
    }

    pub fn note_return(&mut self, queue: QueueId, now: Timestamp, is_failure: bool) {
        if self.0.len() >= FAILING_QUEUES_MAX
            && !self.0.contains_key(&queue)
            && let Some((&oldest, _)) = self.0.iter().min_by_key(|(_, failing)| failing.returned_at)
        {
            self.0.remove(&oldest);
        }
        let failing = self.0.entry(queue).or_default();
        (failing.total, failing.returned_at) = (failing.total + u64::from(is_failure), now);
        failing.quiet_since.get_or_insert(now);
    }

    pub fn extend_streak(&mut self, queue: QueueId, now: Timestamp, error: &Arc<str>, is_first: bool) {
        let Some(FailingQueue { streak, .. }) = self.0.get_mut(&queue) else { return };
        streak.take_if(|streak| now.since(streak.last_at) >= FAILURES_REPORTED_FOR);
        let (before, since) = streak.as_ref().map_or((0, now), |streak| (streak.messages, streak.since));
        let messages = before.saturating_add(is_first.into());
        *streak = Some(Streak { messages, since, last_at: now, error: Arc::clone(error) });
    }

    /// Also ends the backoff.
    pub fn end_streak(&mut self, queue: QueueId) {
        if let Some(failing) = self.0.get_mut(&queue) {
            (failing.streak, failing.backoffs, failing.backoff, failing.quiet_since) = (None, 0, None, None);
        }
    }

    /// The first backoff after a commit takes no time, so that one bad message does not slow the good ones.
    pub fn back_off(&mut self, queue: QueueId, now: Timestamp, retry: &RetryDelays) {
        let Some(failing) = self.0.get_mut(&queue) else { return };
        failing.backoff = (failing.backoffs > 0).then(|| now.after(retry.after(failing.backoffs).min(OUTAGE_DELAY)));
        failing.backoffs = failing.backoffs.saturating_add(1);
    }

    /// The end of the backoff. It may have passed, if the queue has not been served since.
    pub fn backoff(&self, queue: QueueId) -> Option<Timestamp> {
        self.0.get(&queue)?.backoff
    }

    /// Removes a backoff whose time has passed, and returns the end of any other.
    pub fn expire_backoff(&mut self, queue: QueueId, now: Timestamp) -> Option<Timestamp> {
        let backoff = &mut self.0.get_mut(&queue)?.backoff;
        backoff.take_if(|until| *until <= now);
        *backoff
    }

    pub fn quiet_since(&self, queue: QueueId) -> Option<Timestamp> {
        self.0.get(&queue)?.quiet_since
    }

    pub fn note_passing(&mut self, queue: QueueId, now: Timestamp) {
        self.0.entry(queue).and_modify(|failing| failing.passed_at = Some(now));
    }

    /// Whether messages of the queue have recently passed a failed one.
    pub fn is_passing(&self, queue: QueueId, now: Timestamp) -> bool {
        self.0.get(&queue).and_then(|failing| failing.passed_at).is_some_and(|at| now.since(at) < STALLED_AFTER)
    }
}
