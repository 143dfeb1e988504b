//! The errors that stop a trigger.

use std::io;

use crate::TriggerFileError;
use handfast_client::{EnlistError, KeyFileError, KeyId, RequestError};
use handfast_protocol::{QueueName, ResourceName};

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TriggerError {
    #[error(transparent)]
    File(#[from] TriggerFileError),
    /// The database refuses a statement for every message, which a migration or a grant may repair.
    #[error(transparent)]
    Schema(TriggerFileError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Enlist(#[from] EnlistError),
    #[error("there is no resource {name}; add it with: handfast resource add {name} --sqlite FILE | --database URL")]
    NoResource { name: ResourceName },
    #[error("resource {name} is a service and cannot run SQL; use a database resource")]
    NotDatabase { name: ResourceName },
    #[error(transparent)]
    KeyFile(#[from] KeyFileError),
    #[error("the messages of {queue} are encrypted for key {recipient}; add its private key to the keys of [decrypt]")]
    OtherRecipient { queue: String, recipient: KeyId },
    #[error("{system}: {what}")]
    Stopped { system: String, what: String },
    #[error("two files read {queue}, but each message goes to only one of them; use one file with rules, or a topic")]
    SameQueue { queue: QueueName },
    #[error("two schedules have the name {name:?}, so they could skip each other's ticks; give each its own")]
    SameSchedule { name: String },
    #[error("--workers applies only to a trigger that reads a queue; remove it")]
    WorkersForSource,
    #[error("cannot install the signal handlers: {0}")]
    Signal(io::Error),
    #[error("a worker exited unexpectedly")]
    WorkerLost,
}
