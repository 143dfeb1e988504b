//! The log commands that change the coordinator's state, and the results of applying them.

use std::ops::Range;

use handfast_protocol::{GlobalId, Heuristic, Outcome, ResourceName, Timestamp};

use crate::Resource;
use crate::state::Loss;

/// A durable change to the coordinator's state. Under presumed abort, nothing is logged for a transaction that rolls
/// back before it is delegated or decided (D4).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Registers a resource. An existing registration is replaced only if it has no in-doubt transactions (P3). ->
    /// [`Done::Recorded`]
    AddResource { resource: Resource },
    /// Gives a registered resource a new address, even while transactions wait for it (P118). -> [`Done::Recorded`]
    MoveResource { resource: Resource },
    /// Refused while the resource has in-doubt transactions. -> [`Done::Recorded`]
    RemoveResource { name: ResourceName },
    /// Delegates the decision to the last resource's marker row (P11). `branches` lists the prepared branches, which
    /// are notified later. `chain` is the first transaction of its chain, if that is another (C5). `send_rows` are
    /// those at the last resource (P251). -> [`Done::Recorded`], or [`Refused`] and the transaction is rolled back
    Delegate {
        id: GlobalId,
        resource: ResourceName,
        branches: Vec<Branch>,
        chain: Option<GlobalId>,
        send_rows: Range<u32>,
    },
    /// Records the decision to commit. `branches` lists the prepared branches to notify; with none, the transaction is
    /// complete. -> [`Done::Decided`], or [`Refused`] and the transaction is rolled back
    Decide { id: GlobalId, branches: Vec<Branch> },
    /// Records the outcome that the last resource decided (P12). With `forced`, an operator has decided in its
    /// place. -> [`Done::Decided`]
    Conclude { id: GlobalId, outcome: Outcome, forced: Option<Forced> },
    /// Records an operator's decision for prepared branches whose outcome is not in the log (P115). ->
    /// [`Done::Decided`]
    Resolve { id: GlobalId, outcome: Outcome, branches: Vec<Branch> },
    /// Records that a branch applied the decision or completed heuristically. A heuristic outcome retains the
    /// transaction until [`Command::Forget`]. A transaction that has no record gets a new one. -> [`Done::Ended`] for
    /// the last open branch, otherwise [`Done::Recorded`]
    Acknowledge { id: GlobalId, resource: ResourceName, heuristic: Option<Heuristic> },
    /// Discards a heuristic outcome that the operator has acknowledged. -> [`Done::Recorded`]
    Forget { id: GlobalId },
    /// Expires a bounded number of outcomes that are older than `before` or exceed the retention limit, and raises the
    /// horizon (P20). -> [`Done::Recorded`]
    ForgetOutcomes { before: Timestamp },
    /// Records that the resource's marker rows up to `through` were deleted (P14). -> [`Done::Recorded`]
    MarkersCleared { resource: ResourceName, through: GlobalId },
    /// Adds to the unconfirmed loss of the commit history with this series (P111). -> [`Done::Recorded`]
    CommitsLost { series: u64, loss: Loss },
    /// Ends the report of a loss. Refused if the resource's loss is another by now. -> [`Done::Recorded`]
    ConfirmLoss { resource: ResourceName, loss: Loss },
    /// Records that the marker rows up to `through` may have been dropped (P145), and whether an operator now
    /// recreates the tables (P146). -> [`Done::Recorded`]
    TablesMissing { resource: ResourceName, through: GlobalId, recreates: bool },
    /// Records that a client has reported a commit which the resource lacks (P160). -> [`Done::Recorded`]
    CommittedElsewhere { resource: ResourceName, id: GlobalId },
    /// Records whether the log has every commit of the database, after the last restore (P164). -> [`Done::Recorded`]
    Verdict { resource: ResourceName, is_complete: bool },
}

/// Why an operator has decided in place of the last resource. Such a commit enters no history, because its marker row
/// may be absent (P220).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Forced {
    /// The resource could not be asked, so the outcome there is a heuristic hazard (P16).
    Unreachable,
    /// The resource has no marker row, but may have had one (P115, P145). Since feature level 34.
    WithoutRow,
}

/// A branch, identified by the name of its resource. Its xid is derived from the transaction id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Branch {
    pub resource: ResourceName,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Done {
    Recorded,
    Decided(Outcome),
    Ended(Outcome),
}

/// The reason why a command was refused. A refused command changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    #[error("resource {name} is not registered")]
    UnknownResource { name: ResourceName },
    #[error(
        "resource {name} has unfinished transactions ({count}); wait for them to finish, or resolve those in \
         doubt"
    )]
    ResourceInDoubt { name: ResourceName, count: u64 },
    #[error("the server has reached its limit of {count} resources")]
    TooManyResources { count: usize },
    #[error("transaction {id} is not known")]
    UnknownTransaction { id: GlobalId },
    /// The transaction already has the opposite outcome. The first decision is final (A3).
    #[error("transaction {id} is already {outcome}")]
    OtherwiseDecided { id: GlobalId, outcome: Outcome },
    #[error("transaction {id} was started in epoch {}, but the current epoch is {epoch}", id.epoch)]
    EpochEnded { id: GlobalId, epoch: u64 },
    #[error("transaction {id} has no heuristic outcome to forget")]
    NothingToForget { id: GlobalId },
    #[error("resource {name} has no lost commits to confirm or replay")]
    NoLoss { name: ResourceName },
    #[error("resource {name} has lost further commits meanwhile; see: handfast resource list")]
    LossChanged { name: ResourceName },
    /// The transaction is delegated, so only its last resource can decide it (P11).
    #[error("transaction {id} is delegated and undecided")]
    Undecided { id: GlobalId },
    #[error("transaction {id} has no branch at resource {resource}")]
    UnknownBranch { id: GlobalId, resource: ResourceName },
    #[error("transaction {id} has {count} branches, which exceeds the limit")]
    TooManyBranches { id: GlobalId, count: usize },
    /// The host did not append the command because disk space is low (P18). Phase two commands are never refused for
    /// this reason.
    #[error("there is not enough disk space to record transaction {id}")]
    NoSpace { id: GlobalId },
    /// The host refused the work of the transaction's local branch (P17).
    #[error("a queue or message used by transaction {id} no longer exists")]
    LocalBranch { id: GlobalId },
}
