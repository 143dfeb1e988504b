//! The durable record of an unfinished transaction.

use std::ops::Range;

use handfast_protocol::{GlobalId, Heuristic, Outcome, ResourceName, Timestamp};

/// The durable record of a transaction that is delegated or decided, but not yet finished.
///
/// ```text
/// (no record) --Delegate--> delegated --Conclude--> decided --Acknowledge, each branch--> ended (an outcome is remembered)
///      \-------------------Decide------------------/   \---- a heuristic outcome ----> forced --Forget--> ended
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    pub id: GlobalId,
    /// The last resource, whose marker row decides the outcome (P11).
    pub delegated_to: Option<ResourceName>,
    /// The first transaction of its chain, if that is another (C5).
    pub chain: Option<GlobalId>,
    pub outcome: Option<Outcome>,
    /// The position in decision order (P19), or zero while undecided.
    pub decision: u64,
    /// The time when it was delegated, or decided without a delegation.
    pub since: Timestamp,
    /// The branches of phase two. The last resource is included only if its outcome turned out to differ.
    pub branches: Vec<RecordedBranch>,
    /// `None` below feature level 31.
    pub received: Option<Received>,
    /// The numbers of its send rows at the last resource (P251).
    pub send_rows: Range<u32>,
}

/// The host's number for each queue that a transaction has received from, with the number of messages.
pub type Received = Vec<(u32, u32)>;

/// The record of one branch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordedBranch {
    pub resource: ResourceName,
    /// Whether the branch needs no further call, because it applied the decision or completed heuristically.
    pub acknowledged: bool,
    pub heuristic: Option<Heuristic>,
}

impl Transaction {
    pub fn branch(&self, resource: &ResourceName) -> Option<&RecordedBranch> {
        self.branches.iter().find(|branch| branch.resource == *resource)
    }

    /// Whether the transaction is delegated and its outcome is still unknown. Only a durable marker row can decide it
    /// (P11).
    pub fn is_undecided(&self) -> bool {
        self.outcome.is_none()
    }

    /// Returns the outcome once every branch has completed, normally or heuristically.
    pub fn ended(&self) -> Option<Outcome> {
        self.outcome.filter(|_| self.branches.iter().all(|branch| branch.acknowledged))
    }

    /// Returns the heuristic outcome of the whole transaction (XA+ 2.3.3). A hazard takes precedence. The outcome is
    /// mixed if some branches applied the decision and others did not.
    pub fn heuristic(&self) -> Option<Heuristic> {
        let found: Vec<Heuristic> = self.branches.iter().filter_map(|branch| branch.heuristic).collect();
        let first = *found.first()?;
        if found.contains(&Heuristic::Hazard) {
            return Some(Heuristic::Hazard);
        }
        let alike = found.iter().all(|heuristic| *heuristic == first);
        let alone = found.len() == self.branches.len() && self.delegated_to.is_none();
        Some(if alike && alone { first } else { Heuristic::Mixed })
    }

    /// Whether the transaction still waits for the resource.
    pub fn waits_for(&self, resource: &ResourceName) -> bool {
        let delegated = self.is_undecided() && self.delegated_to.as_ref() == Some(resource);
        delegated || self.branch(resource).is_some_and(|branch| !branch.acknowledged || branch.heuristic.is_some())
    }

    /// Returns the transaction's resources without duplicates.
    pub fn resources(&self) -> impl Iterator<Item = &ResourceName> {
        let last = self.delegated_to.iter().filter(|last| self.branch(last).is_none());
        self.branches.iter().map(|branch| &branch.resource).chain(last)
    }
}

/// What the durable state records about a transaction's outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recorded {
    /// There is no record, and none has expired. The transaction rolled back unless it is active (presumed abort, D4).
    Unknown,
    /// The outcome is unknown until the last resource reports it (P11).
    Delegated,
    Decided {
        outcome: Outcome,
        heuristic: Option<Heuristic>,
    },
    /// There is no record, but one may have existed (P20): the id is below the horizon, or belongs to another
    /// coordinator, another incarnation or a lost epoch (P115).
    Forgotten,
}
