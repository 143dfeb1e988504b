//! The coordinator's inputs (events) and outputs (actions).

use handfast_protocol::{Caller, ConnectionId, GlobalId, RequestId, RollbackReason};

use super::note::Note;
use crate::{Answer, Ask, CallFailed, CallId, Command, Done, Refused, Request, RequestRefused, Resource, Told};

/// A command in flight. Its result comes back once, unless the leadership ends first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Proposal(pub u64);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    Request {
        caller: Caller,
        ask: Request,
    },
    /// The command was applied; the state that comes with the event has its effects.
    Applied {
        proposal: Proposal,
        result: Result<Done, Refused>,
    },
    Called {
        call: CallId,
        result: Result<Told, CallFailed>,
    },
    /// The result of the host's periodic health check. It changes the resource's view and whether timeouts count (P103), and no decision.
    Probed {
        resource: Box<Resource>,
        failure: Option<CallFailed>,
    },
    Disconnected {
        connection: ConnectionId,
    },
    /// Everything that was committed to the log before [`Action::Barrier`] is applied (P8).
    BarrierPassed {
        barrier: u64,
    },
    Tick,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    Propose {
        proposal: Proposal,
        command: Command,
    },
    Answer {
        request: RequestId,
        answer: Result<Answer, RequestRefused>,
    },
    Call {
        call: CallId,
        resource: Resource,
        ask: Ask,
    },
    /// The host rolls back its own branch of this transaction, of which the log has no record. This also follows a refused
    /// command, for which the host has frozen the branch.
    RollbackLocal {
        id: GlobalId,
        reason: RollbackReason,
        /// The client let the transaction time out, and no outage of a resource explains it (P103).
        is_client_late: bool,
    },
    /// For the server's log.
    Note(Note),
    /// The host passes [`Event::BarrierPassed`] when everything committed to the log before this is applied (P8).
    Barrier {
        barrier: u64,
    },
}
