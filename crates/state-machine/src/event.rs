//! The input and output of a member: events, and the actions that it wants done.

use bytes::Bytes;
use handfast_coordinator as coordinator;
use handfast_protocol::{Caller, ConnectionId, Incarnation, RemoteName, RequestId};
use handfast_queue::manager::Space;
use uuid::Uuid;

use crate::remotes::{RemoteOrder, RemoteWord};
use crate::request::{Answer, Refusal, Request};

/// A committed log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub index: u64,
    /// Opaque to the machine; stored in the same write as the entry's effects and given back at the next start.
    pub position: Bytes,
    /// `None`: an entry of the log's own.
    pub payload: Option<Bytes>,
}

/// Everything that can happen to a member.
#[derive(Debug)]
pub enum Event {
    Request {
        caller: Caller,
        ask: Request,
    },
    KeepAlive {
        connection: ConnectionId,
    },
    Disconnected {
        connection: ConnectionId,
    },
    /// A driver has answered a [`Action::Call`].
    Called {
        call: coordinator::CallId,
        result: Result<coordinator::Told, coordinator::CallFailed>,
    },
    /// The result of a resource's health check.
    Probed {
        resource: Box<coordinator::Resource>,
        failure: Option<coordinator::CallFailed>,
    },
    BarrierPassed {
        barrier: u64,
    },
    /// An answer to an [`Action::Remote`], or the end of that connection.
    Remote {
        remote: RemoteName,
        link: u64,
        word: RemoteWord,
    },
    /// The log has committed these.
    Committed {
        entries: Vec<Entry>,
    },
    /// The log lets this member propose. `leadership` and `manager_id` are fresh random ids, `incarnation` is that of the data
    /// directory (P3).
    Lead {
        leadership: Uuid,
        manager_id: Uuid,
        incarnation: Incarnation,
    },
    /// The log no longer lets this member propose, or the process is stopping.
    Follow,
    Space(Space),
    Tick,
}

/// Everything a member wants done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Append this entry to the log. In this order; it comes back as [`Event::Committed`].
    Propose(Bytes),
    Answer {
        request: RequestId,
        answer: Result<Answer, Refusal>,
    },
    /// Ask a resource; it comes back as [`Event::Called`].
    Call {
        call: coordinator::CallId,
        resource: coordinator::Resource,
        ask: coordinator::Ask,
    },
    /// For the connection `link` to a remote.
    Remote {
        remote: RemoteName,
        link: u64,
        order: RemoteOrder,
    },
    /// A line for the server's log. `received`: the messages concerned, where they are known.
    Note {
        note: coordinator::Note,
        received: Option<String>,
    },
    /// Say [`Event::BarrierPassed`] when all that is committed now has been applied (P8).
    Barrier {
        barrier: u64,
    },
}

/// The findings of a member at the beginning of its leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recovery {
    /// Log entries that it has applied since its process began.
    pub entries: u64,
    /// Transactions that were decided, or left to a database to decide, and not over.
    pub transactions: u64,
    /// Prepared branches in its queues.
    pub branches: u64,
}
