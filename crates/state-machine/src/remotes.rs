//! Types for store-and-forward: requests that manage remotes, and the actions and events on a link between two queue
//! managers.

use handfast_forwarder::{LinkView, Phase};
use handfast_protocol::{
    AcknowledgmentClass, DeliveryOptions, DeliveryPlace, MessageId, Properties, QueueName, RemoteName, UserName,
};
use handfast_queue::Body;
use handfast_queue::leader::{Incoming, Obstacle, Taken};
use handfast_queue::remote::{BundleRefused, Gap, ReturnPath};
use std::fmt;
use std::time::Duration;
use uuid::Uuid;

use crate::attachment::{Approach, Attached};
use crate::envelopes::{MachineTest, Opened};
use handfast_coordinator as coordinator;

/// What a source is told while its deliveries wait for the destination's `--definitions`.
pub const AWAITS_DEFINITIONS: &str =
    "the destination has not applied its definitions yet; see there: handfast member list";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RemoteRequest {
    /// -> [`RemoteResponse::Done`]
    Add {
        name: RemoteName,
        /// Empty for a remote that fetches.
        address: String,
        /// The user whose permissions the messages have that this server fetches (P87).
        user: Option<UserName>,
    },
    Remove {
        name: RemoteName,
    },
    Pause {
        name: RemoteName,
        paused: bool,
    },
    /// Reconnects immediately.
    Retry {
        name: RemoteName,
    },
    /// Resumes delivery after this server was restored from a copy, or after the remote lost data (P41, P42).
    Adopt {
        name: RemoteName,
    },
    /// Returns in-flight messages to this server's control. They may already have arrived at the remote.
    TakeBack {
        name: RemoteName,
    },
    /// -> [`RemoteResponse::Remotes`]
    List,
    /// Another queue manager starts to deliver over this connection (P40). -> [`crate::Response::Attached`]
    Attach {
        coordinator_identity: coordinator::Identity,
        approach: Approach,
        /// The name that the source gives itself (P86).
        name: Option<RemoteName>,
    },
    /// The attached queue manager waits for the next request that this server would send it over a connection of its
    /// own. -> [`RemoteResponse::Fetched`]
    Fetch {
        source: Uuid,
        /// What an earlier such request has resulted in, with its link.
        result: Option<(u64, LinkEvent)>,
    },
    /// Handles a request that this server has fetched over its connection `link`. No client can send this. -> as
    /// [`RemoteRequest::Attach`] or [`RemoteRequest::TakeIn`]
    TakeFetched {
        remote: RemoteName,
        link: u64,
        request: Fetched<Incoming>,
    },
    /// Accepts messages from the attached queue manager. -> [`handfast_queue::leader::Response::Taken`]
    TakeIn(Box<Incoming>),
    /// Asks how the forwarder would attach if it found `manager` at the remote's address.
    /// -> [`RemoteResponse::Destination`]
    CheckDestination {
        name: RemoteName,
        manager: Uuid,
    },
    /// Another queue manager asks what an attach, and a delivery to `queue`, would result in.
    /// -> [`RemoteResponse::Probed`]
    Probe {
        coordinator_identity: coordinator::Identity,
        approach: Approach,
        queue: Option<QueueName>,
    },
    /// The result of an [`crate::EnvelopeTask::Open`]; `None` if the envelope cannot be decrypted or its signature does
    /// not match. No client can send this, and the response says nothing.
    TakeEnvelope {
        ticket: u64,
        opened: Option<Box<Opened>>,
        /// A delivery is told to wait, because its queue or permission may be in a file that is not applied yet.
        awaits_definitions: bool,
    },
    /// Sends an empty traced envelope to a machine. -> [`RemoteResponse::Tested`]
    TestMachine {
        name: RemoteName,
        queue: Option<QueueName>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RemoteResponse {
    Done,
    Remotes(Vec<RemoteView>),
    Destination(Result<(coordinator::Identity, Approach), StopCause>),
    Probed(Box<Probed>),
    Tested(Box<MachineTest>),
    Fetched { link: u64, request: Fetched<Outbound> },
}

/// A request that travels as the response to a fetch. `D` is a delivery as its sender or its receiver sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fetched<D> {
    Attach { coordinator_identity: coordinator::Identity, approach: Approach },
    Deliver(Box<D>),
}

/// What a source's attach and delivery would result in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probed {
    pub attached: Attached,
    /// `None` for the local administrator.
    pub user: Option<UserName>,
    /// A source that could not attach learns nothing about the queue.
    pub obstacle: Option<Obstacle>,
}

