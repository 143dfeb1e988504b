//! Acknowledgments: the events that a sender can ask to be told of, and their classes. Names and numbers follow MSMQ.

use std::fmt;
use std::ops::BitOr;
use std::str::FromStr;

/// The set of events for which a sender wants acknowledgments. Combine the constants with `|`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Acknowledge(u8);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an event to acknowledge; use all, or any of reach, receive and failures with commas between")]
pub struct UnknownEvent(pub String);

impl Acknowledge {
    pub const NONE: Acknowledge = Acknowledge(0);
    /// The message is in its queue.
    pub const REACH: Acknowledge = Acknowledge(1);
    /// The receive of the message has committed.
    pub const RECEIVE: Acknowledge = Acknowledge(2);
    /// The message was refused, expired, purged or dead-lettered.
    pub const FAILURES: Acknowledge = Acknowledge(4);
    pub const ALL: Acknowledge = Acknowledge(7);

    const NAMED: [(&'static str, Acknowledge); 3] =
        [("reach", Acknowledge::REACH), ("receive", Acknowledge::RECEIVE), ("failures", Acknowledge::FAILURES)];

    /// Returns `None` if an unknown bit is set.
    pub fn from_bits(bits: u32) -> Option<Acknowledge> {
        u8::try_from(bits).ok().filter(|bits| *bits <= Acknowledge::ALL.0).map(Acknowledge)
    }

    /// The form on the wire and in the store.
    pub fn bits(self) -> u32 {
        u32::from(self.0)
    }

    pub fn includes(self, events: Acknowledge) -> bool {
        self.0 & events.0 == events.0
    }

    pub fn names(self) -> impl Iterator<Item = &'static str> {
        Acknowledge::NAMED.into_iter().filter(move |(_, event)| self.includes(*event)).map(|(name, _)| name)
    }
}

impl BitOr for Acknowledge {
    type Output = Acknowledge;

    fn bitor(self, other: Acknowledge) -> Acknowledge {
        Acknowledge(self.0 | other.0)
    }
}

impl fmt::Display for Acknowledge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names().collect::<Vec<_>>().join(","))
    }
}

/// Parses a list such as `reach,failures`, or `all`.
impl FromStr for Acknowledge {
    type Err = UnknownEvent;

    fn from_str(text: &str) -> Result<Acknowledge, UnknownEvent> {
        text.split(',').map(str::trim).try_fold(Acknowledge::NONE, |events, word| {
            let mut known = Acknowledge::NAMED.into_iter().chain([("all", Acknowledge::ALL)]);
            let (_, event) = known.find(|(name, _)| *name == word).ok_or_else(|| UnknownEvent(word.to_owned()))?;
            Ok(events | event)
        })
    }
}

macro_rules! classes {
    ($($(#[doc = $doc:literal])+ $name:ident = $number:literal,)+) => {
        /// The event that an acknowledgment reports.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum AcknowledgmentClass {
            $($(#[doc = $doc])+ $name,)+
        }

        impl AcknowledgmentClass {
            pub const ALL: &[AcknowledgmentClass] = &[$(AcknowledgmentClass::$name,)+];

            pub fn as_str(self) -> &'static str {
                match self {
                    $(AcknowledgmentClass::$name => stringify!($name),)+
                }
            }

            /// MSMQ's `MQMSG_CLASS` value. Some classes share a number.
            pub fn number(self) -> u16 {
                match self {
                    $(AcknowledgmentClass::$name => $number,)+
                }
            }
        }
    };
}

classes! {
    /// The message is in its queue.
    ReachQueue = 0x0002,
    /// The receive of the message has committed.
    Receive = 0x4000,
    /// The queue does not exist on the remote.
    BadDestinationQueue = 0x8000,
    /// The message was purged from its outgoing queue.
    Purged = 0x8001,
    /// A time limit ended before the message reached the remote.
    ReachQueueTimeout = 0x8002,
    /// The queue on the remote is full and refuses messages.
    QueueExceedMaximumSize = 0x8003,
    /// The message exceeds the remote's size limit.
    BodyTooLarge = 0x8003,
    /// This server has no permission to send to the queue on the remote.
    AccessDenied = 0x8004,
    /// The queue takes only signed messages, and this one had no valid signature of its sender.
    BadSignature = 0x8006,
    /// The queue takes only encrypted messages, and this one was not encrypted.
    BadEncryption = 0x8007,
    /// The message's queue was deleted.
    QueueDeleted = 0xC000,
    /// The message was purged from its queue, or cancelled.
    QueuePurged = 0xC001,
    /// The message's time to be received expired in its queue.
    ReceiveTimeout = 0xC002,
    /// A consumer rejected the message.
    Rejected = 0xC004,
    /// The message reached its queue's limit of failed attempts.
    MaxAttempts = 0xC004,
    /// The message reached its queue's limit of abandoned deliveries.
    MaxAbandoned = 0xC004,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a class of acknowledgments")]
pub struct UnknownClass(pub String);

impl AcknowledgmentClass {
    /// The event that a sender asks for to get this class.
    pub fn event(self) -> Acknowledge {
        match self {
            AcknowledgmentClass::ReachQueue => Acknowledge::REACH,
            AcknowledgmentClass::Receive => Acknowledge::RECEIVE,
            _ => Acknowledge::FAILURES,
        }
    }
}

impl fmt::Display for AcknowledgmentClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for AcknowledgmentClass {
    type Err = UnknownClass;

    fn from_str(text: &str) -> Result<AcknowledgmentClass, UnknownClass> {
        let found = AcknowledgmentClass::ALL.iter().find(|class| class.as_str() == text);
        found.copied().ok_or_else(|| UnknownClass(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_read_from_a_list() {
        assert_eq!("reach, failures".parse(), Ok(Acknowledge::REACH | Acknowledge::FAILURES));
        assert_eq!("all".parse::<Acknowledge>().unwrap().to_string(), "reach,receive,failures");
        for (text, word) in [("", ""), ("reach,", ""), ("reach,failure", "failure")] {
            assert_eq!(text.parse::<Acknowledge>(), Err(UnknownEvent(word.to_owned())));
        }
        assert_eq!([7, 8, 257].map(Acknowledge::from_bits), [Some(Acknowledge::ALL), None, None]);
    }
}
