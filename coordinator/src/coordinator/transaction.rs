//! The leader's state for a live transaction: active, being decided, or decided with branches still to notify.

use std::collections::BTreeMap;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{ConnectionId, Outcome, RequestId, ResourceKind, ResourceName, Timestamp};

use crate::{CallFailed, TransactionState};

/// The phase of a transaction. The comment of each phase says who acts next.
///
/// ```text
/// Active --commit--> Preparing --votes--> Deciding ---------------------applied--> Ending --acknowledged--> (gone)
///   |                   |  \---> Delegating --applied--> Delegated --report--> Concluding --applied--^
///   |                   |            (a refused command)     |\-rollback---------------------^
///   |                   |                                    \--silence--> InDoubt --fenced--^
///   \---- rollback -----+------------------------v
///                                              (gone, without a record)
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// The client.
    Active,
    /// The services that have not voted.
    Preparing,
    /// The log: `Decide` is proposed.
    Deciding,
    /// The log: `Delegate` is proposed.
    Delegating,
    /// The client, which was told to go.
    Delegated,
    /// The last resource, which is asked for its row (P12).
    InDoubt,
    /// The log: `Conclude` is proposed.
    Concluding { outcome: Outcome },
    /// The branches that have not acknowledged.
    Ending { outcome: Outcome },
}

#[derive(Debug, Clone)]
pub(super) struct LiveTransaction {
    /// The one that began it, and leads it (P11); `None` once it is lost or has reported that it does not know the outcome, or if
    /// an earlier leadership began the transaction.
    pub connection: Option<ConnectionId>,
    /// That connection was lost while the log or the last resource decided.
    pub has_vanished: bool,
    pub began_at: Timestamp,
    /// The end of the time for this phase. An active or preparing transaction is then rolled back (D6). For a delegated one the
    /// last resource is asked. The client of an ending one is then told that it is not over yet.
    pub deadline: Timestamp,
    pub phase: Phase,
    pub last: Option<ResourceName>,
    /// The branches of two-phase resources.
    pub branches: BTreeMap<ResourceName, LiveBranch>,
    /// Enlists that wait for a slot (P9).
    pub waiting: Vec<WaitingEnlist>,
    /// Requests to commit, and reports. They are answered when the transaction has ended for its client (P19).
    pub committers: Vec<RequestId>,
    /// Questions for the outcome. They are answered at the same time.
    pub watchers: Vec<RequestId>,
    pub resolvers: Vec<Resolver>,
    pub fence: Fence,
    pub reached: StepTimes,
}

/// When the transaction reached each step, for display (G6). Steps taken under an earlier leadership have no time.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct StepTimes {
    /// Its client asked for the commit.
    pub commit_requested: Option<Timestamp>,
    pub delegated: Option<Timestamp>,
    pub doubted: Option<Timestamp>,
    pub decided: Option<Timestamp>,
}

/// A place in the queue for a resource's slots.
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

/// The question to the last resource (P12).
#[derive(Debug, Clone, Default)]
pub(super) struct Fence {
    /// The call is queued or under way.
    pub in_flight: bool,
    pub attempts: u32,
    pub failure: Option<CallFailed>,
}

#[derive(Debug, Clone)]
pub(super) struct LiveBranch {
    pub kind: ResourceKind,
    pub phase: BranchPhase,
    pub attempts: u32,
    pub failure: Option<CallFailed>,
    /// It reported that it ended otherwise than decided, and the log does not know yet.
    pub is_damaged: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BranchPhase {
    Enlisted,
    /// The call to prepare is queued or under way.
    Preparing,
    Prepared,
    /// Voted read-only: over (XA_RDONLY).
    ReadOnly,
    /// Voted to roll back: over.
    Refused,
    /// The phase two call is queued or in flight.
    Notifying,
    /// The phase two call failed and will be retried after a backoff.
    NotifyFailed,
    /// It has ended; the log does not know yet.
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
            has_vanished: false,
            began_at,
            deadline,
            phase,
            last: None,
            branches: BTreeMap::new(),
            waiting: Vec::new(),
            committers: Vec::new(),
            watchers: Vec::new(),
            resolvers: Vec::new(),
            fence: Fence::default(),
            reached: StepTimes::default(),
        }
    }

    /// Only this connection can ask for the commit, and only its report decides (P11).
    pub fn is_led_by(&self, connection: ConnectionId) -> bool {
        self.connection == Some(connection)
    }

    /// The state as MSDTC shows it.
    pub fn state(&self) -> TransactionState {
        let silent =
            self.branches.values().any(|branch| branch.failure.is_some() && branch.phase != BranchPhase::Acknowledged);
        match self.phase {
            Phase::Active => TransactionState::Active,
            Phase::Preparing | Phase::Deciding | Phase::Delegating => TransactionState::Preparing,
            Phase::Delegated | Phase::InDoubt | Phase::Concluding { .. } => TransactionState::InDoubt,
            Phase::Ending { .. } if silent => TransactionState::CannotNotify,
            Phase::Ending { outcome: Outcome::Committed } => TransactionState::Committing,
            Phase::Ending { outcome: Outcome::RolledBack } => TransactionState::Aborting,
        }
    }

    /// Every resource it uses, each once.
    pub fn resources(&self) -> impl Iterator<Item = &ResourceName> {
        self.branches.keys().chain(&self.last)
    }

    /// Every two-phase branch has voted to commit, or is over by a read-only vote.
    pub fn is_prepared(&self) -> bool {
        self.branches.values().all(|branch| matches!(branch.phase, BranchPhase::Prepared | BranchPhase::ReadOnly))
    }

    /// Whether the commit must not be reported yet. Either a service, such as another queue manager, has not applied
    /// the decision, so reads there would miss the transaction (P19), or a branch has heuristic damage that is not
    /// logged yet.
    pub fn waits_for_services(&self) -> bool {
        let unacknowledged = |branch: &LiveBranch| {
            let is_open = branch.kind == ResourceKind::Service && branch.phase.is_open();
            is_open || branch.is_damaged && branch.phase == BranchPhase::Acknowledging
        };
        self.phase == Phase::Ending { outcome: Outcome::Committed }
            && self.branches.values().any(unacknowledged)
            && !is(Mutant::RespondsBeforeServices)
    }
}

impl LiveBranch {
    pub fn new(kind: ResourceKind, phase: BranchPhase) -> LiveBranch {
        LiveBranch { kind, phase, attempts: 0, failure: None, is_damaged: false }
    }
}

impl BranchPhase {
    /// In phase two: has not acknowledged.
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
