//! The requests that the state machine serves, with their responses and refusals. [`crate::policy`] classifies each
//! request.

use std::fmt;
use std::time::Duration;

use handfast_access as access;
use handfast_coordinator as coordinator;
use handfast_directory as directory;
use handfast_protocol::{
    AuditPage, CoordinatorId, Filter, GlobalId, Outcome, QueueName, Rights, RightsOn, Timestamp, UserName, Xid,
    shell_word,
};
use handfast_queue as queue;
use handfast_queue::leader as queues;

use crate::attachment::{Approach, Attached};
use crate::audit::AuditRequest;
use crate::inspection::{Inspected, Inspection};
use crate::outbox::{OutboxRefused, OutboxRequest};
use crate::remotes::{RemoteRequest, RemoteResponse};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    Queue(queues::Request),
    /// An XA request from another Handfast coordinator, through the `ResourceManager` service. Only this variant can
    /// prepare and complete branches with Handfast's format id (P100).
    Participant(queues::Request),
    Coordinator(coordinator::Request),
    /// Manages users and permissions. -> [`Response::Access`]
    Access(access::Request),
    /// Begins a transaction and receives its first message in one request. If no message arrives within `wait`, or the
    /// receive is refused, no transaction is begun. -> [`Response::Begun`] or [`queues::Response::NoMessage`]
    BeginReceive {
        timeout: Duration,
        queue: QueueName,
        wait: Duration,
        passes_failed: bool,
        /// The messages stay locked after a timeout, if their queue has an order or `max-active` (P171).
        hold: bool,
    },
    /// Begins up to so many transactions that follow `after` in a chain, each with a batch. `batch.bytes_max` limits all
    /// of them together. -> [`Response::BegunAhead`]
    BeginAhead {
        after: GlobalId,
        transactions: usize,
        timeout: Duration,
        queue: QueueName,
        batch: queues::Batch,
        hold: bool,
    },
    /// Like [`Request::BeginReceive`], for a batch. -> [`Response::BegunMany`] or [`queues::Response::NoMessage`]
    BeginReceiveMany {
        timeout: Duration,
        queue: QueueName,
        wait: Duration,
        batch: queues::Batch,
        hold: bool,
    },
    /// Sends the last messages of a transaction and commits it in one request. If a send is refused, the commit is
    /// refused too, and the transaction stays active. -> as [`coordinator::Request::Commit`]
    SendCommit {
        id: GlobalId,
        votes: coordinator::Votes,
        messages: Vec<queues::NewMessage>,
    },
    /// Reports that the last resource has committed, for a client that does not wait for the response. The outcome is
    /// logged together with the next commands. -> as [`coordinator::Request::Report`]
    ReportAhead {
        id: GlobalId,
    },
    /// Rolls back a transaction of the local coordinator. `blame` says whether the received messages caused the failure
    /// (P22).
    Rollback {
        id: GlobalId,
        blame: Option<queue::Blame>,
    },
    /// Like [`Request::Rollback`], but the response does not wait for the check of an early marker (P128).
    RollbackAhead {
        id: GlobalId,
        blame: Option<queue::Blame>,
        /// The caller speaks as a dependent, also if its session has begun the transaction.
        by_dependent: bool,
    },
    /// Attaches another coordinator that uses this queue manager as a resource (P3). -> [`Response::Attached`]
    Attach {
        coordinator_identity: coordinator::Identity,
        approach: Approach,
    },
    /// Lists up to `limit` prepared branches of one coordinator, starting after `after` (D9). ->
    /// [`Response::Recovered`]
    Recover {
        coordinator: CoordinatorId,
        after: Option<Xid>,
        limit: usize,
    },
    /// Lists the prepared and the forced branches of all other coordinators. -> [`Response::Foreign`]
    ListForeign {
        /// Includes the branches that are not prepared yet.
        unprepared: bool,
        after: Option<Xid>,
        limit: usize,
    },
    /// Lists the subscriptions in which the queue is the topic or the subscriber. `after` is the `next` of the previous
    /// page, or 0. -> [`Response::Subscriptions`]
    ListSubscriptions {
        queue: QueueName,
        after: u64,
    },
    /// -> [`Response::Inspected`]
    Inspect(Box<Inspection>),
    /// Manages remotes, or accepts messages from another queue manager.
    Remote(RemoteRequest),
    Audit(Box<AuditRequest>),
    Outbox(Box<OutboxRequest>),
    /// Sets the dates back, by the values of a [`crate::ClockStatus`]. -> [`Response::Recorded`]
    RepairClock {
        ahead: Duration,
        offset: Duration,
    },
    /// Reads or changes the directory of machines. -> [`Response::Directory`]
    Directory(Box<directory::Request>),
    /// Makes all changes in one log entry, or none (S31). Each must pass [`Request::is_combinable`]. ->
    /// [`Response::Configured`]
    Configure {
        changes: Vec<Request>,
        dry_run: bool,
        /// That of the response after which the caller has read what it changes.
        revision: Option<u64>,
    },
}

