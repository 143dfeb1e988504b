//! Dead-letter reasons and metadata. The names follow MSMQ.

use std::fmt;
use std::str::FromStr;

use crate::{QueueName, Timestamp};

/// The reason why a message was dead-lettered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DeadLetterReason {
    /// The message's time to be received expired while it was in the queue.
    ReceiveTimeout,
    /// The message reached its queue's limit of failed attempts.
    MaxAttempts,
    /// The message reached its queue's limit of abandoned deliveries, in which the consumer disconnected, timed out or
    /// failed for an unknown reason.
    MaxAbandoned,
    /// The message's queue was deleted.
    QueueDeleted,
    /// The message's queue was purged into the dead-letter queue.
    Purged,
    /// A consumer permanently rejected the message.
    Rejected,
    /// The destination queue does not exist on the remote.
    BadDestinationQueue,
    /// This server has no permission to send to the queue on the remote.
    AccessDenied,
    /// The message exceeds the remote's size limit.
    BodyTooLarge,
    /// The message's time to reach the queue expired before it reached the remote.
    ReachQueueTimeout,
    /// The message's queue was full and refused it.
    QueueExceedMaximumSize,
    /// The message has passed too many topics, whose subscriptions may form a cycle over several servers.
    TooManyTopics,
    /// The queue takes only signed messages, and this one had no valid signature of its sender.
    BadSignature,
    /// The queue takes only encrypted messages, and this one was not encrypted.
    BadEncryption,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a dead-letter reason")]
pub struct UnknownReason(pub String);

impl DeadLetterReason {
    pub const ALL: [DeadLetterReason; 14] = [
        DeadLetterReason::ReceiveTimeout,
        DeadLetterReason::MaxAttempts,
        DeadLetterReason::MaxAbandoned,
        DeadLetterReason::QueueDeleted,
        DeadLetterReason::Purged,
        DeadLetterReason::Rejected,
        DeadLetterReason::BadDestinationQueue,
        DeadLetterReason::AccessDenied,
        DeadLetterReason::BodyTooLarge,
        DeadLetterReason::ReachQueueTimeout,
        DeadLetterReason::QueueExceedMaximumSize,
        DeadLetterReason::TooManyTopics,
        DeadLetterReason::BadSignature,
        DeadLetterReason::BadEncryption,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            DeadLetterReason::ReceiveTimeout => "ReceiveTimeout",
            DeadLetterReason::MaxAttempts => "MaxAttempts",
            DeadLetterReason::MaxAbandoned => "MaxAbandoned",
            DeadLetterReason::QueueDeleted => "QueueDeleted",
            DeadLetterReason::Purged => "Purged",
            DeadLetterReason::Rejected => "Rejected",
            DeadLetterReason::BadDestinationQueue => "BadDestinationQueue",
            DeadLetterReason::AccessDenied => "AccessDenied",
            DeadLetterReason::BodyTooLarge => "BodyTooLarge",
            DeadLetterReason::ReachQueueTimeout => "ReachQueueTimeout",
            DeadLetterReason::QueueExceedMaximumSize => "QueueExceedMaximumSize",
            DeadLetterReason::TooManyTopics => "TooManyTopics",
            DeadLetterReason::BadSignature => "BadSignature",
            DeadLetterReason::BadEncryption => "BadEncryption",
        }
    }
}

impl fmt::Display for DeadLetterReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for DeadLetterReason {
    type Err = UnknownReason;

    fn from_str(text: &str) -> Result<DeadLetterReason, UnknownReason> {
        let found = DeadLetterReason::ALL.into_iter().find(|reason| reason.as_str() == text);
        found.ok_or_else(|| UnknownReason(text.to_owned()))
    }
}

/// The metadata attached to a message when it is dead-lettered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetter {
    /// The original queue, which is the default destination when the message is returned.
    pub queue: QueueName,
    pub reason: DeadLetterReason,
    /// The last error reported by a consumer, or an empty string if there was none.
    pub error: String,
    pub dead_at: Timestamp,
}
