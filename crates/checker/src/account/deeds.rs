//! All that one transaction did, as its client, the servers and the databases tell it.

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
pub enum Answer {
    Ok,
    Fail,
    Unknown,
}

#[derive(Debug, Clone)]
pub struct Send<'h> {
    pub moment: Moment,
    pub process: &'h str,
    pub transaction: Option<&'h str>,
    pub queue: &'h str,
    pub message: &'h Message,
    pub answer: Answer,
}

/// A message that was handed out.
#[derive(Debug, Clone)]
pub struct Receive<'h> {
    pub asked: Moment,
    pub moment: Moment,
    pub transaction: Option<&'h str>,
    pub queue: &'h str,
    pub message: &'h Message,
}

#[derive(Debug, Clone)]
pub struct Write<'h> {
    pub resource: &'h str,
    pub row: &'h Row,
    pub answer: Answer,
}

/// A step that became durable at a process.
#[derive(Debug, Clone)]
pub struct Step<'h> {
    pub moment: Moment,
    pub process: &'h str,
    pub state: &'h State,
    pub epoch: u64,
}

/// How a transaction ended, judged by everything that is known of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    Committed,
    RolledBack,
}

#[derive(Debug, Clone, Default)]
pub struct Deeds<'h> {
    /// The client that began it; `None` if only servers mention the transaction.
    pub process: Option<&'h str>,
    pub began: Option<Moment>,
    pub sends: Vec<Send<'h>>,
    pub receives: Vec<Receive<'h>>,
    /// The queues that it asked for a message, whether one came or not.
    pub asked: Vec<&'h str>,
    pub writes: Vec<Write<'h>>,
    /// The time when its client asked for its end.
    pub ending: Option<Moment>,
    /// The outcomes that its client was told, in order.
    pub told: Vec<(Moment, Outcome)>,
    /// Its client did not wait until the queue managers had applied the commit.
    pub went_on: bool,
    /// Its client was told that it ended in more than one way.
    pub told_heuristic: bool,
    /// Its coordinator, and the coordinator's answer about it at the end of the run.
    pub coordinator: Option<&'h str>,
    pub known: Option<&'h Known>,
    pub steps: Vec<Step<'h>>,
    /// The processes at which somebody ended one of its branches by hand, with the outcome.
    pub forced: Vec<(&'h str, Outcome)>,
    pub timed_out: bool,
    /// Whether anything that it did can be seen.
    pub is_visible: bool,
}

impl Deeds<'_> {
    /// The client's answer counts first, then the coordinator's, then whether the transaction's work can be seen. Visible work
    /// proves nothing if somebody ended a branch by hand.
    pub fn fate(&self) -> Fate {
        let told = self.told.first().map(|(_, outcome)| *outcome);
        let known = match self.known {
            Some(Known::Ended(outcome)) => Some(*outcome),
            _ => None,
        };
        match told.or(known) {
            Some(Outcome::Committed) => Fate::Committed,
            Some(Outcome::RolledBack) => Fate::RolledBack,
            None if !self.forced.is_empty() && self.decided().is_none() => Fate::RolledBack,
            None if self.is_visible || self.has_ended_committed() => Fate::Committed,
            None => Fate::RolledBack,
        }
    }

    /// Whether a process says that its branch has committed, and nobody has ended it there by hand. A message that was only moved
    /// does not name the transaction that moved it.
    fn has_ended_committed(&self) -> bool {
        self.steps.iter().any(|step| matches!(step.state, State::Committed) && !self.is_forced_at(step.process))
    }

    pub fn is_committed(&self) -> bool {
        self.fate() == Fate::Committed
    }

    /// Whether somebody reports that it ended in more than one way.
    pub fn is_reported_heuristic(&self) -> bool {
        self.told_heuristic || self.known == Some(&Known::Heuristic)
    }

    /// Whether somebody ended its branch at this process by hand.
    pub fn is_forced_at(&self, process: &str) -> bool {
        self.forced.iter().any(|(at, _)| *at == process)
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

    fn has_prepared(&self, process: &str) -> bool {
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
