//! The coordinator's requests, responses and refusals.

use std::time::Duration;

use handfast_protocol::{GlobalId, Heuristic, Outcome, ResourceName, RollbackReason, Timestamp, Xid};

use crate::{CallFailed, Identity, Refused, Remembered, Resource};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// Zero selects the default timeout. -> [`Answer::Begun`]
    Begin {
        timeout: Duration,
    },
    /// Joins a resource to the transaction; waits while the resource has no slot free (P9). A second last resource is
    /// refused (P11). -> [`Answer::Enlisted`]
    Enlist {
        id: GlobalId,
        resource: ResourceName,
    },
    /// The client's databases are ready to commit. Only the session that began the transaction may ask (P11). Services are
    /// prepared by the coordinator. With a last resource -> [`Answer::Go`] once the delegation is durable; else ->
    /// [`Answer::Outcome`].
    Commit {
        id: GlobalId,
        votes: Votes,
    },
    /// The client reports the result of its commit at the last resource. -> [`Answer::Outcome`] once the log has it. If the
    /// report is uncertain, the coordinator asks the database itself (P12). A report over another session than the one that began
    /// the transaction only waits for the outcome (P11).
    Report {
        id: GlobalId,
        report: Report,
    },
    /// -> [`Answer::Outcome`]. Refused once the commit is under way.
    Rollback {
        id: GlobalId,
    },
    /// Asks how the transaction ended, as far as it is known (P20). Waits up to `wait` until it has ended, also at the services
    /// (P19).
    Outcome {
        id: GlobalId,
        wait: Duration,
    },

    /// The shell first has the driver install the tables.
    AddResource {
        resource: Resource,
    },
    RemoveResource {
        name: ResourceName,
    },
    ListResources,
    /// Accepts a database that was last used by an unknown coordinator, or by a later state of this one (P3).
    Adopt {
        name: ResourceName,
    },
    /// `in_doubt`: only those that wait for a resource or an operator. In order of age, after `after`, at most `limit`.
    ListTransactions {
        in_doubt: bool,
        after: Option<GlobalId>,
        limit: usize,
    },
    ShowTransaction {
        id: GlobalId,
    },
    /// An operator's decision (P16). The database is asked first, and its answer stands. `force`: if the database is gone, the
    /// operator's decision counts without it. -> [`Answer::Done`], or [`Answer::Untold`]
    Resolve {
        id: GlobalId,
        outcome: Outcome,
        force: bool,
    },
    Forget {
        id: GlobalId,
    },
}

/// The client's databases, as it lists them when it asks for the commit.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Votes {
    /// The two-phase databases, which the client has prepared.
    pub prepared: Vec<ResourceName>,
    /// A last resource that the client knew from before, and that joins only now, without a [`Request::Enlist`]. The commit is
    /// refused if another resource is registered under its name now, because the work was done elsewhere (P3).
    pub joining: Option<Remembered>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Report {
    /// The database answered COMMIT with COMMIT.
    Committed,
    /// The client does not know, or saw a failure: only a durable row tells (P11).
    Uncertain,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    Done,
    Begun {
        id: GlobalId,
        deadline: Timestamp,
    },
    Enlisted(Enlisted),
    /// The delegation is durable: insert the marker row and commit.
    Go,
    Outcome(KnownOutcome),
    /// The operator's decision was recorded, but these branches have not been notified yet.
    Untold {
        outcome: Outcome,
        branches: Vec<BranchView>,
    },
    Resources(Vec<ResourceView>),
    Transactions(Vec<TransactionView>),
    Transaction(TransactionView),
}

/// The data that a client needs to work on its own connection to a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Enlisted {
    pub xid: Xid,
    pub resource: Resource,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KnownOutcome {
    Committed,
    RolledBack(RollbackReason),
    /// Some branch ended otherwise than decided (G6).
    Heuristic(Heuristic),
    /// Still active, being prepared, or in doubt.
    Undecided(TransactionState),
    /// Below the horizon of what is remembered (P20).
    Forgotten,
}

