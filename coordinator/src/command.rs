//! The log commands that change the coordinator's state, and the results of applying them.

use handfast_protocol::{GlobalId, Heuristic, Outcome, ResourceName, Timestamp};

use crate::Resource;

/// A durable change of the coordinator. Presumed abort: nothing is written for a transaction that rolls back before it was
/// delegated or decided (D4).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Replaces an older registration of the name only while nothing of it is in doubt (P3). -> [`Done::Recorded`]
    AddResource { resource: Resource },
    /// Refused while anything of it is in doubt. -> [`Done::Recorded`]
    RemoveResource { name: ResourceName },
    /// Delegates the decision to the last resource's marker row (P11). `branches` lists the prepared branches, which
    /// are notified later. -> [`Done::Recorded`], or [`Refused`] and the transaction is rolled back
    Delegate { id: GlobalId, resource: ResourceName, branches: Vec<Branch> },
    /// Records the decision to commit. `branches` lists the prepared branches to notify; with none, the transaction is
    /// complete. -> [`Done::Decided`], or [`Refused`] and the transaction is rolled back
    Decide { id: GlobalId, branches: Vec<Branch> },
    /// Records the outcome that the last resource decided (P12). With `forced`, an operator decided without the
    /// resource (P16). -> [`Done::Decided`]
    Conclude { id: GlobalId, outcome: Outcome, forced: bool },
    /// A branch has done as decided, or ended on its own. The last one -> [`Done::Ended`]; before and after that
    /// -> [`Done::Recorded`]. A heuristic outcome keeps the transaction until [`Command::Forget`]. If the transaction has no
    /// record, or none any more, it gets one.
    Acknowledge { id: GlobalId, resource: ResourceName, heuristic: Option<Heuristic> },
    /// The operator has seen the heuristic outcome; it may be forgotten. -> [`Done::Recorded`]
    Forget { id: GlobalId },
    /// Drops remembered outcomes that are older than `before` or beyond the kept number, at most a bounded number of them,
    /// and raises the forgotten-horizon (P20). -> [`Done::Recorded`]
    ForgetOutcomes { before: Timestamp },
    /// The marker rows of this resource up to `through` are cleared (P14). -> [`Done::Recorded`]
    MarkersCleared { resource: ResourceName, through: GlobalId },
}

/// A branch at a resource, by the resource's name: its xid follows from the transaction's id.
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

/// A command that changed nothing, and why.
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
    /// Already decided otherwise: the first decision stands (A3).
    #[error("transaction {id} is already {outcome}")]
    OtherwiseDecided { id: GlobalId, outcome: Outcome },
    #[error("transaction {id} was started in epoch {}, but the current epoch is {epoch}", id.epoch)]
    EpochEnded { id: GlobalId, epoch: u64 },
    #[error("transaction {id} has no heuristic outcome to forget")]
    NothingToForget { id: GlobalId },
    /// Delegated: only its last resource can decide it now (P11).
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
    /// The host's own branch of the transaction could not do its part (P17).
    #[error("a queue or message used by transaction {id} no longer exists")]
    LocalBranch { id: GlobalId },
}
