//! The leader's state for a live transaction: active, being decided, or decided with branches still to notify.

use std::collections::BTreeMap;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{
    ConnectionId, CountedBlame, Outcome, RequestId, ResourceKind, ResourceName, RollbackReason, Timestamp,
};

use super::awaits::{DelegatedAwaits, HoldingAwaits, InDoubtAwaits};
use super::chains::Link;
use super::dependents::Dependents;
use super::early::Early;
use super::send_rows::RowCheck;
use crate::{CallFailed, TransactionState};

/// The phase of a transaction. Each variant says what the transaction is waiting for.
///
/// ```text
/// Active --commit--> Preparing --votes--> Deciding ---------------------applied--> Ending --acknowledged--> (gone)
///   |                   |  \---> Delegating --applied--> Delegated --report--> Concluding --applied--^
///   |                   |            (a refused command)     |\-rollback---------------------^
///   |                   |                                    \--silence--> InDoubt --fenced--^
///   \---- rollback -----+------------------------v
///                                              (gone, without a record)
/// ```
///
/// With an early marker, the rollback passes through `Holding`. That of another join may too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Waiting for the client.
    Active,
    /// Waiting for the check of an early marker (P126), then for the services to vote, and then for the send
    /// rows of two-phase databases (P251).
    Preparing,
    /// Rolled back, and waiting for the check that releases the messages (P128), or for the owner (P129).
    Holding(HoldingAwaits),
    /// Waiting for `Decide` to be applied.
    Deciding,
    /// Waiting for `Delegate` to be applied.
    Delegating,
    /// Waiting for the report of the client, which received `go`.
    Delegated(DelegatedAwaits),
    /// Waiting for the last resource (P12), or for an operator.
    InDoubt(InDoubtAwaits),
    /// Waiting for `Conclude` to be applied. In a chain, a commit first waits for its predecessors (C5).
    Concluding { outcome: Outcome },
    /// Waiting for the branches to acknowledge.
    Ending { outcome: Outcome },
}

#[derive(Debug, Clone)]
pub(super) struct LiveTransaction {
    /// The connection that started the transaction and leads it (P11). `None` once the client has disconnected or
    /// reported an unknown result, or if the transaction is from an earlier leadership.
    pub connection: Option<ConnectionId>,
    /// What counts against the messages if the last resource does not commit: the failure that the client has reported,
    /// or the loss of its connection (P22).
    pub blame: Option<CountedBlame>,
    /// Whether it has asked for a resource that was down, which it may never enlist (P131).
    pub has_met_outage: bool,
    pub began_at: Timestamp,
    /// The deadline of the current phase. When it passes, an active or preparing transaction is rolled back (D6), the
    /// last resource of a delegated transaction is queried, and the client of an ending transaction is told that it is
    /// unfinished.
    pub deadline: Timestamp,
    /// If set, the messages stay locked after a timeout until the owner's rollback, at most until this time (P171).
    pub held_until: Option<Timestamp>,
    pub phase: Phase,
    /// The reason for the rollback, in [`Phase::Holding`].
    pub reason: RollbackReason,
    pub last: Option<ResourceName>,
    /// Set if the last resource's marker row is inserted before the work.
    pub early: Option<Early>,
    /// The branches of two-phase resources.
    pub branches: BTreeMap<ResourceName, LiveBranch>,
    pub dependents: Dependents,
    pub link: Link,
    pub send_rows: Option<Box<RowCheck>>,
    /// Enlists that wait for a slot (P9).
    pub waiting: Vec<WaitingEnlist>,
    /// Commit requests and reports. They get their response when the outcome may be reported to the client (P19).
    pub committers: Vec<RequestId>,
    /// Outcome queries, which get their response together with `committers`.
    pub watchers: Vec<RequestId>,
    pub resolvers: Vec<Resolver>,
    /// Whether its `Go` has carried a probe, or has followed a check that found its marker open (P161).
    pub is_probed: bool,
    /// Set until an operator's decision is proposed, which may wait for the predecessors in a chain.
    pub forced: Option<crate::Forced>,
    /// The queries of its marker that count for the backoff and for the limit of a prepare's checks.
    pub attempts: u32,
    /// Why the last query of its marker has failed.
    pub failure: Option<CallFailed>,
    /// Whether a database or participant has failed to commit, or has taken long (P200).
    pub has_late_rows: bool,
    pub reached: StepTimes,
}

/// When the transaction reached each step, for display (G6). Steps taken under an earlier leadership have no time.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct StepTimes {
    /// When the client requested the commit.
    pub commit_requested: Option<Timestamp>,
    pub delegated: Option<Timestamp>,
    pub doubted: Option<Timestamp>,
    pub decided: Option<Timestamp>,
}

/// An entry in the wait list for a resource's slots.
#[derive(Debug, Clone)]
pub(super) struct WaitingEnlist {
    pub resource: ResourceName,
    pub position: u64,
    pub request: RequestId,
}

/// An operator's decision that waits for the database's answer (P16).
#[derive(Debug, Clone, Copy)]
pub(super) struct Resolver {
    pub request: RequestId,
    pub outcome: Outcome,
    pub force: bool,
}

#[derive(Debug, Clone)]
pub(super) struct LiveBranch {
    pub kind: ResourceKind,
    pub phase: BranchPhase,
    pub attempts: u32,
    pub failure: Option<CallFailed>,
    /// Whether the branch reported heuristic damage that is not logged yet.
    pub is_damaged: bool,
    /// What the service has answered to a commit with a hold.
    pub hold: Option<Hold>,
}

