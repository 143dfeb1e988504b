//! Delivery between queue managers: what the log and the state know of it.

use handfast_protocol::{DeadLetterReason, DeliveryPlace, QueueName, RemoteName};
use uuid::Uuid;

use crate::{MessageKey, OutgoingMessage, QueueId};

/// Another queue manager, as an operator has named it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Remote {
    pub address: String,
    /// The id that it had when it was met first. `None`: it was never met.
    pub manager: Option<Uuid>,
    /// The operator goes on after a copy of this server, or after a loss there (P41, P42).
    pub adopt: bool,
    pub paused: bool,
}

/// The delivery of an outgoing queue. Its numbers are those of its eight bands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutgoingQueue {
    pub remote: RemoteName,
    /// Its name there.
    pub name: QueueName,
    /// Messages may leave as soon as they are placed.
    pub open: bool,
    /// Messages below it may have left, whether the queue is open or not (P34).
    pub(crate) floor: [u64; 8],
    /// While it is open, messages below it may leave.
    pub(crate) limit: [u64; 8],
    /// The last places that the remote has confirmed (P42).
    pub reached: [Option<DeliveryPlace>; 8],
}

/// How a message leaves: the leadership that has placed it, and the sequence with which its bundle begins (P33, P39).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Departure {
    pub leadership: Uuid,
    pub bundle: u64,
}

/// A change of what this queue manager knows about remotes, or of messages on their way from and to them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RemoteCommand {
    /// Adds a remote, or changes its address.
    Add {
        name: RemoteName,
        address: String,
    },
    Change {
        name: RemoteName,
        change: RemoteChange,
    },
    /// Refused while messages wait for it.
    Remove {
        name: RemoteName,
    },
    /// Makes an outgoing queue. The leader has chosen its id, so that it can send there at once.
    Open {
        queue: QueueId,
        name: QueueName,
        principal: String,
    },
    /// Says which messages may leave (P34).
    Clear {
        queue: QueueId,
        clear: Clear,
    },
    /// The remote has answered for all messages of the band up to `through`. Taken ones leave, and refused ones become dead
    /// letters. Never refused for want of space (P18).
    Confirm {
        queue: QueueId,
        band: u8,
        through: DeliveryPlace,
        refused: Vec<BundleRefused>,
    },
    /// Messages from another queue manager (P35).
    Arrive(Box<Delivery>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemoteChange {
    Pause(bool),
    /// It was met, and knows this queue manager now.
    Met(Uuid),
    /// The next attach goes on in spite of a copy or a loss, and forgets what was confirmed.
    Adopt,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clear {
    /// Messages may leave, up to these sequences.
    Open([u64; 8]),
    /// Nothing leaves any more. Messages from these sequences on have not left.
    Close([u64; 8]),
    /// The operator takes back all that is on its way. It may have arrived.
    TakeBack,
}

/// Messages of one stream on their way to their queue: bundles of one leadership, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivery {
    /// The queue manager at which they were sent.
    pub source: Uuid,
    pub queue: QueueName,
    pub band: u8,
    pub leadership: Uuid,
    /// The place before the first message, if there ever was one (P36).
    pub follows: Option<DeliveryPlace>,
    /// The source has written down all answers up to here (P37).
    pub written: Option<DeliveryPlace>,
    pub bundles: Vec<Bundle>,
}

/// All that one transaction sends to one queue with one priority (P39).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bundle {
    /// The sequences with which it begins and ends.
    pub first: u64,
    pub last: u64,
    pub messages: Vec<OutgoingMessage>,
    /// The leader refuses it for good (P38).
    pub refused: Option<Refusal>,
}

/// Why a remote takes a message never.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    pub reason: DeadLetterReason,
    pub text: String,
}

/// A refused bundle, by the sequence with which it begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BundleRefused {
    pub bundle: u64,
    pub refusal: Refusal,
}

/// The result of a delivery.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Arrived {
    /// The last sequence of the delivery that has reached this queue manager, now or earlier.
    pub through: Option<u64>,
    pub refused: Vec<BundleRefused>,
    /// The place before the first message is not known here, so nothing was taken.
    pub gap: Option<Gap>,
    /// The places of the messages that are new here.
    pub places: Vec<MessageKey>,
}

/// The last known place of the leadership whose place is missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Gap {
    pub reached: Option<u64>,
}
