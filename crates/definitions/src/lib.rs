//! A server's definitions as a TOML file: users, permissions, queues, subscriptions, remotes and resources, without
//! secrets.
//!
//! [`export`] writes the file. A [`Plan`] is the difference between a file and a server, and applies it. Both use the
//! requests of a client, so the server authorizes and audits each change.

mod dependencies;
mod difference;
mod issuers;
mod model;
mod order;
mod parse;
mod pieces;
mod plan;
mod render;
mod request;
mod server;
mod subscriptions;

use handfast_client::{Handfast, RequestError};
pub use handfast_json::ChangeRecord;

pub use model::Definitions;
pub use plan::Plan;

/// The size of a file. It holds 100,000 queues with a few settings and permissions each.
pub const FILE_BYTES_MAX: usize = 16 << 20;

/// A file that cannot be applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct Invalid {
    pub line: usize,
    pub reason: String,
}

#[derive(Debug, thiserror::Error)]
pub enum DefinitionsError {
    #[error("{0}; nothing was changed")]
    Invalid(#[from] Invalid),
    /// The server's definitions could not be read.
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("{change} is refused, and nothing was changed: {cause}")]
    Refused { change: String, cause: RequestError },
    /// The text says why the changes cannot be made in one step.
    #[error("{0}; nothing was changed")]
    Inseparable(String),
    #[error("other files are being applied at the same time; apply this one again")]
    Outdated,
    #[error("it is unknown whether the changes were made: {0}. Apply the file again")]
    Unknown(RequestError),
    #[error("{change} has failed after {done} of {all} changes: {cause}. Remove the cause, and apply the file again")]
    Stopped { change: String, done: usize, all: usize, cause: RequestError },
}

impl DefinitionsError {
    /// The failed request, unless the file is at fault.
    pub fn request(&self) -> Option<&RequestError> {
        match self {
            DefinitionsError::Invalid(_) | DefinitionsError::Inseparable(_) | DefinitionsError::Outdated => None,
            DefinitionsError::Request(cause)
            | DefinitionsError::Unknown(cause)
            | DefinitionsError::Refused { cause, .. }
            | DefinitionsError::Stopped { cause, .. } => Some(cause),
        }
    }
}

/// Returns the file of the server's definitions. The same definitions give the same text.
pub async fn export(client: &Handfast) -> Result<String, DefinitionsError> {
    let definitions = server::read_all(client).await?;
    let text = plan::off_thread(move || definitions.to_string()).await;
    Ok(if text.is_empty() { "# The server has no definitions.\n".to_owned() } else { text })
}
