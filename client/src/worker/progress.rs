//! The state that the consumers of a worker share. It decides when all queues are empty, and does no I/O.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::Instant;

use crate::limits::HELD_UP_UNTIL_EMPTY_MAX;

/// What [`Worker::run_until_empty`](super::Worker::run_until_empty) has done.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// The number of messages whose transactions have committed.
    pub committed: usize,
    /// The number of messages that a handler has dead-lettered with [`Reject`](super::Reject).
    pub rejected: usize,
    /// The first failure. A [`Reject`](super::Reject) or a [`RetryAfter`](super::RetryAfter) is none.
    pub error: Option<String>,
}

/// The result of one receive, and of its transaction.
#[derive(Debug)]
pub(super) enum Attempt {
    Empty(Option<HeldUp>),
    Committed(usize),
    Rejected,
    /// The handler has rejected a batch, has asked for a retry, or was cancelled, or its group has failed.
    Declined,
    /// A failure that counts against the messages.
    Failed(String),
    /// A failure that counts against no message, and so would recur at once.
    Outage(String),
    /// An error of the schema, after which the server delays the messages.
    Delayed(String),
}

/// A message that waits behind a failed one, or for the end of a finished transaction (Q75).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HeldUp {
    pub queue: Arc<str>,
    pub id: String,
}

#[derive(Debug, Default)]
pub(super) struct Progress {
    pub is_stopping: bool,
    pub is_grace_over: bool,
    pub summary: Summary,
    /// Grows whenever a transaction ends, which may have made messages available.
    pub round: u64,
    consumers: usize,
    /// The consumers that have begun a receive in this round, and found no message.
    idle: BTreeMap<usize, Option<HeldUp>>,
    /// The message that has last kept the idle worker running, and since when it has.
    held_up: Option<(HeldUp, Instant)>,
}

impl Progress {
    pub fn new(consumers: usize) -> Progress {
        Progress { consumers, ..Progress::default() }
    }

    /// Records an attempt that began in `round`, and stops the worker once all consumers are idle and no message is
    /// held up. Fails if one has been for too long.
    pub fn record(&mut self, consumer: usize, round: u64, attempt: &Attempt, now: Instant) -> Result<(), HeldUp> {
        match attempt {
            Attempt::Empty(held_up) => {
                self.idle.extend((round == self.round).then(|| (consumer, held_up.clone())));
                if self.idle.len() < self.consumers {
                    return Ok(());
                }
                let Some(first) = self.idle.values().flatten().next() else {
                    self.is_stopping = true;
                    return Ok(());
                };
                self.held_up.take_if(|(last, _)| last != first);
                if now - self.held_up.get_or_insert_with(|| (first.clone(), now)).1 >= HELD_UP_UNTIL_EMPTY_MAX {
                    return Err(first.clone());
                }
            }
            Attempt::Committed(messages) => self.summary.committed += messages,
            Attempt::Rejected => self.summary.rejected += 1,
            Attempt::Declined => {}
            Attempt::Failed(error) | Attempt::Outage(error) | Attempt::Delayed(error) => {
                self.summary.error.get_or_insert_with(|| error.clone());
            }
        }
        self.round += 1;
        self.idle.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receive_from_before_a_commit_does_not_show_that_its_queue_is_empty() {
        let (mut progress, now) = (Progress::new(2), Instant::now());
        progress.record(0, 0, &Attempt::Committed(1), now).unwrap();
        progress.record(1, 0, &Attempt::Empty(None), now).unwrap();
        progress.record(0, 1, &Attempt::Empty(None), now).unwrap();
        assert!(!progress.is_stopping);
        progress.record(1, 1, &Attempt::Empty(None), now).unwrap();
        assert!(progress.is_stopping);
    }

    #[test]
    fn each_message_may_be_held_up_for_the_whole_time() {
        let (mut progress, start) = (Progress::new(1), Instant::now());
        let held_up = |id: &str| HeldUp { queue: "orders".into(), id: id.to_owned() };
        for (round, (id, limits)) in (0..).zip([("a", 0), ("b", 1), ("b", 2)]) {
            let now = start + HELD_UP_UNTIL_EMPTY_MAX * limits;
            let result = progress.record(0, round, &Attempt::Empty(Some(held_up(id))), now);
            assert_eq!((result.err(), progress.is_stopping), ((limits == 2).then(|| held_up("b")), false));
        }
    }
}
