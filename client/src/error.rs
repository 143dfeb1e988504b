//! Errors of requests, and whether a retry may help. Errors of a single operation stand beside that operation.

use std::error::Error;
use std::fmt;
use std::sync::Arc;

use handfast_wire::{Malformed, VERSION, v1};

pub use handfast_wire::v1::refusal::Code as RefusalCode;

/// The reason why a request got no usable answer.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The request was not sent.
    #[error("{server} cannot be reached: {cause}{}", advice(cause))]
    Unreachable { server: Arc<str>, cause: Cause },
    /// The request was sent, and the connection was lost before the answer came. The request may or may not have taken effect.
    #[error("the connection to {server} was lost before the answer came: {cause}")]
    Lost { server: Arc<str>, cause: Cause },
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The other side is no Handfast server, or one of another version.
    #[error("{server} answered what this client cannot read: {what}")]
    Unreadable { server: Arc<str>, what: Unreadable },
}

/// A refusal by the server. Its text names the thing, the reason and the remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Refused {
    pub code: RefusalCode,
    pub text: String,
    /// With [`RefusalCode::ProducerGap`]: the sequence number that the server expects next.
    pub expected: u64,
}

/// The way in which an answer does not fit its request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unreadable {
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error("{asked} was answered with something else")]
    OtherAnswer { asked: &'static str },
    #[error("{field} {value} is unknown to this version")]
    UnknownValue { field: &'static str, value: i32 },
    #[error("a body of {announced} bytes came as {found}")]
    BodyLength { announced: u64, found: u64 },
    #[error("it speaks version {0} of the protocol; this client speaks versions 1 to {VERSION}")]
    Version(u32),
}

/// The reason why there is no connection. Clones are cheap, since many requests fail for one reason.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Cause {
    Transport(Arc<tonic::transport::Error>),
    Status(Arc<tonic::Status>),
    Refused(Refused),
    TimedOut,
    /// The server ended the session without a reason.
    Ended,
    /// The transaction or reader belongs to an earlier connection.
    Replaced,
    /// The tokio runtime in which the client connected has shut down.
    RuntimeEnded,
    /// The connection was lost, for this cause, during a send outside a transaction and without an id. To repeat that send may
    /// duplicate it.
    Unconfirmed(Arc<Cause>),
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // The text of such an error says little. The texts of its sources say more.
            Cause::Transport(error) => write_chain(f, error.as_ref()),
            Cause::Status(status) if status.message().is_empty() => write!(f, "{}", status.code()),
            Cause::Status(status) => f.write_str(status.message()),
            Cause::Refused(refused) => refused.fmt(f),
            Cause::TimedOut => f.write_str("no answer in time"),
            Cause::Ended => f.write_str("the server ended it"),
            Cause::Replaced => f.write_str("it belonged to an earlier connection"),
            Cause::RuntimeEnded => {
                f.write_str("the tokio runtime in which this client connected has shut down; connect again")
            }
            Cause::Unconfirmed(cause) => write!(f, "{cause}; the messages may have been sent"),
        }
    }
}

fn advice(cause: &Cause) -> &'static str {
    if matches!(cause, Cause::RuntimeEnded) { "" } else { "; is it running? start it with: handfast serve --data DIR" }
}

fn write_chain(f: &mut fmt::Formatter<'_>, error: &dyn Error) -> fmt::Result {
    write!(f, "{error}")?;
    let mut source = error.source();
    while let Some(error) = source {
        write!(f, ": {error}")?;
        source = error.source();
    }
    Ok(())
}

impl RequestError {
    /// Whether the same work may succeed if you repeat it later, from its beginning. That is so if the server is away, restarts,
    /// or lacks room for now. It is not so if the repetition could send a message twice.
    pub fn is_retryable(&self) -> bool {
        match self {
            RequestError::Unreachable { cause: Cause::RuntimeEnded, .. }
            | RequestError::Lost { cause: Cause::RuntimeEnded | Cause::Unconfirmed(_), .. } => false,
            RequestError::Unreachable { .. } | RequestError::Lost { .. } => true,
            RequestError::Refused(refused) => refused.is_retryable(),
            RequestError::Unreadable { .. } => false,
        }
    }

    /// The server did not say what became of the request, or could not be asked.
    pub(crate) fn is_indefinite(&self) -> bool {
        match self {
            RequestError::Unreachable { cause: Cause::RuntimeEnded, .. }
            | RequestError::Lost { cause: Cause::RuntimeEnded, .. } => false,
            RequestError::Unreachable { .. } | RequestError::Lost { .. } => true,
            RequestError::Refused(refused) => {
                matches!(refused.code, RefusalCode::Unknown | RefusalCode::NotLeader | RefusalCode::Stopping)
            }
            RequestError::Unreadable { .. } => false,
        }
    }

    /// Whether the request may have taken effect.
    pub fn may_have_happened(&self) -> bool {
        match self {
            RequestError::Lost { .. } | RequestError::Unreadable { .. } => true,
            RequestError::Refused(refused) => refused.code == RefusalCode::Unknown,
            RequestError::Unreachable { .. } => false,
        }
    }

    /// The server's code, if it refused the request.
    pub fn code(&self) -> Option<RefusalCode> {
        match self {
            RequestError::Refused(refused) => Some(refused.code),
            RequestError::Unreachable { .. } | RequestError::Lost { .. } | RequestError::Unreadable { .. } => None,
        }
    }
}

impl Refused {
    pub fn is_retryable(&self) -> bool {
        match self.code {
            RefusalCode::SharingViolation
            | RefusalCode::TransactionNotActive
            | RefusalCode::RolledBack
            | RefusalCode::TooMuch
            | RefusalCode::NoSpace
            | RefusalCode::QueueFull
            | RefusalCode::Closed
            | RefusalCode::InDoubt
            | RefusalCode::Resource
            | RefusalCode::Unknown
            | RefusalCode::NotLeader
            | RefusalCode::Stopping => true,
            RefusalCode::Unspecified
            | RefusalCode::Invalid
            | RefusalCode::QueueNotFound
            | RefusalCode::QueueExists
            | RefusalCode::DuplicateXid
            | RefusalCode::ProducerFenced
            | RefusalCode::ProducerGap
            | RefusalCode::ProducerUnknown
            | RefusalCode::ProducerDiverged
            | RefusalCode::NotFound
            | RefusalCode::CommitUnderWay
            | RefusalCode::DatabaseDisagrees
            | RefusalCode::NotHere
            | RefusalCode::IdUsed
            | RefusalCode::TooLarge
            | RefusalCode::AccessDenied => false,
        }
    }
}

impl From<v1::Refusal> for Refused {
    fn from(refusal: v1::Refusal) -> Refused {
        // A code of a later version is read as "may have happened", to be on the safe side.
        let code = RefusalCode::try_from(refusal.code).unwrap_or(RefusalCode::Unknown);
        Refused { code, text: refusal.text, expected: refusal.expected }
    }
}

/// The reason why a first connection could not be made.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    #[error("{url} is not the URL of a server; it looks like http://127.0.0.1:1801")]
    Url { url: String, cause: tonic::transport::Error },
    /// No longer returned: servers speak TLS.
    #[error("{url} asks for TLS")]
    Tls { url: String },
    /// The server could not be checked, or its fingerprint is none.
    #[error("{url} cannot be used with TLS: {reason}")]
    Protection { url: String, reason: String },
    #[error(
        "HANDFAST_KEY holds no key of a server; a key is hfk_ and 64 hexadecimal digits, and is made with: handfast user add NAME"
    )]
    Key,
    #[error(transparent)]
    Request(#[from] RequestError),
}
