//! Classifies the failures of a transaction.

use handfast_client::{EnlistError, RefusalCode, RequestError, SendError};

use crate::ParameterError;
use crate::runner::error::TriggerError;
use crate::runner::health::Dependency;

/// The failure of a batch of one or more messages.
#[derive(Debug)]
pub struct Failure {
    pub kind: FailureKind,
    /// The index of the message whose work failed, if that is known.
    pub message: Option<usize>,
}

/// Why processing a message failed.
#[derive(Debug)]
pub enum FailureKind {
    /// The message's own fault. It counts as an attempt (P22).
    Message { error: String },
    /// The fault of the message or of the schema, as with a missing partition. The circuit breaker decides (P122).
    Ambiguous { error: String },
    /// The message can never succeed, and is dead-lettered immediately.
    Unusable { error: String },
    /// The work was interrupted. The first interruption may be transient, and does not count as an attempt (P22).
    Cut { error: String },
    /// The work is repeated without a shortcut that has failed, or when the circuit breaker or the queue says so. This
    /// does not count as an attempt.
    Shortcut,
    /// The work has lost against concurrent work, and is repeated at once. This does not count as an attempt (P191).
    Conflict { error: String },
    /// The server or the database is temporarily unavailable. This does not count as an attempt.
    Unavailable { at: Dependency, what: String },
    /// The destination of an outside action is temporarily unavailable. This does not count as an attempt.
    Waiting { what: String },
    /// The trigger cannot continue without operator action.
    Fatal(TriggerError),
}

impl FailureKind {
    pub fn at(self, message: usize) -> Failure {
        Failure { kind: self, message: Some(message) }
    }

    /// The `error.type` of the transaction's span.
    pub fn error_type(&self) -> &'static str {
        match self {
            FailureKind::Message { .. } | FailureKind::Ambiguous { .. } => "failed",
            FailureKind::Unusable { .. } => "rejected",
            FailureKind::Cut { .. } | FailureKind::Conflict { .. } | FailureKind::Shortcut => "interrupted",
            FailureKind::Unavailable { .. } | FailureKind::Waiting { .. } => "unavailable",
            FailureKind::Fatal(_) => "stopped",
        }
    }
}

impl<E: Into<FailureKind>> From<E> for Failure {
    fn from(error: E) -> Failure {
        Failure { kind: error.into(), message: None }
    }
}

impl From<ParameterError> for FailureKind {
    fn from(error: ParameterError) -> FailureKind {
        let text = error.to_string();
        match error {
            ParameterError::NotJson(_)
            | ParameterError::Utf16
            | ParameterError::BinaryBody
            | ParameterError::BinaryHeader(_)
            | ParameterError::LooksLikeXml
            | ParameterError::NotXml(_) => FailureKind::Unusable { error: text },
            ParameterError::NotObject { .. }
            | ParameterError::Missing(_)
            | ParameterError::Inside { .. }
            | ParameterError::NotBase64(_)
            | ParameterError::Key { .. }
            | ParameterError::NoValue(_) => FailureKind::Message { error: text },
        }
    }
}

impl From<RequestError> for FailureKind {
    fn from(error: RequestError) -> FailureKind {
        if error.is_retryable() {
            FailureKind::Unavailable { at: Dependency::Server, what: error.to_string() }
        } else {
            FailureKind::Fatal(error.into())
        }
    }
}

impl From<SendError> for FailureKind {
    fn from(error: SendError) -> FailureKind {
        match error {
            // The message is larger than the server allows, or has a property that the server refuses.
            SendError::Request(RequestError::Refused(refused))
                if matches!(refused.code, RefusalCode::Invalid | RefusalCode::TooLarge) =>
            {
                FailureKind::Message { error: refused.text }
            }
            SendError::Request(error) => error.into(),
            SendError::RollbackOnly(cause) => {
                FailureKind::Unavailable { at: Dependency::Server, what: cause.to_string() }
            }
            error => FailureKind::Message { error: error.to_string() },
        }
    }
}

impl From<EnlistError> for FailureKind {
    fn from(error: EnlistError) -> FailureKind {
        match error {
            EnlistError::Request(error) if error.code() != Some(RefusalCode::Resource) => error.into(),
            error if error.lacks_permission() => FailureKind::Fatal(error.into()),
            error if error.is_retryable() => {
                FailureKind::Unavailable { at: Dependency::Database, what: error.to_string() }
            }
            error => FailureKind::Fatal(error.into()),
        }
    }
}
