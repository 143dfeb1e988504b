//! Maps the client's errors to the error kinds of the driver protocol.

use std::error::Error;
use std::fmt::Display;
use std::sync::Arc;

use handfast_client::{
    AcknowledgmentClass, ConnectError, EnlistError, FinishError, MessageId, NotCommitted, ProducerError, ReceiveError,
    ReplyError, RequestError, RollbackCause, SendError, WithinError,
};
use serde::Serialize;
use serde_json::Value;

pub type Answer = Result<Value, Failure>;

#[derive(Clone, Serialize)]
pub struct Failure {
    /// The error of a database's driver, which a later command may throw again.
    #[serde(skip)]
    pub thrown: Option<Arc<dyn Error + Send + Sync>>,
    error: &'static str,
    pub text: String,
    retryable: bool,
    code: Option<i32>,
    transaction: Option<String>,
    message: Option<String>,
    class: Option<String>,
}

impl Failure {
    pub fn new(error: &'static str, text: impl Display, retryable: bool) -> Failure {
        Failure {
            thrown: None,
            error,
            text: text.to_string(),
            retryable,
            code: None,
            transaction: None,
            message: None,
            class: None,
        }
    }

    pub fn driver(text: impl Display) -> Failure {
        Failure::new("driver", text, false)
    }

    pub fn invalid(text: impl Display) -> Failure {
        Failure::new("invalid", text, false)
    }

    pub fn database(text: impl Display) -> Failure {
        Failure::new("database", text, false)
    }

    pub fn of_driver(error: impl Error + Send + Sync + 'static) -> Failure {
        let failure = Failure::database(format!("{error}: {error:?}"));
        Failure { thrown: Some(Arc::new(error)), ..failure }
    }

    pub fn undelivered(text: impl Display, id: MessageId, class: Option<AcknowledgmentClass>) -> Failure {
        let class = class.map(|class| class.to_string());
        Failure { message: Some(id.to_string()), class, ..Failure::new("undelivered", text, false) }
    }

    /// Keeps the text and the retry advice of the error that wraps `request`.
    fn of_request(request: &RequestError, text: impl Display, retryable: bool) -> Failure {
        let error = match request {
            RequestError::Unreachable { .. } => "unreachable",
            RequestError::Refused(_) => "refused",
            RequestError::Name(_) => "invalid",
            _ => "lost",
        };
        Failure { code: request.code().map(i32::from), ..Failure::new(error, text, retryable) }
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Failure {
        Failure::of_request(&error, &error, error.is_retryable())
    }
}

impl From<RollbackCause> for Failure {
    fn from(cause: RollbackCause) -> Failure {
        Failure::new("rolled-back", &cause, cause.is_retryable())
    }
}

impl From<WithinError> for Failure {
    fn from(error: WithinError) -> Failure {
        match error {
            WithinError::Request(request) => request.into(),
            WithinError::RollbackOnly(cause) => cause.into(),
            error => Failure::database(error),
        }
    }
}

impl From<ConnectError> for Failure {
    fn from(error: ConnectError) -> Failure {
        match error {
            ConnectError::Request(request) => request.into(),
            error => Failure::invalid(error),
        }
    }
}

impl From<ProducerError> for Failure {
    fn from(error: ProducerError) -> Failure {
        match error {
            ProducerError::Request(request) => request.into(),
            error => Failure::invalid(error),
        }
    }
}

impl From<SendError> for Failure {
    fn from(error: SendError) -> Failure {
        match &error {
            SendError::Request(request) => Failure::of_request(request, &error, error.is_retryable()),
            SendError::RollbackOnly(_) => Failure::new("rolled-back", &error, error.is_retryable()),
            _ => Failure::new("invalid", &error, error.is_retryable()),
        }
    }
}

impl From<ReplyError> for Failure {
    fn from(error: ReplyError) -> Failure {
        match &error {
            ReplyError::Send(send) => send.clone().into(),
            ReplyError::Failed { id, class } => Failure::undelivered(&error, *id, Some(*class)),
            ReplyError::Receive { cause, .. } => Failure::of_request(cause, &error, error.is_retryable()),
            _ => Failure::driver(error),
        }
    }
}

impl From<ReceiveError> for Failure {
    fn from(error: ReceiveError) -> Failure {
        match &error {
            ReceiveError::Request(request) => Failure::of_request(request, &error, error.is_retryable()),
            _ => Failure::new("rolled-back", &error, error.is_retryable()),
        }
    }
}

impl From<EnlistError> for Failure {
    fn from(error: EnlistError) -> Failure {
        match &error {
            EnlistError::Request(request) => Failure::of_request(request, &error, error.is_retryable()),
            EnlistError::RollbackOnly(_) => Failure::new("rolled-back", &error, error.is_retryable()),
            _ => Failure::new("join", &error, error.is_retryable()),
        }
    }
}

impl From<FinishError> for Failure {
    fn from(error: FinishError) -> Failure {
        match error {
            FinishError::RolledBack { why } => why.into(),
            error => Failure::new("lost", error, false),
        }
    }
}

impl From<&NotCommitted> for Failure {
    fn from(error: &NotCommitted) -> Failure {
        let (kind, id) = match error {
            NotCommitted::RolledBack { why } => return why.clone().into(),
            NotCommitted::Heuristic { id, .. } => ("heuristic", *id),
            NotCommitted::Unknown { transaction } => ("unknown", transaction.id()),
        };
        Failure { transaction: Some(id.to_string()), ..Failure::new(kind, error, false) }
    }
}
