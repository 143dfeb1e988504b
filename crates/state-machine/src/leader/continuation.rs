//! Continuations record what the leader does with a command's result once the command is applied.

use handfast_coordinator as coordinator;
use handfast_directory::Ticket;
use handfast_forwarder::Lane;
use handfast_protocol::{GlobalId, RemoteName, RequestId, Xid};
use handfast_queue as queue;
use handfast_queue::{QueueId, leader};
use uuid::Uuid;

use crate::audit::refusals::Refused;
use crate::request::Response;

/// The part of the leader that gets the result of a command, once it is applied.
#[derive(Debug, Clone)]
pub(super) enum Continuation {
    Queue(leader::Proposal),
    /// `rolled_back` is the delegated transaction that the command rolls back, with its blame. That is kept only in
    /// memory, so a crash loses it, as it does for an active transaction.
    Coordinator {
        proposal: coordinator::Proposal,
        rolled_back: Option<Box<(GlobalId, Option<queue::Blame>)>>,
    },
    /// A decision or delegation that includes the local branch's work. A branch without work uses [`Self::Idle`].
    /// `hold`: the branch's sends stay locked (P10).
    Together {
        proposal: coordinator::Proposal,
        xid: Xid,
        hold: bool,
    },
    Idle {
        proposal: coordinator::Proposal,
        xid: Xid,
    },
    Attach {
        request: RequestId,
    },
    /// The attach in an envelope, for which nobody waits.
    AttachMachine,
    /// `request`: the request that caused the change, if any.
    Access {
        request: Option<RequestId>,
    },
    Remote(RemoteContinuation),
    Audit(AuditContinuation),
    RepairClock {
        request: RequestId,
    },
    Directory(Box<Ticket>),
    /// Nobody waits for the command of a batch.
    Outbox {
        request: Option<RequestId>,
    },
    KeepLocks {
        id: GlobalId,
        part: u32,
    },
    ForgetLocks {
        id: GlobalId,
    },
    /// Nobody waits for a command about pending sends.
    Pending,
    /// A change of users or permissions, which the following [`Self::Configured`] concludes.
    Configuring,
    /// The last command of a `Configure` request, with its `own` continuation.
    Configured {
        request: RequestId,
        own: Box<Continuation>,
    },
}

/// What the leader does once an audit record is applied, besides logging it.
#[derive(Debug, Clone)]
pub(super) enum AuditContinuation {
    Nothing,
    /// The response has waited for the record.
    Respond(RequestId, Box<Response>),
    Counted(Box<Refused>),
}

/// What the leader does once a command about remotes is applied.
#[derive(Debug, Clone)]
pub(super) enum RemoteContinuation {
    /// The messages of this queue may now be sent.
    Opened { remote: RemoteName, link: u64, queue: QueueId },
    /// The queue's delivery marks have moved, or messages were removed from it.
    Marked { queue: QueueId },
    /// A remote was added, changed or removed.
    Changed { name: RemoteName, request: Option<RequestId> },
    /// A source has got its name, unless the name was taken meanwhile.
    Claimed { name: RemoteName, source: Uuid },
    /// An envelope has left this lane of a transit queue.
    PassedOn { lane: Lane },
    /// No further action is needed.
    Nothing,
}
