//! What a connector promises about each message. The trigger prints it when it starts.

#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum Guarantee {
    /// One transaction covers both systems.
    #[display("exactly once")]
    ExactlyOnce,
    /// Every message is sent with an idempotency key.
    #[display("exactly once, {WINDOW}")]
    Deduplicated,
    /// Only a message with a `message-id` is sent with an idempotency key.
    #[display("exactly once for messages with a message-id, {WINDOW}; at least once for the others")]
    DeduplicatedWithId,
    /// The transactional messages of MSMQ are numbered, and its others are sent with an idempotency key.
    #[display("exactly once and in order for transactional messages; the others are deduplicated by their id")]
    ExactlyOnceInStreams,
    /// The guarantee of every outside action.
    #[display("at least once; every try carries the same message id")]
    AtLeastOnce,
}

const WINDOW: &str = "if a trigger that crashed returns within 24 hours and 1,000,000 messages";
