//! The coordinator's requests, responses and refusals.

use std::ops::Range;
use std::time::Duration;

use handfast_protocol::marker::Anchor;
use handfast_protocol::{
    DefaultDatabaseCheck, GlobalId, Heuristic, LostCommits, OutboxView, Outcome, ResourceKind, ResourceName,
    RollbackReason, Timestamp, Xid,
};

use crate::state::{Loss, LostPage};
use crate::{CallFailed, CallId, Identity, Refused, Resource, Token};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// Zero selects the default timeout. -> [`Response::Begun`]
    Begin {
        timeout: Duration,
    },
    /// Enlists a resource in the transaction, waiting while the resource has no free slot (P9). A second last resource
    /// is refused (P11). -> [`Response::Enlisted`]
    Enlist {
        id: GlobalId,
        resource: ResourceName,
    },
    /// Enlists a last resource whose marker row is inserted before the work. -> [`Response::Enlisted`], or for
    /// [`EarlyMarker::Within`] [`Response::Opening`]
    EnlistEarly {
        id: GlobalId,
        dependent: u32,
        resource: ResourceName,
        marker: EarlyMarker,
        anchor: Option<Anchor>,
    },
    /// -> [`Response::Anchors`]
    ListAnchors,
    /// Checks an early marker without a prepare. -> [`Response::Done`] if it is open
    CheckMarker {
        id: GlobalId,
        /// Whether the client tells an outage from a rollback by itself (P129).
        probes: bool,
    },
    /// Requests the commit once the client's databases are ready. Only the session that started the transaction may
    /// send this (P11). The coordinator prepares the services. -> with a last resource, [`Response::Go`] once the
    /// delegation is durable; otherwise [`Response::Outcome`]
    Commit {
        id: GlobalId,
        votes: Votes,
    },
    /// Reports the result of the client's commit at the last resource. If the result is uncertain, the coordinator
    /// queries the database (P12). A report from a session that did not start the transaction only waits for the
    /// outcome (P11). -> [`Response::Outcome`] once the outcome is logged
    Report {
        id: GlobalId,
        report: Report,
    },
    /// Refused once the commit has started. -> [`Response::Outcome`]
    Rollback {
        id: GlobalId,
    },
    /// Queries the transaction's outcome (P20). Waits up to `wait` for the transaction to finish, including phase two
    /// at services (P19).
    Outcome {
        id: GlobalId,
        wait: Duration,
    },

    /// Makes the token valid for one dependent of its transaction (P106). The host draws the secret. ->
    /// [`Response::Exported`]
    Export {
        token: Token,
    },
    /// Makes the connection a dependent. `None` stands for a malformed token. -> [`Response::Joined`]
    Join {
        token: Option<Token>,
    },
    /// Like [`Request::Enlist`], by a dependent.
    EnlistAs {
        id: GlobalId,
        dependent: u32,
        resource: ResourceName,
    },
    /// Ends the work of a dependent, which has prepared its two-phase databases.
    Finish {
        id: GlobalId,
        dependent: u32,
        prepared: Vec<ResourceName>,
    },

    /// Registers a resource. The caller must first have the driver install Handfast's tables.
    AddResource {
        resource: Resource,
    },
    /// Precedes the driver's work on the tables. With `recreates`, the response waits until the log says that they are
    /// missing (P146).
    BeginRepair {
        name: ResourceName,
        recreates: bool,
    },
    /// Attaches a repaired database anew. `registered` is the registration that was repaired.
    EndRepair {
        registered: Box<Resource>,
        schema: String,
    },
    /// -> [`Response::Loss`]
    ShowLoss {
        name: ResourceName,
    },
    /// Lists lost commits, from this number on (P148). -> [`Response::Lost`]
    ListLost {
        name: ResourceName,
        first: u64,
    },
    /// Lists the newest commits below this number, lost or not (P180). -> [`Response::Lost`]
    ListCommits {
        name: ResourceName,
        before: u64,
    },
    RemoveResource {
        name: ResourceName,
    },
    ListResources,
    /// Ends the report that a database has lost commits (P111).
    ConfirmLoss {
        name: ResourceName,
    },
    /// Like [`Request::ConfirmLoss`], after a replay of this loss. Refused if the report has grown since.
    ConfirmReplayed {
        name: ResourceName,
        loss: Box<Loss>,
    },
    /// Like [`Request::ListResources`], with at most this resource in the list.
    ShowResource {
        name: ResourceName,
    },
    /// Accepts a database that was last used by an unknown coordinator, or by a later state of this one (P3). With
    /// `if_complete`, only if the log has all of its commits (P164).
    Adopt {
        name: ResourceName,
        if_complete: bool,
    },
    /// Lists at most `limit` transactions that follow `after`, oldest first. With `in_doubt`, lists only those that
    /// wait for a resource or an operator.
    ListTransactions {
        in_doubt: bool,
        after: Option<GlobalId>,
        limit: usize,
    },
    ShowTransaction {
        id: GlobalId,
    },
    /// Resolves a transaction manually (P16). The database is queried first, and its outcome takes precedence. With
    /// `force`, the operator's decision applies if the database is unreachable. -> [`Response::Done`], or
    /// [`Response::Unnotified`]
    Resolve {
        id: GlobalId,
        outcome: Outcome,
        force: bool,
    },
    Forget {
        id: GlobalId,
    },
}