/// States as MSDTC shows them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionState {
    Active,
    Preparing,
    /// Delegated to a last resource that has not told its outcome.
    InDoubt,
    Committing,
    Aborting,
    /// Decided, but a branch cannot be reached.
    CannotNotify,
    /// Ended by an operator or by a branch on its own; kept until forgotten.
    Forced,
    Ended,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionView {
    pub id: GlobalId,
    pub state: TransactionState,
    pub outcome: Option<Outcome>,
    /// This and `age` are `None` after the end, because only the outcome is remembered.
    pub began_at: Option<Timestamp>,
    pub age: Option<Duration>,
    pub branches: Vec<BranchView>,
    /// Advice for the operator, including its consequences. Empty if no action is needed.
    pub suggestion: String,
    /// The steps that it has taken, in their order. Those of an earlier leadership are missing.
    pub steps: Vec<TransactionStep>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionStep {
    pub at: Timestamp,
    pub step: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BranchView {
    pub resource: ResourceName,
    /// The state as far as we know it: enlisted, prepared, delegated, committed, rolled back, heuristic ...
    pub state: String,
    /// The last failure to reach it.
    pub error: Option<String>,
    pub heuristic: Option<Heuristic>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResourceView {
    pub resource: Resource,
    /// Attached in this epoch, and its last health check has not failed: recovery and commits can use it.
    pub attached: bool,
    /// The reason why it is not attached, with the remedy.
    pub problem: Option<String>,
    pub in_doubt: u64,
}

/// A request that had no effect, and why.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestRefused {
    #[error("transaction {id} is not active here; it has ended, timed out or was never started")]
    NotActive { id: GlobalId },
    #[error("transaction {id} was rolled back: {reason}")]
    RolledBack { id: GlobalId, reason: RollbackReason },
    #[error("the commit of transaction {id} is in progress; query its outcome")]
    CommitInProgress { id: GlobalId },
    #[error("transaction {id} can only be committed by the session that started it; start a new transaction")]
    OtherSession { id: GlobalId },
    #[error("resource {name} is not registered; add it with: handfast resource add {name} ...")]
    UnknownResource { name: ResourceName },
    #[error("resource {name} cannot be used now: {problem}")]
    NotAttached { name: ResourceName, problem: String },
    #[error(
        "{name} cannot join: {other} is already the last resource, and a transaction can have only one; \
         register one of them with --two-phase"
    )]
    SecondLastResource { name: ResourceName, other: ResourceName },
    #[error("{name} was re-registered while transaction {id} was using it; retry the transaction")]
    OtherResource { id: GlobalId, name: ResourceName },
    #[error("commit was requested, but {name} is not prepared")]
    NotPrepared { name: ResourceName },
    #[error("{name} was reported as prepared, but has not joined transaction {id}")]
    NotEnlisted { id: GlobalId, name: ResourceName },
    #[error("transaction {id} was not delegated to a last resource; there is nothing to report")]
    NotDelegated { id: GlobalId },
    #[error("transaction {id} is not in doubt and is waiting for its client; an operator can only roll it back")]
    NotInDoubt { id: GlobalId },
    #[error("resource {name} is being added or removed; try again in a moment")]
    BeingChanged { name: ResourceName },
    #[error("transaction {id} has reached the limit of {limit} resources")]
    TooManyBranches { id: GlobalId, limit: usize },
    #[error(
        "{limit} transactions are waiting for a slot at {name}; raise its max_prepared_transactions, or try \
         again later"
    )]
    TooManyWaiting { name: ResourceName, limit: usize },
    #[error("the address or schema of {name} is longer than {limit} bytes")]
    TextTooLong { name: ResourceName, limit: usize },
    #[error("the server has reached its limit of {limit} open transactions")]
    TooManyTransactions { limit: usize },
    #[error("the database reports that transaction {id} is {outcome}; this outcome cannot be overridden")]
    DatabaseDisagrees { id: GlobalId, outcome: Outcome },
    #[error(
        "the database of transaction {id} cannot be queried ({cause}); add --force only if it is permanently \
         lost"
    )]
    DatabaseUnavailable { id: GlobalId, cause: CallFailed },
    #[error(
        "resource {name} was last used by {}; if no other server still uses it, run: handfast resource adopt \
         {name}",
        last_user(found)
    )]
    Ahead { name: ResourceName, found: Option<Identity> },
    #[error(
        "resource {name} was used by epoch {} of this data directory, so the directory was restored to an \
         older state; copy it to a new location, start the server from there, and then run: handfast resource \
         adopt {name}", found.epoch
    )]
    Overtaken { name: ResourceName, found: Identity },
    #[error(transparent)]
    Refused(#[from] Refused),
    #[error("the server restarted before it could say whether this was done")]
    Unknown,
}

fn last_user(found: &Option<Identity>) -> String {
    match found {
        Some(found) => format!("incarnation {:016x}, epoch {} of this coordinator", found.incarnation.0, found.epoch),
        None => "an unknown server".to_owned(),
    }
}
