//! Attribution of a rollback to the messages that the transaction received.

/// The cause of a rollback, which determines what happens to the messages that the transaction received.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Blame {
    /// The messages did not cause the failure. They return to their original positions, and no attempt is counted.
    #[default]
    None,
    /// The messages caused the failure. An attempt is counted, and a message that reaches its queue's attempt limit is
    /// dead-lettered.
    Message { error: String },
    /// The messages can never be processed and are dead-lettered immediately.
    Reject { error: String },
}
