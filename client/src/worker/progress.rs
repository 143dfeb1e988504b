//! The state that the consumers of a worker share. It decides when all queues are empty, and does no I/O.

use std::collections::BTreeSet;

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
    Empty,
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

#[derive(Debug, Default)]
pub(super) struct Progress {
    pub is_stopping: bool,
    pub is_grace_over: bool,
    pub summary: Summary,
    /// Grows whenever a transaction ends, which may have made messages available.
    pub round: u64,
    consumers: usize,
    /// The consumers that have begun a receive in this round, and found no message.
    idle: BTreeSet<usize>,
}

impl Progress {
    pub fn new(consumers: usize) -> Progress {
        Progress { consumers, ..Progress::default() }
    }

    /// Records an attempt that began in `round`.
    pub fn record(&mut self, consumer: usize, round: u64, attempt: &Attempt) {
        match attempt {
            Attempt::Empty => {
                self.idle.extend((round == self.round).then_some(consumer));
                return;
            }
            Attempt::Committed(messages) => self.summary.committed += messages,
            Attempt::Rejected => self.summary.rejected += 1,
            Attempt::Declined => {}
            Attempt::Failed(error) | Attempt::Outage(error) | Attempt::Delayed(error) => {
                self.summary.error.get_or_insert_with(|| error.clone());
            }
        }
        self.next_round();
    }

    /// Whether `round` is the current one, and no consumer has found a message in it.
    pub fn is_idle(&self, round: u64) -> bool {
        round == self.round && self.idle.len() == self.consumers
    }

    /// Stops the worker after an idle `round`, unless messages wait behind a failed one or a transaction has ended.
    pub fn conclude(&mut self, round: u64, is_waiting: bool) {
        if is_waiting {
            self.next_round();
        }
        self.is_stopping |= self.is_idle(round);
    }

    fn next_round(&mut self) {
        self.round += 1;
        self.idle.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receive_from_before_a_commit_does_not_show_that_its_queue_is_empty() {
        let mut progress = Progress::new(2);
        progress.record(0, 0, &Attempt::Committed(1));
        progress.record(1, 0, &Attempt::Empty);
        progress.record(0, 1, &Attempt::Empty);
        assert!(!progress.is_idle(1));
        progress.record(1, 1, &Attempt::Empty);
        assert!(progress.is_idle(1));
    }
}
