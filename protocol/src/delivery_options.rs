//! The options with which a sender follows a message on its way.

use std::time::Duration;

use crate::{Acknowledge, MessageInvalid, QueueName};

/// The most bytes that the stored tags of the options take, without the name of a queue.
const TAGS_BYTES: usize = 48;

/// The same for the tag of `trace_to` or `rejected`.
const TEXT_TAG_BYTES: usize = 16;

/// What a sender asks the queue managers to report and keep. The options stay with the message when it is moved.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct DeliveryOptions {
    pub acknowledge: Acknowledge,
    /// The queue that receives the acknowledgments. It is set exactly if `acknowledge` is not empty.
    pub acknowledge_to: Option<QueueName>,
    /// How long after its commit the message may take to reach a queue of a remote.
    pub time_to_reach_queue: Option<Duration>,
    /// Whether the outgoing queue's journal keeps the message once it has reached the remote.
    pub journal: bool,
    /// Whether the message returns to this server's dead letters if it is dead-lettered at the remote.
    pub dead_letter_at_source: bool,
    /// Whether the sender's session will ask if the message has reached its queue.
    pub await_reached: bool,
    /// The queue to which each machine on the way to another machine of the directory reports the message.
    pub trace_to: Option<QueueName>,
    /// The error with which the message becomes a dead letter instead of entering its queue. No stored message has it.
    pub rejected: Option<String>,
}

impl DeliveryOptions {
    pub fn is_empty(&self) -> bool {
        *self == DeliveryOptions::default()
    }

    /// Returns `None` if no option is set.
    pub fn boxed(self) -> Option<Box<DeliveryOptions>> {
        (!self.is_empty()).then(|| Box::new(self))
    }

    pub fn check(&self) -> Result<(), MessageInvalid> {
        let is_paired = (self.acknowledge == Acknowledge::NONE) == self.acknowledge_to.is_none();
        if is_paired { Ok(()) } else { Err(MessageInvalid::AcknowledgeUnpaired) }
    }

    /// An upper bound for the bytes that the options add to a message in a request or a log entry.
    pub fn size(&self) -> usize {
        let name = self.acknowledge_to.as_ref().map_or(0, |name| name.as_str().len());
        let trace = self.trace_to.as_ref().map_or(0, |name| TEXT_TAG_BYTES + name.as_str().len());
        let error = self.rejected.as_ref().map_or(0, |error| TEXT_TAG_BYTES + error.len());
        if self.is_empty() { 0 } else { TAGS_BYTES + name + trace + error }
    }
}
