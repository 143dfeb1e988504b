//! The leader's inputs (events) and outputs (actions).

use handfast_protocol::{Caller, ConnectionId, RequestId, Timestamp};

use super::{Answer, Request, RequestRefused};
use crate::{Command, Done, MessageKey, Refused};

/// Something that the manager has to handle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    Request {
        caller: Caller,
        ask: Request,
    },
    /// A proposed command was applied. Results come back in the order of the proposals.
    Applied {
        proposal: Proposal,
        result: Result<Done, Refused>,
    },
    Disconnected {
        connection: ConnectionId,
    },
    /// A heartbeat, which renews the connection's leases (P23).
    KeepAlive {
        connection: ConnectionId,
    },
    /// Time has passed: see [`super::Manager::next_tick`].
    Tick,
}

/// Something that the manager's caller has to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Append the command to the log, in this order. The result of applying it comes back as [`Event::Applied`].
    Propose {
        proposal: Proposal,
        command: Command,
    },
    Answer {
        request: RequestId,
        answer: Result<Answer, RequestRefused>,
    },
}

/// The number of a proposed command, by which the manager finds the work that follows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Proposal(pub u64);

/// The end of a branch that a coordinator beside the manager had frozen with [`super::Manager::end`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Resolved {
    /// Carries the keys of the branch's sends, or none while they are held (P10).
    Committed(Vec<MessageKey>),
    Prepared,
    RolledBack,
}

/// How much disk space is left for the log and the store (P18).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Space {
    #[default]
    Ample,
    /// Sends to remotes are refused, so that an unreachable remote cannot use up the space of local queues.
    Scarce,
    /// Sends and prepares are refused; receives, commits and phase two go on.
    Low,
}

/// The earlier of two times. `None` is never.
pub(super) fn earlier(one: Option<Timestamp>, other: Option<Timestamp>) -> Option<Timestamp> {
    one.into_iter().chain(other).min()
}
