//! The model's actions: message deliveries, disk syncs, timeouts and crashes.

use crate::state::{Entry, Message, Slot, TransactionMessage};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Party {
    Coordinator,
    Client,
    /// The resource of a branch.
    Resource(Slot),
    LastResource,
}

/// The steps of a leader that was deposed and does not know it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeposedStep {
    Receives(Message),
    LetsTimePass,
    Retries,
    CatchesUp,
    Learns,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Deliver(Message),
    /// `Prepare` arrives and the work cannot be prepared, because of a constraint, a failed block (P6) or lack of
    /// capacity. Or `Go` arrives after the work has failed.
    DeliverToRefusal(Message),
    ClientStarts,
    /// The client gives up waiting for an answer.
    ClientGivesUp,
    ClientRetries,
    Append(Entry),
    SyncLog,
    /// The transaction's time is up (D6), or its client's connection is lost.
    Deadline,
    /// The client got `Go` and does not report, or its connection is lost.
    Silence,
    /// Calls that were not answered are made again.
    CoordinatorRetries,
    ForgetOutcome,
    SyncBranch(Slot),
    /// The resource rolls back a branch that is not prepared, after its timeout (D6) or because its connection is lost.
    Abandon(Slot),
    /// A scan, or the resource manager's own question, finds the branch in doubt (P8, P20).
    QueryInDoubt(Slot),
    FlushRow,
    /// The client's connection to the last resource is lost.
    AbandonRow,
    DeleteQueue,
    /// An impostor who knows the transaction id sends a client request over another session (P11).
    ImpostorSends(TransactionMessage),
    /// `kept`: the number of writes that were not synced and are there afterwards.
    Crash(Party, u8),
    Restart(Party),
    /// A new leadership begins without a crash. `kept`: the number of appended entries that its log has.
    ChangeLeader(u8),
    Deposed(DeposedStep),
}

impl Action {
    /// Whether the action is a fault. The other actions also happen when nothing goes wrong.
    pub fn is_fault(self) -> bool {
        match self {
            Action::DeliverToRefusal(_)
            | Action::DeleteQueue
            | Action::ImpostorSends(_)
            | Action::Crash(..)
            | Action::ChangeLeader(_) => true,
            Action::Deliver(_)
            | Action::ClientStarts
            | Action::ClientGivesUp
            | Action::ClientRetries
            | Action::Append(_)
            | Action::SyncLog
            | Action::Deadline
            | Action::Silence
            | Action::CoordinatorRetries
            | Action::ForgetOutcome
            | Action::SyncBranch(_)
            | Action::Abandon(_)
            | Action::QueryInDoubt(_)
            | Action::FlushRow
            | Action::AbandonRow
            | Action::Restart(_)
            | Action::Deposed(_) => false,
        }
    }
}
