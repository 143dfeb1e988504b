//! Requests about remotes, and the words that pass between two queue managers.

use handfast_forwarder::{LineView, Phase};
use handfast_protocol::{DeliveryPlace, MessageId, Properties, QueueName, RemoteName};
use handfast_queue::Body;
use handfast_queue::manager::Incoming;
use handfast_queue::remote::{BundleRefused, Gap};
use std::time::Duration;
use uuid::Uuid;

use crate::visit::{Approach, Attached};
use handfast_coordinator as coordinator;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RemoteRequest {
    /// -> [`RemoteAnswer::Done`]
    Add {
        name: RemoteName,
        address: String,
    },
    Remove {
        name: RemoteName,
    },
    Pause {
        name: RemoteName,
        paused: bool,
    },
    /// Connects now.
    Retry {
        name: RemoteName,
    },
    /// Goes on after a copy of this server, or after a loss at the remote (P41, P42).
    Adopt {
        name: RemoteName,
    },
    /// Messages that are on their way belong to this server again. It may have arrived.
    TakeBack {
        name: RemoteName,
    },
    /// -> [`RemoteAnswer::Remotes`]
    List,
    /// Another queue manager begins to deliver over this connection (P40). -> [`crate::Answer::Attached`]
    Attach {
        visitor: coordinator::Identity,
        approach: Approach,
    },
    /// Messages from there. -> [`handfast_queue::manager::Answer::Taken`]
    TakeIn(Box<Incoming>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RemoteAnswer {
    Done,
    Remotes(Vec<RemoteView>),
}

/// A remote as an operator sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteView {
    pub name: RemoteName,
    pub address: String,
    pub line: LineView,
    pub queues: Vec<RemoteQueueView>,
    /// Messages that it has accepted since this leadership began, and those that it has refused for good.
    pub delivered: u64,
    pub refused: u64,
}

impl RemoteView {
    /// Whether it is connected, and answers.
    pub fn is_connected(&self) -> bool {
        self.line.phase == Phase::Connected && self.line.problem.is_none()
    }

    pub fn is_stopped(&self) -> bool {
        self.line.phase == Phase::Stopped
    }

    pub fn is_paused(&self) -> bool {
        self.line.phase == Phase::Paused
    }
}

/// An outgoing queue of a remote.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteQueueView {
    pub name: QueueName,
    pub waiting: u64,
    pub on_the_way: u64,
    /// The age of its oldest message.
    pub oldest: Option<Duration>,
    /// The reason why its messages wait. `None` if there are none, or if they are being delivered.
    pub reason: Option<String>,
}

/// Something that the shell has to do for a remote.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RemoteOrder {
    /// Comes back as [`RemoteWord::Met`].
    Connect { address: String },
    /// Comes back as [`RemoteWord::Attached`].
    Attach { visitor: coordinator::Identity, approach: Approach },
    /// Comes back as [`RemoteWord::Answered`], in the order of the deliveries.
    Deliver(Box<Outbound>),
    /// Ends the connection.
    Leave,
}

/// Messages on their way to a queue of a remote.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outbound {
    pub source: Uuid,
    pub queue: QueueName,
    pub band: u8,
    pub leadership: Uuid,
    pub follows: Option<DeliveryPlace>,
    pub written: Option<DeliveryPlace>,
    pub bundles: Vec<OutboundBundle>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutboundBundle {
    pub first: u64,
    pub last: u64,
    pub messages: Vec<OutboundMessage>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutboundMessage {
    pub id: MessageId,
    pub properties: Properties,
    /// A body that rests apart is read from the store part by part, and travels ahead.
    pub body: Body,
    pub age: Duration,
    /// It cannot be received before.
    pub deliver_in: Option<Duration>,
}

/// Something that a remote has said, or that happened to its connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RemoteWord {
    /// The connection is there, and leads to this queue manager.
    Met {
        manager: Uuid,
    },
    Attached(Attached),
    Answered {
        through: Option<u64>,
        refused: Vec<BundleRefused>,
        gap: Option<Gap>,
        waits: Option<String>,
    },
    /// There is no connection (any more).
    Lost {
        problem: String,
    },
}
