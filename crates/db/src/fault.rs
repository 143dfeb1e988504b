//! Classifies database errors by their cause, which decides whether a failure counts against the message (P22). Each
//! database maps its own error codes to [`Fault`].

use handfast_protocol::Blame;

/// The cause of a database error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// A problem in the environment, such as a lost connection, a lock conflict or a full disk. A retry may succeed.
    World,
    /// The statement fails for every message: its SQL is invalid, or a table, column or permission is missing.
    Statement,
    /// The database cancelled the work, or cannot commit such a transaction. This counts against the message only from
    /// the second consecutive time on.
    Cut,
    /// The message's values caused the error.
    Message,
    /// The error code is not classified. It counts against the message if the database is otherwise healthy.
    Unlisted,
    /// Something is missing that the message's values select, such as a partition. Only later messages can show whose
    /// fault that is (P122). It occurs only in [`crate::Stopped`].
    Ambiguous,
}

impl Fault {
    /// Returns whether this fault counts against the message. `error` supplies the database's error message.
    pub fn blame(self, error: impl FnOnce() -> String) -> Blame {
        match self {
            Fault::World | Fault::Cut | Fault::Ambiguous => Blame::None,
            Fault::Statement | Fault::Message | Fault::Unlisted => Blame::Message { error: error() },
        }
    }
}

/// The errors of a database that a program reports as an outage, and as its message's fault. See [`is_listed`].
#[derive(Debug, Clone, Default)]
pub struct ErrorCodes {
    pub outage: Vec<String>,
    pub message: Vec<String>,
}

/// Whether an entry matches an error. An entry is a code, optionally followed by a space and a part of the error's text.
pub fn is_listed(entries: &[impl AsRef<str>], code: &str, text: &str) -> bool {
    entries.iter().any(|entry| {
        let (listed, part) = entry.as_ref().split_once(' ').unwrap_or((entry.as_ref(), ""));
        listed == code && text.contains(part)
    })
}
