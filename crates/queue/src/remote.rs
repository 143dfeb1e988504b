//! The commands and records for store-and-forward delivery between queue managers.

use handfast_protocol::{DeadLetterReason, DeliveryPlace, QueueName, RemoteName};
use uuid::Uuid;

use crate::{MessageKey, OutgoingMessage, QueueId};

/// Another queue manager, under the name that an operator gave it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Remote {
    pub address: String,
    /// The remote's id, recorded on first contact. `None` if it has never been reached.
    pub manager: Option<Uuid>,
    /// The operator has chosen to continue after this server was copied or the remote lost data (P41, P42).
    pub adopt: bool,
    pub paused: bool,
}

/// The delivery state of an outgoing queue. The arrays have one entry per priority level.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutgoingQueue {
    pub remote: RemoteName,
    /// The queue's name at the remote.
    pub name: QueueName,
    /// Whether messages may be forwarded as soon as they are enqueued.
    pub open: bool,
    /// Messages below this sequence may have been forwarded, whether or not the queue is open (P34).
    pub(crate) floor: [u64; 8],
    /// While the queue is open, messages below this sequence may be forwarded.
    pub(crate) limit: [u64; 8],
    /// The last positions that the remote confirmed (P42).
    pub reached: [Option<DeliveryPlace>; 8],
}

/// A message's forwarding metadata: the leadership that enqueued it, and the first sequence of its bundle (P33, P39).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Departure {
    pub leadership: Uuid,
    pub bundle: u64,
}

/// A command that changes remotes, or messages in flight to or from them.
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
    /// Removes a remote. Refused while messages are waiting for it.
    Remove {
        name: RemoteName,
    },
    /// Creates an outgoing queue. The leader allocates the id, so that it can accept sends immediately.
    Open {
        queue: QueueId,
        name: QueueName,
        principal: String,
    },
    /// Sets which messages may be forwarded (P34).
    Clear {
        queue: QueueId,
        clear: Clear,
    },
    /// The remote has responded for all messages of the priority level up to `through`. Accepted messages are removed
    /// and refused messages are dead-lettered. Never refused for lack of space (P18).
    Confirm {
        queue: QueueId,
        priority_level: u8,
        through: DeliveryPlace,
        refused: Vec<BundleRefused>,
    },
    /// Messages from another queue manager (P35).
    Arrive(Box<Delivery>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemoteChange {
    Pause(bool),
    /// Records the remote's id after the first contact.
    Met(Uuid),
    /// Lets the next attach proceed despite a copied server or lost data, and discards the confirmed positions.
    Adopt,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clear {
    /// Messages up to these sequences may be forwarded.
    Open([u64; 8]),
    /// Stops forwarding. Messages from these sequences on have not been forwarded.
    Close([u64; 8]),
    /// The operator recalls all in-flight messages, although they may have arrived.
    TakeBack,
}

/// A batch of one stream's messages in transit: bundles of a single leadership, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivery {
    /// The id of the source queue manager.
    pub source: Uuid,
    pub queue: QueueName,
    pub priority_level: u8,
    pub leadership: Uuid,
    /// The position that precedes the first message, if there is one (P36).
    pub follows: Option<DeliveryPlace>,
    /// The source has durably recorded all responses up to this position (P37).
    pub written: Option<DeliveryPlace>,
    pub bundles: Vec<Bundle>,
}

/// The messages that one transaction sends to one queue with one priority (P39).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bundle {
    /// The first and last sequence of the bundle.
    pub first: u64,
    pub last: u64,
    pub messages: Vec<OutgoingMessage>,
    /// Set if the leader refuses the bundle permanently (P38).
    pub refused: Option<Refusal>,
}

/// Why a remote permanently refuses a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    pub reason: DeadLetterReason,
    pub text: String,
}

/// A refused bundle, identified by its first sequence.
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
    /// Set if the position that precedes the first message is unknown here. No message was accepted.
    pub gap: Option<Gap>,
    /// The keys of the newly stored messages.
    pub places: Vec<MessageKey>,
}

/// The last known position of the leadership in which the gap occurred.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Gap {
    pub reached: Option<u64>,
}