/// How a service keeps a branch invisible until the databases and participants have committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Hold {
    /// The branch has committed, and awaits its release (P200).
    Held,
    /// The branch is still prepared (P202).
    Deferred,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BranchPhase {
    Enlisted,
    /// The prepare call is queued or in flight.
    Preparing,
    Prepared,
    /// The branch voted read-only and is complete (XA_RDONLY).
    ReadOnly,
    /// The branch voted to roll back and is complete.
    Refused,
    /// The phase two call is queued or in flight.
    Notifying,
    /// The phase two call failed and will be retried after a backoff.
    NotifyFailed,
    /// The branch is complete, but its acknowledgment is not logged yet.
    Acknowledging,
    Acknowledged,
}

impl LiveTransaction {
    pub fn new(
        connection: Option<ConnectionId>,
        began_at: Timestamp,
        deadline: Timestamp,
        phase: Phase,
    ) -> LiveTransaction {
        LiveTransaction {
            connection,
            blame: None,
            has_met_outage: false,
            began_at,
            deadline,
            held_until: None,
            phase,
            reason: RollbackReason::Requested,
            last: None,
            early: None,
            branches: BTreeMap::new(),
            dependents: Dependents::default(),
            link: Link::default(),
            send_rows: None,
            waiting: Vec::new(),
            committers: Vec::new(),
            watchers: Vec::new(),
            resolvers: Vec::new(),
            is_probed: false,
            forced: None,
            attempts: 0,
            failure: None,
            has_late_rows: false,
            reached: StepTimes::default(),
        }
    }

    /// Whether this connection leads the transaction. Only that connection may request the commit, and only its report
    /// decides (P11).
    pub fn is_led_by(&self, connection: ConnectionId) -> bool {
        self.connection == Some(connection)
    }

    /// Returns the state in MSDTC's terms.
    pub fn state(&self) -> TransactionState {
        let silent =
            self.branches.values().any(|branch| branch.failure.is_some() && branch.phase != BranchPhase::Acknowledged);
        match self.phase {
            Phase::Active => TransactionState::Active,
            Phase::Preparing | Phase::Deciding | Phase::Delegating => TransactionState::Preparing,
            Phase::Delegated(_) | Phase::InDoubt(_) | Phase::Concluding { .. } => TransactionState::InDoubt,
            Phase::Holding(_) => TransactionState::Aborting,
            Phase::Ending { .. } if silent => TransactionState::CannotNotify,
            Phase::Ending { outcome: Outcome::Committed } => TransactionState::Committing,
            Phase::Ending { outcome: Outcome::RolledBack } => TransactionState::Aborting,
        }
    }

    /// Returns the transaction's resources without duplicates.
    pub fn resources(&self) -> impl Iterator<Item = &ResourceName> {
        self.branches.keys().chain(&self.last)
    }

    /// Whether every two-phase branch has voted to commit or voted read-only.
    pub fn is_prepared(&self) -> bool {
        self.branches.values().all(|branch| matches!(branch.phase, BranchPhase::Prepared | BranchPhase::ReadOnly))
    }

    /// Whether the commit must not be reported yet. Either a service, such as another queue manager, has not applied
    /// the decision, so reads there would miss the transaction (P19), or a branch has heuristic damage that is not
    /// logged yet. Held messages count as applied once their rows are late (P200).
    pub fn waits_for_services(&self) -> bool {
        let unacknowledged = |branch: &LiveBranch| {
            let stays_held = branch.hold == Some(Hold::Held) && self.has_late_rows && self.awaits_rows();
            let is_open = !branch.kind.is_database() && branch.phase.is_open() && !stays_held;
            is_open || branch.is_damaged && branch.phase == BranchPhase::Acknowledging
        };
        self.phase == Phase::Ending { outcome: Outcome::Committed }
            && self.branches.values().any(unacknowledged)
            && !is(Mutant::RespondsBeforeServices)
    }

    /// Whether a service must not show the transaction's messages, because a database or participant has yet to commit
    /// (P200).
    pub fn awaits_rows(&self) -> bool {
        let is_open = |branch: &LiveBranch| branch.kind != ResourceKind::Service && branch.phase.is_open();
        self.branches.values().any(is_open) && !is(Mutant::CommitsBesideDatabases)
    }

    /// The services that have yet to complete phase two.
    pub fn open_services(&self) -> impl Iterator<Item = &ResourceName> {
        let is_open = |branch: &LiveBranch| branch.kind == ResourceKind::Service && branch.phase.is_open();
        self.branches.iter().filter(move |(_, branch)| is_open(branch)).map(|(name, _)| name)
    }
}

impl LiveBranch {
    pub fn new(kind: ResourceKind, phase: BranchPhase) -> LiveBranch {
        LiveBranch { kind, phase, attempts: 0, failure: None, is_damaged: false, hold: None }
    }
}

impl BranchPhase {
    /// Whether the branch has yet to acknowledge phase two.
    pub fn is_open(self) -> bool {
        match self {
            BranchPhase::Notifying | BranchPhase::NotifyFailed => true,
            BranchPhase::Enlisted
            | BranchPhase::Preparing
            | BranchPhase::Prepared
            | BranchPhase::ReadOnly
            | BranchPhase::Refused
            | BranchPhase::Acknowledging
            | BranchPhase::Acknowledged => false,
        }
    }
}
