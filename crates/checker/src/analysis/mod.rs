//! Indexes a history by transaction, queue and database. The properties read this index instead of the raw events.

mod downtime;
mod reading;
mod transaction;

use std::collections::{BTreeMap, BTreeSet};

use crate::history::{DeadLetter, Expectations, Fact, Finding, Journaled, Message, Outcome, Row, State};

pub use downtime::Downtime;
pub use transaction::{InferredOutcome, Moment, OpResult, Receive, Send, Step, TransactionRecord, Write};

/// A fact or finding, with the process and the position at which it was recorded.
#[derive(Debug, Clone)]
pub struct Seen<'h, T> {
    pub moment: Moment,
    pub process: &'h str,
    pub what: &'h T,
}

/// The start of a process, and whether it served in the end.
#[derive(Debug, Clone)]
pub struct Start<'h> {
    pub process: &'h str,
    pub invoked: Moment,
    pub completed: Moment,
    pub result: OpResult,
}

#[derive(Debug, Default)]
pub struct Analysis<'h> {
    pub expectations: Option<&'h Expectations>,
    pub events: usize,
    pub transactions: BTreeMap<&'h str, TransactionRecord<'h>>,
    /// Every acknowledged transaction start.
    pub begun: Vec<Seen<'h, String>>,
    /// Sends outside any transaction.
    pub plain_sends: Vec<Send<'h>>,
    /// Every message that was handed out, in that order.
    pub receives: Vec<Receive<'h>>,
    /// For each queue, the first event after which a message may have been delivered without being recorded.
    pub unrecorded_since: BTreeMap<&'h str, usize>,
    pub starts: Vec<Start<'h>>,
    pub facts: Vec<Seen<'h, Fact>>,
    pub findings: Vec<Seen<'h, Finding>>,
    pub downtime: Downtime<'h>,
    /// The process that hosts each queue.
    pub hosts: BTreeMap<&'h str, &'h str>,
    /// The messages that are left in each queue, in its order.
    pub left: BTreeMap<&'h str, &'h [Message]>,
    /// Queues that had a quota at any time.
    pub limited: BTreeSet<&'h str>,
    pub dead_letters: Vec<&'h DeadLetter>,
    pub journals: BTreeMap<&'h str, &'h [Journaled]>,
    pub rows: BTreeMap<&'h str, &'h [Row]>,
}

impl<'h> Analysis<'h> {
    pub fn is_committed(&self, transaction: &str) -> bool {
        self.transactions.get(transaction).is_some_and(TransactionRecord::is_committed)
    }

    /// Whether the queue keeps the order of each key instead of one order for all messages.
    pub fn is_keyed(&self, queue: &str) -> bool {
        self.expectations.is_some_and(|expectations| expectations.keyed.iter().any(|keyed| keyed == queue))
    }

    /// The messages that are left in each queue, except where an operator's moves have changed their order.
    pub fn left_in_order(&self) -> impl Iterator<Item = (&'h str, &'h [Message])> {
        let moved = self.expectations.map(|expectations| expectations.moved.as_slice()).unwrap_or_default();
        let left = self.left.iter().map(|(queue, left)| (*queue, *left));
        left.filter(|(queue, _)| !moved.iter().any(|moved| moved == queue))
    }

    /// The event at which the queue manager committed a transaction's send, which gives the message its place.
    pub fn place(&self, send: &Send<'_>) -> Option<usize> {
        let record = self.transactions.get(send.transaction?).filter(|record| record.is_committed())?;
        let host = *self.hosts.get(send.queue)?;
        let commits = |step: &Step<'_>| match step.state {
            State::Committed | State::Decided { outcome: Outcome::Committed, .. } => step.process == host,
            _ => false,
        };
        record.first(commits).map(|step| step.moment.number)
    }

    /// Returns the rows written to a database, excluding transactions that were manually resolved there.
    pub fn rows_of(&self, resource: &str) -> impl Iterator<Item = &'h Row> {
        let rows = self.rows.get(resource).copied().unwrap_or_default();
        let is_forced =
            |row: &Row| self.transactions.get(row.by.as_str()).is_some_and(|record| record.is_forced_at(resource));
        rows.iter().filter(move |row| !is_forced(row))
    }

    /// Every send, with or without a transaction, in no order.
    pub fn sends(&self) -> impl Iterator<Item = &Send<'h>> {
        self.plain_sends.iter().chain(self.transactions.values().flat_map(|record| &record.sends))
    }

    /// Messages that left the queue for good, in the order in which they were handed out.
    pub fn consumed(&self, queue: &str) -> impl Iterator<Item = &Receive<'h>> {
        let of_queue = self.receives.iter().filter(move |receive| receive.queue == queue);
        of_queue.filter(|receive| receive.transaction.is_none_or(|transaction| self.is_committed(transaction)))
    }

    /// The receives that consumed messages of the queue, in the order of their rows at a database.
    pub fn consumed_by_rows(&self, queue: &str, resource: &str) -> Vec<&Receive<'h>> {
        let consumed: BTreeMap<_, _> = self
            .consumed(queue)
            .map(|receive| ((receive.transaction, receive.message.key.as_str()), receive))
            .collect();
        let receive_of = |row: &'h Row| consumed.get(&(Some(row.by.as_str()), row.key.as_str())).copied();
        self.rows_of(resource).filter_map(receive_of).collect()
    }

    /// The messages that left the queue for good, then those that wait in it, in the order of delivery.
    pub fn delivery(&self, queue: &str) -> impl Iterator<Item = &'h Message> {
        let left = self.left.get(queue).copied().unwrap_or_default();
        self.consumed(queue).map(|receive| receive.message).chain(left)
    }

    /// Every queue that anybody sent to or that was found.
    pub fn queues(&self) -> BTreeSet<&'h str> {
        self.sends().map(|send| send.queue).chain(self.left.keys().copied()).collect()
    }

    /// All observable messages: delivered, still queued or dead-lettered.
    pub fn visible(&self) -> impl Iterator<Item = &'h Message> {
        let left = self.left.values().flat_map(|messages| messages.iter());
        let dead_lettered = self.dead_letters.iter().map(|dead_letter| &dead_letter.message);
        self.receives.iter().map(|receive| receive.message).chain(left).chain(dead_lettered)
    }
}
