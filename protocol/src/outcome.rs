//! Votes and outcomes of two-phase commit, including heuristic outcomes (XA+, section 2.3.3).

use std::fmt;

/// A participant's response to a prepare request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PrepareVote {
    /// The branch is durably prepared, and can be committed or rolled back even after a crash.
    Commit,
    /// The branch changed nothing. It is complete and takes no part in phase two (`XA_RDONLY`).
    ReadOnly,
    /// The branch cannot commit and has already been rolled back.
    Rollback,
}

/// The final outcome of a transaction, which applies to all its branches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Committed,
    RolledBack,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Outcome::Committed => "committed",
            Outcome::RolledBack => "rolled back",
        })
    }
}

/// The outcome of a branch that was completed without the coordinator, contrary to its decision, or with an unknown
/// result (`XA_HEURCOM`, `XA_HEURRB`, `XA_HEURMIX`, `XA_HEURHAZ`). The server keeps the record until an operator runs
/// `forget`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Heuristic {
    Commit,
    Rollback,
    Mixed,
    Hazard,
}

impl fmt::Display for Heuristic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Heuristic::Commit => "heuristic commit",
            Heuristic::Rollback => "heuristic rollback",
            Heuristic::Mixed => "heuristic mixed",
            Heuristic::Hazard => "heuristic hazard",
        })
    }
}

/// The reason for a rollback, which the server reports to the client with the outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RollbackReason {
    /// The application requested the rollback or dropped the transaction.
    Requested,
    /// The transaction exceeded its timeout.
    TimedOut,
    /// A participant voted to roll back, for the given reason.
    Refused { participant: String, reason: String },
    /// The connection that led the transaction was lost before the decision.
    Disconnected,
    /// The server restarted or the leader changed before the decision.
    EpochEnded,
    /// The log or the store is out of space.
    NoSpace,
    /// A destination queue was deleted, or a received message no longer exists.
    Conflict,
    /// The last resource did not commit and never will. Either a marker row in the database prevents the commit, or the
    /// client reported the rollback.
    Fenced,
    /// An operator rolled the transaction back.
    Operator,
    /// The commit was requested although this dependent had not used its token, or had not finished.
    Unfinished { dependent: u32 },
    /// A coordinator rolled it back for the given reason: that of another server, or its own for the sake of a chain.
    Coordinator { reason: String },
    /// The application committed at this database before the transaction was prepared. The received messages are dead
    /// letters.
    RowsStored { resource: String },
}

impl fmt::Display for RollbackReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RollbackReason::Requested => f.write_str("the application rolled it back"),
            RollbackReason::TimedOut => f.write_str("it was active longer than its timeout"),
            RollbackReason::Refused { participant, reason } => write!(f, "{participant} refused: {reason}"),
            RollbackReason::Disconnected => f.write_str("its connection was lost before commit was asked"),
            RollbackReason::EpochEnded => f.write_str("the server restarted before it was decided"),
            RollbackReason::NoSpace => f.write_str("the server is out of disk space; free some and try again"),
            RollbackReason::Conflict => f.write_str("a queue or message it used is gone"),
            RollbackReason::Fenced => f.write_str("it ended before its database had committed"),
            RollbackReason::Operator => f.write_str("an operator rolled it back"),
            RollbackReason::Coordinator { reason } => f.write_str(reason),
            RollbackReason::RowsStored { resource } => write!(
                f,
                "the application committed at {resource} before Handfast had prepared: its rows are stored, nothing \
                 was sent, and the received messages are dead letters"
            ),
            RollbackReason::Unfinished { dependent } => {
                write!(f, "dependent {dependent} had not finished when the commit was requested")
            }
        }
    }
}
