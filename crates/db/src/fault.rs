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
}

impl Fault {
    /// Returns whether this fault counts against the message. `error` supplies the database's error message.
    pub fn blame(self, error: impl FnOnce() -> String) -> Blame {
        match self {
            Fault::World | Fault::Cut => Blame::None,
            Fault::Statement | Fault::Message | Fault::Unlisted => Blame::Message { error: error() },
        }
    }
}
