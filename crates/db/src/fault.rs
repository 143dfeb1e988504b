//! The party at fault when a database refuses work (P22). Each database has its own list of refusals, and maps them to these
//! faults.

use handfast_protocol::Blame;

/// The fault behind a database's refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// A connection, a lock, a full disk: the same work may succeed later.
    World,
    /// The statement fails for every message: a table, a column or a right is missing, or its SQL is wrong.
    Statement,
    /// The database cut the work off, or cannot end such a transaction. Once may be chance; twice in a row is not.
    Cut,
    /// The values of the message caused the refusal.
    Message,
    /// The refusal is on no list. It is the message's fault if the database works otherwise.
    Unlisted,
}

impl Fault {
    /// The blame that follows from it. `error`: the database's words.
    pub fn blame(self, error: impl FnOnce() -> String) -> Blame {
        match self {
            Fault::World | Fault::Cut => Blame::None,
            Fault::Statement | Fault::Message | Fault::Unlisted => Blame::Message { error: error() },
        }
    }
}
