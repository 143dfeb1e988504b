//! The reasons why a transaction was rolled back or can no longer commit, as known to the client.

use std::sync::Arc;

use handfast_protocol::{Blame, Resource, ResourceName};

use crate::error_code::code_only;
use crate::fault::Fault;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RollbackCause {
    /// The server rolled back the transaction for the given reason.
    #[error("{reason}")]
    Server { reason: String },
    /// A statement failed, which aborts the transaction. `blame` says whether the failure counts against the received
    /// messages.
    #[error("a statement failed at {resource}: {error}")]
    Statement { resource: ResourceName, error: String, blame: Blame },
    /// A message that was to be sent with the commit could not be sent.
    #[error("{error}")]
    Send { error: String },
    /// The database could not prepare or commit.
    #[error("{resource} could not commit: {error}")]
    Database { resource: ResourceName, error: String },
    /// Recovery marked the transaction as rolled back before this commit reached the database.
    #[error("recovery rolled back the transaction before {resource} committed")]
    Fenced { resource: ResourceName },
    /// A call was dropped before it completed. Its effect is unknown, so the transaction cannot commit.
    #[error("{call} was cancelled before it completed")]
    Cancelled { call: &'static str },
    /// The client could not start its branch in the database.
    #[error("{resource} could not be used: {error}")]
    Enlist { resource: ResourceName, error: String },
    /// A call does not fit the transaction: a dependent asked to commit, for example.
    #[error("{text}")]
    OtherRole { text: &'static str },
    /// The application has committed at its database without a prepare, or still can. A retry would repeat its writes.
    #[error("{reason}")]
    RowsMayBeStored { reason: String },
}

impl RollbackCause {
    /// Whether retrying the same work may succeed. A failed statement is retryable if the cause was an unavailable
    /// database or a conflict with other transactions, and not the message.
    pub fn is_retryable(&self) -> bool {
        match self {
            RollbackCause::Statement { blame, .. } => *blame == Blame::None,
            RollbackCause::Send { .. } | RollbackCause::OtherRole { .. } | RollbackCause::RowsMayBeStored { .. } => {
                false
            }
            RollbackCause::Server { .. }
            | RollbackCause::Database { .. }
            | RollbackCause::Fenced { .. }
            | RollbackCause::Cancelled { .. }
            | RollbackCause::Enlist { .. } => true,
        }
    }
}

/// The first failure in a transaction, after which it cannot commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BranchFailure {
    pub cause: RollbackCause,
    /// Provisional while [`Self::pending_refusal`] returns a value.
    pub blame: Blame,
    pub refused: Option<DatabaseRefusal>,
}

/// A database error or cancellation, with its classification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseRefusal {
    pub by: Arc<Resource>,
    pub fault: Fault,
}

impl BranchFailure {
    /// `blame` is derived from the error alone, and is cleared if `fault` is [`Fault::World`].
    pub fn of_statement(by: &Arc<Resource>, error: String, fault: Fault, blame: Blame) -> BranchFailure {
        let blame = if fault == Fault::World { Blame::None } else { blame };
        let cause = RollbackCause::Statement { resource: by.name.clone(), error, blame: blame.clone() };
        BranchFailure { cause, blame, refused: Some(DatabaseRefusal { by: Arc::clone(by), fault }) }
    }

    /// A failure at commit or prepare, caused by a deferred constraint or by the database itself. If the database
    /// cannot commit such a transaction ([`Fault::Cut`]), the failure is attributed to the transaction's work.
    pub fn of_commit(by: &Arc<Resource>, error: String, fault: Fault) -> BranchFailure {
        if fault == Fault::World {
            return BranchFailure::blameless(RollbackCause::Database { resource: by.name.clone(), error });
        }
        let blame = fault.blame(|| error.clone());
        BranchFailure::of_statement(by, error, fault, blame)
    }

    /// The failure of a statement that the caller abandoned. `fault` is [`Fault::Cut`], or [`Fault::World`] if the
    /// statement was waiting for a lock.
    pub fn cancelled(by: &Arc<Resource>, fault: Fault) -> BranchFailure {
        let refused = Some(DatabaseRefusal { by: Arc::clone(by), fault });
        BranchFailure { refused, ..BranchFailure::blameless(RollbackCause::Cancelled { call: "a statement" }) }
    }

    /// A failure that does not count against any message.
    pub fn blameless(cause: RollbackCause) -> BranchFailure {
        BranchFailure { cause, blame: Blame::None, refused: None }
    }

    /// Whether a call was cancelled. The call may still be running on its connection.
    pub fn is_cancelled(&self) -> bool {
        matches!(self.cause, RollbackCause::Cancelled { .. })
    }

    /// Whether a cancelled call was waiting for a lock. If so, no message is to blame, whatever the consumer reports.
    pub fn has_waited(&self) -> bool {
        self.is_cancelled() && self.refused.as_ref().is_some_and(|refused| refused.fault == Fault::World)
    }

    /// Returns the refusal if its blame is still undecided and depends on whether the database is otherwise healthy
    /// (P22).
    pub fn pending_refusal(&self) -> Option<&DatabaseRefusal> {
        let is_pending = |fault| fault == Fault::Cut || fault == Fault::Unlisted && self.blame != Blame::None;
        self.refused.as_ref().filter(|refused| is_pending(refused.fault))
    }

    /// Reduces the database's error to its code; see [`code_only`].
    #[must_use]
    pub fn without_text(mut self) -> BranchFailure {
        let hide = |blame: &mut Blame| match blame {
            Blame::Message { error } | Blame::Reject { error } => *error = code_only(error),
            Blame::None => {}
        };
        hide(&mut self.blame);
        if let RollbackCause::Statement { blame, .. } = &mut self.cause {
            hide(blame);
        }
        if let RollbackCause::Statement { error, .. } | RollbackCause::Database { error, .. } = &mut self.cause {
            *error = code_only(error);
        }
        self
    }

    /// Returns the failure with its blame decided.
    pub fn with_blame(self, is_to_blame: bool) -> BranchFailure {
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