impl Request {
    /// Whether the request can be part of [`Request::Configure`].
    pub fn is_combinable(&self) -> bool {
        use access::Request::{Add, AddSigningKey, BindCertificate, Grant, Join, Leave, SetOwner};
        use queues::Request::{CreateQueue, SetFilters, SetQueue, Subscription};
        // Only `SetFilters` passes the waiting messages of a removed filter on to their new route (Q28).
        if let Request::Queue(Subscription(request)) = self {
            return matches!(request.change, queues::SubscriptionChange::Add(_) | queues::SubscriptionChange::OnDemand);
        }
        if let Request::Access(access::Request::Issuer { change, .. }) = self {
            return **change != access::IssuerChange::Remove;
        }
        matches!(
            self,
            Request::Queue(CreateQueue { .. } | SetQueue { .. } | SetFilters(_))
                | Request::Access(Add { .. } | AddSigningKey { .. } | BindCertificate { .. })
                | Request::Access(Join { .. } | Leave { .. } | Grant { .. } | SetOwner { .. })
                | Request::Remote(RemoteRequest::Add { .. })
        )
    }
}

/// A transaction that a receive has added to a chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BegunAhead {
    pub id: GlobalId,
    pub deadline: Timestamp,
    pub received: Vec<queues::Received>,
    pub held: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Response {
    Queue(queues::Response),
    Coordinator(coordinator::Response),
    /// The outcome of a rollback whose messages wait for a missing queue or resource (P227).
    Delayed(coordinator::KnownOutcome),
    Access(access::Response),
    Begun {
        id: GlobalId,
        deadline: Timestamp,
        received: Box<queues::Received>,
        held: bool,
    },
    BegunMany {
        id: GlobalId,
        deadline: Timestamp,
        received: Vec<queues::Received>,
        held: bool,
        reserved_ids: Option<queues::IdRange>,
    },
    BegunAhead(Vec<BegunAhead>),
    Attached(Attached),
    Recovered(Vec<Xid>),
    Foreign(Vec<ForeignBranch>),
    Subscriptions {
        page: Vec<SubscriptionView>,
        next: Option<u64>,
    },
    Inspected(Inspected),
    Remote(RemoteResponse),
    Audit(AuditPage),
    Recorded,
    /// For each row of an outbox, whether it was sent before.
    SentRows(Vec<bool>),
    /// The revision, or `None` if that of the request is outdated, and nothing was changed.
    Configured(Option<u64>),
    Directory(Box<directory::Response>),
}

/// A branch of another coordinator's transaction, as an operator sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignBranch {
    pub xid: Xid,
    /// When the branch was started, prepared, held or forced, according to its state.
    pub since: Timestamp,
    pub age: Duration,
    pub state: ForeignState,
}

