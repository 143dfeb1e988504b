//! Outside actions. The trigger acts and then commits, so a crash between the two repeats the action.

use std::fmt::Debug;
use std::time::Duration;

use async_trait::async_trait;
use handfast_client::Received;

use crate::limits::EXCERPT_BYTES_MAX;
use crate::setting::Field;

/// Hands messages to another system. All workers of a trigger share one action.
#[async_trait]
pub trait Action: Debug + Send + Sync {
    /// The other system, for the log. It holds no secret.
    fn destination(&self) -> String;

    /// The fields of the body that the action needs. The trigger fails a message that lacks one.
    fn fields(&self) -> &[Field] {
        &[]
    }

    /// Connects if necessary, and hands over one message. Every try must carry the message's id.
    async fn perform(&self, delivery: Delivery<'_>) -> Outcome;
}

#[derive(Debug, Clone, Copy)]
pub struct Delivery<'d> {
    /// With its plaintext, if the trigger decrypts.
    pub message: &'d Received,
    /// The text of each of [`Action::fields`], in that order.
    pub values: &'d [String],
    /// The `traceparent` and `tracestate` of this try, if tracing is on. They are printable ASCII, and the second may be
    /// empty. They differ between tries, so they must not enter anything by which the other system deduplicates.
    pub trace: Option<&'d [String; 2]>,
    /// The trigger's `timeout`. The action enforces it, because only it knows whether the message was on its way. The
    /// trigger drops a future that takes 40 seconds more, and counts no attempt.
    pub timeout: Duration,
    /// The other system may still be working on an earlier try.
    pub is_repeat: bool,
}

/// The result of an action. Each text is a reason for the log or the dead letter, and holds no secret.
///
/// Failures are alike if their texts agree up to the first colon. So the other system's own words come after it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The other system has the message, so the transaction commits.
    Done,
    /// The other system is unavailable. The trigger tries again later, and counts no attempt.
    Wait(String),
    /// Like `Wait`, but the cause may lie in this message. It counts only while other messages succeed.
    Deferred(String),
    /// This message has failed, which counts as an attempt unless all messages fail alike.
    Failed(String),
    /// The other system refuses this message. It is dead-lettered unless all messages are refused alike.
    Refused(String),
    /// This message can never succeed, and is dead-lettered at once.
    Rejected(String),
    /// The other system denies access or knows no such target. That is a `Deferred` if the trigger has been working,
    /// and otherwise a `Stop` that names the message.
    Denied(String),
    /// No message can succeed until an operator acts. The trigger stops, and the message stays in its queue.
    Stop(String),
    /// A failure after which the other system wants no message for this long.
    RetryAfter(Duration, Box<Outcome>),
}

/// The start of another system's answer as one line without control characters, which is safe in a log.
pub fn excerpt(answer: &[u8]) -> String {
    let text = String::from_utf8_lossy(&answer[..answer.len().min(EXCERPT_BYTES_MAX)]);
    let mut line = text.replace(char::is_control, " ");
    line.truncate(line.floor_char_boundary(EXCERPT_BYTES_MAX));
    line.trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excerpt_is_one_short_line() {
        assert_eq!(excerpt(b"no\r\nsuch\x1b[2J order\n"), "no  such [2J order");
        assert!(excerpt(&[0xff; 10_000]).len() <= EXCERPT_BYTES_MAX);
    }
}
