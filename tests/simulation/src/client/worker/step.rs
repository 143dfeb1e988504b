//! The states of a worker and of its current transaction.

use handfast_protocol::{GlobalId, Xid};
use handfast_queue::Blame;
use handfast_state_machine::local_branch;

use crate::batch::Batch;

/// The event that the client waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The end of a pause. Then the client begins a new transaction.
    Pausing,
    Opening,
    Beginning,
    /// The message with which a transaction begins.
    BeginReceiving,
    EnlistingQueues,
    StartingBranch,
    Receiving,
    /// A further message for a transaction that holds some.
    ToppingUp,
    /// The body of a received message, which is stored apart from it.
    ReadingBody,
    EnlistingDatabase,
    /// The insert of an early marker.
    Marking,
    Inserting,
    WritingSendRows,
    Sending,
    EndingBranch,
    Checking,
    Preparing,
    Committing,
    /// The probe that came with `Go`.
    Probing,
    Deciding,
    Reporting {
        committed: bool,
    },
    /// The end of a pause. Then the client reports again.
    ReportingAgain {
        committed: bool,
    },
    Querying,
    /// The end of a pause. Then the client asks again.
    QueryingAgain,
    /// The rollback at the database. Then the client ends the transaction with the known outcome, or asks the coordinator for it.
    LettingGo {
        known: Known,
    },
    /// The rollback at the database. Then the client tells the coordinator to roll back.
    RollingBackRows,
    /// The rollback at a separate queue manager, which also learns whose fault it was. Then the client tells the coordinator to
    /// roll back.
    RollingBackBranch,
    RollingBack,
    /// The rollback of the branch after a failed commit. A coordinator that restarted before it prepared the branch does not know
    /// of it.
    ClearingUp,
    Looking,
    Finished,
}

/// The coordinator's answer about the outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Known {
    Committed,
    RolledBack,
    NotYet,
    Forgotten,
}

/// One transaction of the client.
#[derive(Debug, Clone)]
pub struct Attempt {
    pub id: GlobalId,
    /// Its branch at the queues.
    pub xid: Xid,
    /// The branch has begun at a separate queue manager. If the transaction does not commit, the client also rolls back the
    /// branch there.
    pub has_branch: bool,
    /// The coordinator verifies the deciding commit (P124).
    pub is_verified: bool,
    /// The received orders.
    pub batch: Batch,
    /// The transaction has received twice.
    pub has_topped_up: bool,
    /// The number of orders that are already inserted, and of messages that are already sent for them.
    pub inserted: usize,
    pub sent: usize,
    /// The decision is delegated to the last resource, which has yet to do its work.
    pub is_delegated: bool,
    /// The queue was empty. The client only has to check whether it stays empty.
    pub found_nothing: bool,
    /// Whether the order itself was at fault (P22).
    pub blame: Option<Blame>,
}

impl Attempt {
    pub fn new(id: GlobalId) -> Attempt {
        let xid = local_branch(id);
        Attempt {
            id,
            xid,
            batch: Batch::default(),
            has_topped_up: false,
            inserted: 0,
            sent: 0,
            has_branch: false,
            is_verified: false,
            is_delegated: false,
            found_nothing: false,
            blame: None,
        }
    }
}
