//! The work that follows a command.

use handfast_coordinator as coordinator;
use handfast_protocol::{RemoteName, RequestId, Xid};
use handfast_queue as queue;
use handfast_queue::{QueueId, manager};

/// The part of the leader that gets the result of a command, once it is applied.
#[derive(Debug, Clone)]
pub(super) enum Continuation {
    Queue(manager::Proposal),
    /// `blame` counts for the messages of a delegated transaction if that is rolled back. It is only in memory, so a crash loses
    /// it, as it does for an active transaction.
    Coordinator {
        proposal: coordinator::Proposal,
        blame: Option<queue::Blame>,
    },
    /// A decision or delegation with the local branch's part in it. If the branch did nothing, it is [`Self::Idle`]. `hold`: the
    /// branch's sends stay locked (P10).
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
    /// `request`: the one that asked for the change, if any.
    Access {
        request: Option<RequestId>,
    },
    Remote(Followed),
}

/// The work that follows when a command about remotes was applied.
#[derive(Debug, Clone)]
pub(super) enum Followed {
    /// The messages of this queue may leave.
    Opened { remote: RemoteName, link: u64, queue: QueueId },
    /// The marks of this queue have moved, or messages have left it.
    Marked { queue: QueueId },
    /// A remote was added, changed or removed.
    Changed { name: RemoteName, request: Option<RequestId> },
    /// It was met. Nothing follows.
    Met,
}