/// Why delivery to a remote cannot start without an operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StopCause {
    pub what: String,
    pub remedy: String,
}

impl StopCause {
    /// `None` if the attach has succeeded.
    pub fn of_attach(remote: &RemoteName, attached: Attached) -> Option<StopCause> {
        let adopt = || format!("to resume delivery: handfast remote adopt {remote}");
        let (what, remedy) = match attached {
            Attached::Recorded => return None,
            Attached::Ahead(_) => {
                ("knows a later state of this server, so this server is a copy or was restored", adopt())
            }
            Attached::Unknown => ("no longer knows this server, so it was restored or reset", adopt()),
            Attached::TooMany => {
                ("has reached its limit of attached queue managers", "forward to another server".to_owned())
            }
        };
        Some(StopCause { what: format!("{remote} {what}"), remedy })
    }
}

impl fmt::Display for StopCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.what, self.remedy)
    }
}

/// A remote as an operator sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteView {
    pub name: RemoteName,
    pub address: String,
    pub user: Option<UserName>,
    pub is_machine: bool,
    /// The machine that would take an envelope for the remote now.
    pub next_hop: Option<RemoteName>,
    pub line: LinkView,
    /// A problem with subscriptions, which does not hinder delivery.
    pub warning: Option<String>,
    pub queues: Vec<RemoteQueueView>,
    /// The number of messages that the remote has accepted, and permanently refused, since this leadership began.
    pub delivered: u64,
    pub refused: u64,
}

impl RemoteView {
    /// Whether the remote is connected and responding.
    pub fn is_connected(&self) -> bool {
        self.line.phase == Phase::Connected && self.line.problem.is_none()
    }

    pub fn is_stopped(&self) -> bool {
        self.line.phase == Phase::Stopped
    }

    pub fn is_quiet(&self) -> bool {
        self.line.phase == Phase::Quiet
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
    pub in_flight: u64,
    /// The age of the queue's oldest message.
    pub oldest: Option<Duration>,
    /// Why the queue's messages are waiting. `None` if the queue is empty or its messages are being delivered.
    pub reason: Option<String>,
}

/// An operation that the runtime must perform on a link to a remote.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkAction {
    /// The result is [`LinkEvent::Met`].
    Connect { address: String },
    /// The result is [`LinkEvent::Attached`].
    Attach { coordinator_identity: coordinator::Identity, approach: Approach },
    /// The result is [`LinkEvent::Answered`]. Results arrive in the order of the deliveries.
    Deliver(Box<Outbound>),
    /// Closes the connection.
    Leave,
}

/// One delivery: a batch of messages for a queue at a remote.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outbound {
    pub source: Uuid,
    pub queue: QueueName,
    pub priority_level: u8,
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
    /// A separately stored body is read from the store in parts and staged at the remote before the delivery.
    pub body: Body,
    pub age: Duration,
    /// The remaining delay of a scheduled message.
    pub deliver_in: Option<Duration>,
    pub due_date: Option<handfast_protocol::Timestamp>,
    pub order_key: Option<String>,
    /// The options that concern the destination.
    pub options: Option<Box<DeliveryOptions>>,
    pub class: Option<AcknowledgmentClass>,
    pub since_commit: Duration,
    pub path: ReturnPath,
    /// The temporary queue that it is for.
    pub addressee: Option<QueueName>,
    pub topic: handfast_queue::topic::TopicRole,
    pub is_moved: bool,
    pub orphan: handfast_queue::tombstone::OrphanRole,
}

/// A response from a remote, or a change in the state of its connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkEvent {
    /// The connection is established, and this queue manager is at the other end.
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
    /// The connection was lost or could not be established.
    Lost {
        problem: String,
    },
}

impl From<Taken> for LinkEvent {
    fn from(Taken { arrived, waits }: Taken) -> LinkEvent {
        LinkEvent::Answered { through: arrived.through, refused: arrived.refused, gap: arrived.gap, waits }
    }
}