/// Who commits a marker row that is inserted before the work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EarlyMarker {
    /// The client, after [`Response::Go`].
    Joined,
    /// The application, after [`Response::Closing`]. The commit request only prepares (P126).
    Within,
}

/// What the host needs to build the SQL that runs in an application's transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Within {
    pub id: GlobalId,
    pub resource: Resource,
    /// A small number that no other unfinished transaction at the resource has.
    pub number: u32,
    pub anchor: Option<Anchor>,
    /// Whether the opening SQL ends with the probe, because some client may use a copy of the database (P161).
    pub probes_first: bool,
    /// The same where there is no probe: the opening SQL fails unless it finds this transaction's row.
    pub required_row: Option<GlobalId>,
    /// What the opening SQL begins with, and the closing SQL may repeat.
    pub check: Option<Box<DefaultDatabaseCheck>>,
}

/// The databases that the client lists in its commit request.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Votes {
    /// The two-phase databases, which the client has prepared.
    pub prepared: Vec<ResourceName>,
    /// A last resource whose registration the client cached, and that joins with the commit instead of a
    /// [`Request::Enlist`]. The commit is refused if the name now refers to another resource, because the work was done
    /// in a different database (P3).
    pub joining: Option<Resource>,
    /// The numbers of the send rows that the client has written at each database (P250).
    pub send_rows: Vec<(ResourceName, Range<u32>)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Report {
    /// The database answered COMMIT with COMMIT.
    Committed,
    /// The same from a client that has gone on. Except after `within` (P157), it is not verified, because later
    /// transactions would overtake it.
    CommittedAhead,
    /// The commit failed or its result is unknown. Only the marker row can determine the outcome (P11).
    Uncertain,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Response {
    Done,
    Begun {
        id: GlobalId,
        deadline: Timestamp,
    },
    Enlisted(Enlisted),
    Exported(Token),
    /// Dependents are numbered from 1. `remaining` is the time until the transaction times out.
    Joined {
        id: GlobalId,
        dependent: u32,
        remaining: Duration,
    },
    /// The delegation is durable: insert the marker row and commit.
    Go {
        /// The coordinator queries the database whatever the client reports (P124).
        verifies: bool,
        /// If set, the client first runs this transaction's probe for a copy of this database (P161).
        probe: Option<Box<(GlobalId, Resource)>>,
        check: Option<Box<DefaultDatabaseCheck>>,
    },
    /// The resource is enlisted: run the opening SQL.
    Opening(Box<Within>),
    /// The delegation is durable: run the closing SQL.
    Closing(Box<Within>),
    /// The owner's check has found the marker open.
    MarkerOpen(Box<Within>),
    /// The resources that support `within`.
    Anchors(Vec<Resource>),
    Loss(Box<LossView>),
    /// `None` after the last page.
    Lost(Option<Box<LostPage>>),
    Outcome(KnownOutcome),
    /// The database's transaction with the early marker has not ended. The outcome is undecided, unless it is a rollback
    /// whose messages wait for that end.
    DatabaseOpen {
        resource: ResourceName,
        rolled_back: Option<RollbackReason>,
    },
    /// The operator's decision was recorded, but these branches have not been notified yet.
    Unnotified {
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
    /// For a two-phase database, which gets no `Go`.
    pub check: Option<Box<DefaultDatabaseCheck>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KnownOutcome {
    Committed,
    RolledBack(RollbackReason),
    /// A branch's outcome differs from the decision (G6).
    Heuristic(Heuristic),
    /// Still active, being prepared, or in doubt.
    Undecided(TransactionState),
    /// The transaction is older than the horizon of retained outcomes (P20).
    Forgotten,
}

/// The state of a transaction, in MSDTC's terms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionState {
    Active,
    Preparing,
    /// Delegated to a last resource whose outcome is not known yet.
    InDoubt,
    Committing,
    Aborting,
    /// Decided, but a branch cannot be reached.
    CannotNotify,
    /// Completed heuristically by an operator or a branch. The transaction is retained until an operator forgets it.
    Forced,
    Ended,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionView {
    pub id: GlobalId,
    pub state: TransactionState,
    pub outcome: Option<Outcome>,
    /// This and `age` are `None` for a finished transaction, of which only the outcome is retained.
    pub began_at: Option<Timestamp>,
    pub age: Option<Duration>,
    pub branches: Vec<BranchView>,
    /// Advice for the operator, including its consequences. Empty if no action is needed.
    pub suggestion: String,
    /// The transaction's steps in order, excluding those of an earlier leadership.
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
    /// The last known state of the branch, such as enlisted, prepared, delegated, committed, rolled back or heuristic.
    pub state: String,
    /// The error of the last failed call to the resource.
    pub error: Option<String>,
    pub heuristic: Option<Heuristic>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResourceView {
    pub resource: Resource,
    /// Whether the resource is usable for commits and recovery: it was attached in this epoch, and its last health
    /// check did not fail.
    pub attached: bool,
    /// Whether it was attached in this epoch, whatever its health is now.
    pub was_attached: bool,
    /// Why the resource is not attached, with the remedy.
    pub problem: Option<String>,
    pub in_doubt: u64,
    /// Whether a copy of this server may have committed more there. The host says in `problem` what can repeat.
    pub can_repeat: bool,
    /// The loss that no operator has confirmed yet. The host describes it in `problem`.
    pub lost: Option<LostCommits>,
    /// The host sets this.
    pub outbox: Option<OutboxView>,
}

/// What a replay needs to know about a database before it lists the lost commits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LossView {
    /// The loss that no operator has confirmed yet.
    pub reported: Option<Loss>,
    /// The confirmed loss, if it can still be replayed.
    pub confirmed: Option<Loss>,
    /// The number of commits that have followed both.
    pub later_commits: u64,
    /// Whether Handfast's tables were seen missing after one of the lost commits, whose rows may therefore exist.
    pub may_be_dropped: bool,
    /// The host's numbers for the queues that have fed the database.
    pub sources: Vec<u32>,
    /// The other databases that one of those queues has fed, perhaps in the same transactions.
    pub sharing: Vec<ResourceName>,
    /// See [`State::lost_branches`](crate::state::State::lost_branches).
    pub branches: Vec<LostPage>,
    /// The unfinished transactions that wait for the database. Each can still add a commit to its history.
    pub unfinished: Vec<GlobalId>,
    /// The commits from before a view are verified once `verified_at` of a later view exceeds its `now`.
    pub now: CallId,
    pub verified_at: CallId,
    /// The log's time, which the commits have too.
    pub time: Timestamp,
    /// Why the database is not being verified.
    pub problem: Option<String>,
    /// The time of the oldest commit in the history, once that has dropped older ones.
    pub remembered_since: Option<Timestamp>,
    /// How far back a replay reaches. The host sets it.
    pub reach: Vec<Reach>,
}

/// A limit on how far back a replay reaches, with advice if the user's settings cause it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reach {
    pub what: String,
    pub remedy: Option<String>,
}

/// The reason why a request was refused. A refused request has no effect.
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
    #[error("only the owner commits transaction {id}; a dependent finishes, and can export only before that")]
    NotOwner { id: GlobalId },
    #[error(
        "this token is not valid here: it has been used, its transaction has ended, or it comes from another server; \
         export a token for each call"
    )]
    TokenInvalid,
    #[error("no transaction can follow {id}: {why}")]
    CannotFollow { id: GlobalId, why: &'static str },
    #[error(
        "transaction {id} is in a chain, which can join one last resource, and has no other resource, token or \
         within; turn prefetch off"
    )]
    NotInChain { id: GlobalId },
    #[error("transaction {id} follows {after} in a chain, and cannot commit before it")]
    OutOfTurn { id: GlobalId, after: GlobalId },
    #[error("transaction {id} has reached the limit of {limit} tokens")]
    TooManyTokens { id: GlobalId, limit: usize },
    #[error("a dependent cannot use {name}, which decides by its own commit; register {name} with --two-phase")]
    LastResourceOfDependent { name: ResourceName },
    #[error(
        "transaction {id} already uses {name}, and a resource is open to only one call (one token) or to the owner; \
         do all work at {name} in one call, or send its service a message"
    )]
    OtherParty { id: GlobalId, name: ResourceName },
    #[error("resource {name} is not registered; add it with: handfast resource add {name} ...")]
    UnknownResource { name: ResourceName },
    #[error("resource {name} cannot be used now: {problem}")]
    NotAttached { name: ResourceName, problem: String },
    #[error(
        "{name} cannot join: {other} is already the last resource, and a transaction can have only one; \
         register one of them with --two-phase"
    )]
    SecondLastResource { name: ResourceName, other: ResourceName },
    #[error("a dependent cannot use within at {name}; register {name} with --two-phase, and join it")]
    WithinOfDependent { name: ResourceName },
    #[error("{name} is registered as {kind}, and within needs a database that is registered without --two-phase")]
    NotForWithin { name: ResourceName, kind: ResourceKind },
    #[error(
        "within cannot use {name}, because frameworks would misread the name of the schema with Handfast's tables; \
         register it with a schema whose name has none of ? % : $ @ {{ \\ ;"
    )]
    SchemaNotForWithin { name: ResourceName },
    #[error("a transaction uses {name} either with join or with within, not with both")]
    JoinedAndWithin { name: ResourceName },
    #[error("transaction {id} is prepared, and only waits for its database; send and receive before within ends")]
    AfterPrepare { id: GlobalId },
    #[error("{limit} transactions are open at {name}; commit some of them first")]
    TooManyMarkers { name: ResourceName, limit: usize },
    #[error(
        "{name} has no marker row of transaction {id}: the database's transaction has rolled back, or the opening SQL \
         did not run in it; roll back"
    )]
    MarkerAbsent { id: GlobalId, name: ResourceName },
    #[error("transaction {id} has no early marker to check")]
    NotCheckable { id: GlobalId },
    #[error("transaction {id} is still open at {name}, which decides it; end the application's transaction there")]
    DatabaseOpen { id: GlobalId, name: ResourceName },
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
    #[error(
        "this server cannot know the outcome of transaction {id}, and the wrong one loses messages or processes them \
         twice; find out what its other resources did, and add --force"
    )]
    NeedsForce { id: GlobalId },
    #[error(
        "the server no longer knows each commit that {name} has lost; use the time span of: handfast resource list"
    )]
    LossTooOld { name: ResourceName },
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
    #[error("resource {name} was not adopted, because {verdict}; see: handfast resource list")]
    Incomplete { name: ResourceName, verdict: String },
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
