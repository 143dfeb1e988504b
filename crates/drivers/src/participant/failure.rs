//! The errors of the participant driver.

use std::io;

use handfast_db::{CallError, Class, PasswordWithheld, with_causes};
use handfast_protocol::Xid;
use uuid::Uuid;

use super::answers::Answer;
use crate::limits::ANSWER_BYTES_MAX;

/// The error of a call, a check or a setup. Its text never contains a secret.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error("the request timed out")]
    TimedOut,
    #[error("the address is not of the form http://HOST:PORT/PATH: {reason}")]
    Address { reason: &'static str },
    #[error(transparent)]
    Key(#[from] PasswordWithheld),
    #[error("its key has characters that an HTTP header cannot carry")]
    KeyInvalid,
    #[error("cannot connect over TLS: {0}")]
    Protection(String),
    #[error(transparent)]
    Network(#[from] io::Error),
    #[error("{}", with_causes(.0))]
    Http(#[from] hyper::Error),
    #[error("{request} was answered with more than {ANSWER_BYTES_MAX} bytes")]
    TooLarge { request: String },
    #[error("{request} was answered with {answer}; expected {expected}")]
    Unexpected { request: String, answer: Answer, expected: &'static str },
    /// `found` is `None` if the participant has no text for this coordinator.
    #[error("this is not the registered service, or it has lost its data")]
    WrongResource { found: Option<Uuid> },
    #[error("another incarnation or a later epoch of this server has attached to it")]
    Ahead,
    #[error("branch {xid} is not one of Handfast")]
    ForeignBranch { xid: Xid },
    #[error("a participant has no marker rows")]
    NoMarkers,
    #[error("a participant commits one branch at a time")]
    NoCommitMany,
}

impl CallError for Failure {
    fn class(&self) -> Class {
        match self {
            Failure::WrongResource { found } => Class::Other { found: *found },
            Failure::TimedOut => Class::TimedOut,
            Failure::Network(_) | Failure::Http(_) => Class::Unreachable,
            _ => Class::Refused,
        }
    }
}
