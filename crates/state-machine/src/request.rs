//! Requests as they reach the machine: for the queues, for the coordinator, for both, or from another coordinator that has this
//! queue manager as a resource.

use std::fmt;
use std::time::Duration;

use handfast_access as access;
use handfast_coordinator as coordinator;
use handfast_protocol::{CoordinatorId, GlobalId, QueueName, Rights, RightsOn, Timestamp, UserName, Xid};
use handfast_queue as queue;
use handfast_queue::manager as queues;

use crate::remotes::{RemoteAnswer, RemoteRequest};
use crate::visit::{Approach, Attached};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    Queue(queues::Request),
    /// An XA verb of another Handfast coordinator, over the service `ResourceManager`. Only this can prepare and end branches of
    /// Handfast's format (P100).
    Participant(queues::Request),
    Coordinator(coordinator::Request),
    /// About users and rights. -> [`Answer::Access`]
    Access(access::Request),
    /// Begins a transaction of our coordinator with its first message: one request in place of two. If no message comes within
    /// `wait`, or the receive is refused, there is no transaction. -> [`Answer::Begun`] or [`queues::Answer::NoMessage`]
    BeginReceive {
        timeout: Duration,
        queue: QueueName,
        wait: Duration,
    },
    /// Sends the last messages of a transaction and asks for its commit: one request in place of two. If a send is refused, so is
    /// the commit, and the transaction stays active. -> as [`coordinator::Request::Commit`]
    SendCommit {
        id: GlobalId,
        votes: coordinator::Votes,
        messages: Vec<queues::NewMessage>,
    },
    /// The last resource has committed, and its client goes on without waiting for the queues. The outcome is written to the log
    /// together with the next commands. -> as [`coordinator::Request::Report`]
    ReportAhead {
        id: GlobalId,
    },
    /// Rolls back a transaction of our coordinator. `blame` tells whether the received messages caused the failure (P22).
    Rollback {
        id: GlobalId,
        blame: Option<queue::Blame>,
    },
    /// Another coordinator begins to use this queue manager (P3). -> [`Answer::Attached`]
    Attach {
        visitor: coordinator::Identity,
        approach: Approach,
    },
    /// The prepared branches of one coordinator, after `after`, at most `limit` (D9). -> [`Answer::Recovered`]
    Recover {
        coordinator: CoordinatorId,
        after: Option<Xid>,
        limit: usize,
    },
    /// The prepared branches of all other coordinators. -> [`Answer::Foreign`]
    ListForeign {
        after: Option<Xid>,
        limit: usize,
    },
    /// About remotes, and from them.
    Remote(RemoteRequest),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    Queue(queues::Answer),
    Coordinator(coordinator::Answer),
    Access(access::Answer),
    Begun { id: GlobalId, deadline: Timestamp, received: Box<queues::Received> },
    Attached(Attached),
    Recovered(Vec<Xid>),
    Foreign(Vec<ForeignBranch>),
    Remote(RemoteAnswer),
}

/// A prepared branch of another coordinator's transaction, as an operator sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignBranch {
    pub xid: Xid,
    pub prepared_at: Timestamp,
    pub age: Duration,
    /// Messages that it locks, and messages that it sends.
    pub received: u64,
    pub sent: u64,
}

/// A request without effect (or, where it says so, with an unknown one).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error(transparent)]
    Queue(#[from] queues::RequestRefused),
    #[error(transparent)]
    Coordinator(Box<coordinator::RequestRefused>),
    #[error(transparent)]
    Access(#[from] access::Refused),
    #[error(transparent)]
    Denied(#[from] Box<Denied>),
    /// The branch, or the coordinator, is another user's (S9).
    #[error("only the user who attached as this coordinator, or who started this branch, can ask for that")]
    OtherUsers,
    /// The user was removed after it had entered (S6).
    #[error("this user has been removed; an administrator adds one with: handfast user add NAME")]
    NoUser,
    /// This server does not lead (yet); ask again, or ask another member.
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
    /// Another connection of the same queue manager delivers now (P40).
    #[error("this connection does not deliver for that queue manager (any more); attach first")]
    NotAttached,
    /// The leadership ended before the result was known. The request may have taken effect.
    #[error("the server restarted before it could say whether this was done")]
    Unknown,
}

/// A right is missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Denied {
    pub user: UserName,
    pub verb: &'static str,
    /// `None`: the queue manager.
    pub on: Option<QueueName>,
    /// Empty if only administrators may do it.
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
    let (kind, grant) = match on {
        Some(queue) => (RightsOn::Queue, format!("queue grant {queue} {user}")),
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