/// `received` counts the messages that the branch locks, and `sent` those that are invisible until it commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForeignState {
    Unprepared {
        is_active: bool,
        deadline: Timestamp,
        received: u64,
    },
    Prepared {
        received: u64,
        sent: u64,
    },
    /// The branch has committed, and its messages and keys wait for its databases (P200).
    Held,
    /// An operator has completed the branch (P104).
    Forced(Outcome),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubscriptionView {
    pub topic: QueueName,
    pub queue: QueueName,
    pub filters: Vec<Filter>,
    /// `None` for the local administrator.
    pub user: Option<UserName>,
    pub state: SubscriptionState,
    pub on_demand: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubscriptionState {
    Active,
    /// The user lacks a permission, so the copies are dead-lettered.
    Suspended,
    /// The topic is on a remote, which evaluates the subscription.
    Remote,
}

/// Why a request was refused. The request had no effect, unless the variant says that the result is unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error(transparent)]
    Queue(#[from] queues::RequestRefused),
    #[error(transparent)]
    Coordinator(Box<coordinator::RequestRefused>),
    #[error(transparent)]
    Access(#[from] access::Refused),
    #[error(transparent)]
    Directory(Box<directory::Refused>),
    #[error(transparent)]
    Outbox(Box<OutboxRefused>),
    #[error(transparent)]
    Denied(#[from] Box<Denied>),
    /// The branch or the coordinator belongs to another user (S9).
    #[error("only the user who attached as this coordinator, or who started this branch, can ask for that")]
    OtherUsers,
    /// The user was removed after authenticating (S6).
    #[error("this user has been removed; an administrator adds one with: handfast user add NAME")]
    NoUser,
    /// This server is not the leader: not yet, or no longer. The client should retry, possibly at another member.
    #[error("the server is starting; try again in a moment")]
    NotLeader,
    #[error(
        "this queue manager takes part in its own coordinator's transactions by itself; register other queue managers, or add this one at a coordinator of its own"
    )]
    OwnCoordinator,
    #[error(
        "branch {xid} has the format id of Handfast's coordinators, and only its coordinator ends it; a transaction manager needs a format id of its own"
    )]
    ReservedXid { xid: Xid },
    /// The connection has not attached, or a newer connection of the same queue manager has replaced it (P40).
    #[error("this connection is not attached for that queue manager; attach first")]
    NotAttached,
    /// A change of [`Request::Configure`] is refused, and so none is made.
    #[error("{cause}")]
    Change { index: usize, cause: Box<Refusal> },
    #[error("these changes are too many or too large for one step; make them in parts")]
    TooManyChanges,
    #[error(
        "the subscription would belong to {user}, who would lack ReceiveMessage on {topic} or WriteMessage on {queue}, so its copies would become dead letters; keep these permissions, or let another user subscribe"
    )]
    Suspended { user: UserName, topic: Box<QueueName>, queue: Box<QueueName> },
    /// The leadership ended before the result was known. The request may have taken effect.
    #[error("the server restarted before it could say whether this was done")]
    Unknown,
}

/// The user lacks a required permission.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Denied {
    pub user: UserName,
    pub verb: &'static str,
    /// `None`: the queue manager.
    pub on: Option<QueueName>,
    /// Empty if the operation is reserved for administrators.
    pub missing: Rights,
    pub owner: Option<UserName>,
}

impl std::error::Error for Denied {}

impl fmt::Display for Denied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} may not {}", self.user, self.verb)?;
        if let Some(queue) = &self.on {
            write!(f, " {queue}")?;
        }
        write!(f, ": {}", remedy(self))
    }
}

fn remedy(denied: &Denied) -> String {
    let Denied { user, on, missing, owner, .. } = denied;
    let user = shell_word(user);
    let (kind, grant) = match on {
        Some(queue) => (RightsOn::Queue, format!("queue grant {} {user}", shell_word(queue))),
        None => (RightsOn::QueueManager, format!("user grant {user}")),
    };
    if missing.is_empty() {
        return "only an administrator may do it".to_owned();
    }
    let names = missing.to_names(kind);
    let grantor = owner.as_ref().map_or("an administrator".to_owned(), |owner| format!("its owner {owner}"));
    let is = if names.len() == 1 { "is" } else { "are" };
    format!("{} {is} missing; {grantor} grants it with: handfast {grant} {}", names.join(" and "), names.join(" "))
}

impl From<coordinator::RequestRefused> for Refusal {
    fn from(refused: coordinator::RequestRefused) -> Refusal {
        Refusal::Coordinator(Box::new(refused))
    }
}

impl From<directory::Refused> for Refusal {
    fn from(refused: directory::Refused) -> Refusal {
        Refusal::Directory(Box::new(refused))
    }
}

impl From<OutboxRefused> for Refusal {
    fn from(refused: OutboxRefused) -> Refusal {
        Refusal::Outbox(Box::new(refused))
    }
}
