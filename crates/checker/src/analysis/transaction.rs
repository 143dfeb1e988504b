//! Everything that clients, servers and databases recorded about one transaction.

use std::collections::BTreeSet;

use crate::history::{Known, Message, Outcome, Row, State};

/// A place in the history, with its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Moment {
    /// The event's place in the history.
    pub number: usize,
    pub at: u64,
}

/// The result of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpResult {
    Ok,
    Fail,
    Unknown,
}

#[derive(Debug, Clone)]
pub struct Send<'h> {
    pub moment: Moment,
    pub completed: Moment,
    pub process: &'h str,
    pub transaction: Option<&'h str>,
    pub queue: &'h str,
    pub message: &'h Message,
    pub result: OpResult,
}

/// A message that was handed out.
#[derive(Debug, Clone)]
pub struct Receive<'h> {
    pub invoked: Moment,
    pub moment: Moment,
    pub transaction: Option<&'h str>,
    pub queue: &'h str,
    pub message: &'h Message,
}

#[derive(Debug, Clone)]
pub struct Write<'h> {
    pub resource: &'h str,
    pub row: &'h Row,
    pub result: OpResult,
}

/// A step that became durable at a process.
#[derive(Debug, Clone)]
pub struct Step<'h> {
    pub moment: Moment,
    pub process: &'h str,
    pub state: &'h State,
    pub epoch: u64,
}

/// The outcome of a transaction, inferred from all available evidence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InferredOutcome {
    Committed,
    RolledBack,
}

#[derive(Debug, Clone, Default)]
pub struct TransactionRecord<'h> {
    /// The client that began it; `None` if only servers mention the transaction.
    pub process: Option<&'h str>,
    pub began: Option<Moment>,
    /// The invocation of the receive that began it, if one did.
    pub first_receive: Option<Moment>,
    pub sends: Vec<Send<'h>>,
    pub receives: Vec<Receive<'h>>,
    /// The queues from which the transaction tried to receive, successfully or not.
    pub receive_queues: Vec<&'h str>,
    pub writes: Vec<Write<'h>>,
    /// When the client requested the commit or rollback.
    pub ending: Option<Moment>,
    /// The outcomes reported to the client, in order.
    pub reported: Vec<(Moment, Outcome)>,
    /// Its client did not wait until the queue managers had applied the commit.
    pub skipped_phase_two: bool,
    /// The client received a heuristic outcome.
    pub reported_heuristic: bool,
    /// Its coordinator, and the coordinator's answer about it at the end of the run.
    pub coordinator: Option<&'h str>,
    pub known: Option<&'h Known>,
    pub steps: Vec<Step<'h>>,
    /// The processes at which an operator resolved a branch manually, with the outcome.
    pub forced: Vec<(&'h str, Outcome)>,
    pub timed_out: bool,
    /// Whether any effect of the transaction is observable.
    pub is_visible: bool,
}

impl TransactionRecord<'_> {
    /// Infers the outcome from the client's result, then the coordinator's, then the visible effects. Visible effects
    /// prove nothing if a branch was resolved manually.
    pub fn outcome(&self) -> InferredOutcome {
        let reported = self.reported.first().map(|(_, outcome)| *outcome);
        let known = match self.known {
            Some(Known::Ended(outcome)) => Some(*outcome),
            _ => None,
        };
        match reported.or(known) {
            Some(Outcome::Committed) => InferredOutcome::Committed,
            Some(Outcome::RolledBack) => InferredOutcome::RolledBack,
            None if !self.forced.is_empty() && self.decided().is_none() => InferredOutcome::RolledBack,
            None if self.is_visible || self.has_ended_committed() => InferredOutcome::Committed,
            None => InferredOutcome::RolledBack,
        }
    }

    /// Whether a process reports that its branch committed without manual resolution. This evidence is needed because a
    /// moved message does not name the transaction that moved it.
    fn has_ended_committed(&self) -> bool {
        self.steps.iter().any(|step| matches!(step.state, State::Committed) && !self.is_forced_at(step.process))
    }

    pub fn is_committed(&self) -> bool {
        self.outcome() == InferredOutcome::Committed
    }

    /// Whether the client or the coordinator reports a heuristic outcome.
    pub fn is_reported_heuristic(&self) -> bool {
        self.reported_heuristic || self.known == Some(&Known::Heuristic)
    }

    /// Whether the transaction's branch at this process was resolved manually.
    pub fn is_forced_at(&self, process: &str) -> bool {
        self.forced.iter().any(|(at, _)| *at == process)
    }

    /// The databases at which the transaction prepared rows, except those at which it was resolved manually.
    pub fn prepared_databases(&self) -> BTreeSet<&str> {
        let databases: BTreeSet<&str> = self.writes.iter().map(|write| write.resource).collect();
        databases.into_iter().filter(|database| self.has_prepared(database) && !self.is_forced_at(database)).collect()
    }

    /// Whether the transaction's branch at this process had committed before the moment.
    pub fn has_committed_at(&self, process: &str, before: Moment) -> bool {
        let commit = self.first(|step| step.process == process && *step.state == State::Committed);
        commit.is_some_and(|step| step.moment.number < before.number)
    }

    /// The first step of this kind.
    pub fn first(&self, is_it: impl Fn(&Step<'_>) -> bool) -> Option<&Step<'_>> {
        self.steps.iter().find(|step| is_it(step))
    }

    /// The moment when the decision to commit became durable. It is made by the coordinator, by the last resource, or by a queue
    /// manager that is the only participant.
    pub fn decided(&self) -> Option<Moment> {
        let decides = |step: &Step<'_>| match step.state {
            State::Decided { outcome, .. } => *outcome == Outcome::Committed,
            State::Committed => {
                !self.has_prepared(step.process) && (self.is_left_to(step) || self.is_alone(step.process))
            }
            State::Prepared | State::ReadOnly | State::Delegated { .. } | State::RolledBack | State::Ended => false,
        };
        self.first(decides).map(|step| step.moment)
    }

    pub fn has_prepared(&self, process: &str) -> bool {
        self.steps.iter().any(|step| step.process == process && *step.state == State::Prepared)
    }

    /// Whether the coordinator had left the decision to the step's process before (P11).
    fn is_left_to(&self, step: &Step<'_>) -> bool {
        let is_delegation = |other: &Step<'_>| match other.state {
            State::Delegated { to } => to == step.process,
            _ => false,
        };
        self.first(is_delegation).is_some_and(|delegation| delegation.moment.number < step.moment.number)
    }

    /// Whether no other process took part in it.
    fn is_alone(&self, process: &str) -> bool {
        self.steps.iter().all(|step| step.process == process)
    }
}
