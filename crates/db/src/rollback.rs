//! The reason why a transaction was rolled back, or can only be rolled back, as far as this client knows.

use std::sync::Arc;

use handfast_protocol::{Blame, Resource, ResourceName};

use crate::fault::Fault;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RollbackCause {
    /// The server rolled it back, in its own words.
    #[error("{reason}")]
    Server { reason: String },
    /// A statement failed, so nothing more can be done in its transaction (P6). `blame` is what the queues were told about the
    /// messages (P22).
    #[error("a statement failed at {resource}: {error}")]
    Statement { resource: ResourceName, error: String, blame: Blame },
    /// A message that was to be sent with the commit could not be sent.
    #[error("{error}")]
    Send { error: String },
    /// The database could not prepare or commit.
    #[error("{resource} could not commit: {error}")]
    Database { resource: ResourceName, error: String },
    /// Recovery wrote the opposite marker row before this commit came (P12, P21).
    #[error("recovery rolled back the transaction before {resource} committed")]
    Fenced { resource: ResourceName },
    /// A call was dropped before it was answered. Nobody knows what it did, so the transaction cannot commit.
    #[error("{call} was cancelled before it completed")]
    Cancelled { call: &'static str },
    /// This client could not begin its work at the database.
    #[error("{resource} could not be used: {error}")]
    Enlist { resource: ResourceName, error: String },
}

impl RollbackCause {
    /// Whether the same work may succeed when it is done again. A failed statement fails again if the message was to blame.
    /// Otherwise the database was away, or other transactions were in the way.
    pub fn is_retryable(&self) -> bool {
        match self {
            RollbackCause::Statement { blame, .. } => *blame == Blame::None,
            RollbackCause::Send { .. } => false,
            RollbackCause::Server { .. }
            | RollbackCause::Database { .. }
            | RollbackCause::Fenced { .. }
            | RollbackCause::Cancelled { .. }
            | RollbackCause::Enlist { .. } => true,
        }
    }
}

/// The first thing that went wrong in a transaction: it cannot commit any more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BranchFailure {
    pub cause: RollbackCause,
    /// It is not final while there is a [`Self::doubt`].
    pub blame: Blame,
    pub refused: Option<DatabaseRefusal>,
}

/// A database that refused or was cut off.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseRefusal {
    pub by: Arc<Resource>,
    pub fault: Fault,
}

impl BranchFailure {
    /// `blame` follows from the error alone. [`Fault::World`] cancels it.
    pub fn of_statement(by: &Arc<Resource>, error: String, fault: Fault, blame: Blame) -> BranchFailure {
        let blame = if fault == Fault::World { Blame::None } else { blame };
        let cause = RollbackCause::Statement { resource: by.name.clone(), error, blame: blame.clone() };
        BranchFailure { cause, blame, refused: Some(DatabaseRefusal { by: Arc::clone(by), fault }) }
    }

    /// A failure at the end of the work: a deferred constraint, or the database itself. If the database cannot end such a
    /// transaction ([`Fault::Cut`]), that counts as a refusal of the work in it.
    pub fn of_commit(by: &Arc<Resource>, error: String, fault: Fault) -> BranchFailure {
        if fault == Fault::World {
            return BranchFailure::blameless(RollbackCause::Database { resource: by.name.clone(), error });
        }
        let blame = fault.blame(|| error.clone());
        BranchFailure::of_statement(by, error, fault, blame)
    }

    /// For a statement that nobody waits for any more: [`Fault::Cut`], or [`Fault::World`] if it waited for a lock.
    pub fn cancelled(by: &Arc<Resource>, fault: Fault) -> BranchFailure {
        let refused = Some(DatabaseRefusal { by: Arc::clone(by), fault });
        BranchFailure { refused, ..BranchFailure::blameless(RollbackCause::Cancelled { call: "a statement" }) }
    }

    /// A failure that says nothing about the messages.
    pub fn blameless(cause: RollbackCause) -> BranchFailure {
        BranchFailure { cause, blame: Blame::None, refused: None }
    }

    /// Whether a call was cancelled. It may still be under way on its connection.
    pub fn is_cancelled(&self) -> bool {
        matches!(self.cause, RollbackCause::Cancelled { .. })
    }

    /// Whether a cancelled call waited for a lock. Then no message is to blame, whatever its consumer says.
    pub fn has_waited(&self) -> bool {
        self.is_cancelled() && self.refused.as_ref().is_some_and(|refused| refused.fault == Fault::World)
    }

    /// The refusal, if it is still open whether the messages are to blame. That depends on whether the database works otherwise
    /// (P22).
    pub fn doubt(&self) -> Option<&DatabaseRefusal> {
        self.refused.as_ref().filter(|refused| matches!(refused.fault, Fault::Cut | Fault::Unlisted))
    }

    /// The same failure after the doubt was resolved.
    pub fn judged(self, is_to_blame: bool) -> BranchFailure {
        let RollbackCause::Statement { resource, error, .. } = self.cause else { return self };
        let blame = match self.blame {
            _ if !is_to_blame => Blame::None,
            Blame::None => Blame::Message { error: error.clone() },
            blame => blame,
        };
        BranchFailure {
            cause: RollbackCause::Statement { resource, error, blame: blame.clone() },
            blame,
            refused: None,
        }
    }
}
