//! The steps of a run, for a program that watches it. A crash test writes them into its history.

use std::fmt;
use std::sync::Arc;

use handfast_client::{CommitOutcome, Message, Received};
use handfast_protocol::{GlobalId, QueueName, ResourceName};

/// Gets each step of every worker. It may also leave marks, by which it later finds the worker's messages and rows.
pub trait Observer: fmt::Debug + Send + Sync {
    /// The worker goes on when this returns. Workers are numbered from 1.
    fn step(&self, worker: u16, transaction: GlobalId, step: WorkerStep<'_>);

    /// A statement that runs before those of the trigger file, in the same transaction.
    fn mark_rows(&self, _transaction: GlobalId, _message: &Received) -> Option<MarkStatement> {
        None
    }

    /// Returns the message that is sent on, perhaps with another header.
    fn mark_message(&self, _transaction: GlobalId, message: Message) -> Message {
        message
    }

    /// The queue that this message moves to, in place of being sent on.
    fn move_message(&self, _message: &Received) -> Option<QueueName> {
        None
    }
}

/// A step of a transaction. Most requests are two steps: one before the request, and one with its answer.
#[derive(Debug, Clone, Copy)]
pub enum WorkerStep<'s> {
    Began,
    Receives {
        queue: &'s QueueName,
    },
    /// `answer` is `None` if nobody knows whether there was a message.
    Received {
        queue: &'s QueueName,
        answer: Option<Option<&'s Received>>,
    },
    /// The worker runs the statements for this message.
    Writes {
        resource: &'s ResourceName,
        message: &'s Received,
    },
    Wrote {
        resource: &'s ResourceName,
        message: &'s Received,
    },
    Sends {
        queue: &'s QueueName,
        message: &'s Message,
    },
    Sent {
        queue: &'s QueueName,
        message: &'s Message,
    },
    Commits,
    /// The outcome of the commit, as far as the worker knows it.
    Ended(&'s CommitOutcome),
    RollsBack,
    /// `is_certain` is false if the server has not confirmed it.
    RolledBack {
        is_certain: bool,
    },
}

/// A statement with named parameters, and their values in the order of the statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MarkStatement {
    pub sql: String,
    pub values: Vec<String>,
}

/// Tells the observer of one worker's steps, if there is an observer.
#[derive(Debug, Clone)]
pub struct Reporter {
    pub observer: Option<Arc<dyn Observer>>,
    pub worker: u16,
}

impl Reporter {
    pub fn tell(&self, transaction: GlobalId, step: WorkerStep<'_>) {
        if let Some(observer) = &self.observer {
            observer.step(self.worker, transaction, step);
        }
    }

    pub fn mark_rows(&self, transaction: GlobalId, message: &Received) -> Option<MarkStatement> {
        self.observer.as_ref()?.mark_rows(transaction, message)
    }

    pub fn move_message(&self, message: &Received) -> Option<QueueName> {
        self.observer.as_ref()?.move_message(message)
    }

    pub fn mark_message(&self, transaction: GlobalId, message: Message) -> Message {
        match &self.observer {
            Some(observer) => observer.mark_message(transaction, message),
            None => message,
        }
    }
}
