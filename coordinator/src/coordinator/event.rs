//! The coordinator's inputs (events) and outputs (actions).

use std::time::Duration;

use handfast_protocol::{Caller, ConnectionId, CountedBlame, GlobalId, RequestId, ResourceName, RollbackReason};

use super::note::Note;
use crate::{
    CallFailed, CallId, Command, Done, Refused, Request, RequestRefused, Resource, ResourceRequest, ResourceResponse,
    Response,
};

/// Identifies a proposed command. Its result is delivered once, unless the leadership ends first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Proposal(pub u64);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    Request {
        caller: Caller,
        request: Request,
    },
    /// [`Request::Rollback`] with what the client counts against the received messages (P22).
    Rollback {
        caller: Caller,
        id: GlobalId,
        blame: Option<CountedBlame>,
        asker: Asker,
    },
    /// The command was applied. The state passed with this event includes its effects.
    Applied {
        proposal: Proposal,
        result: Result<Done, Refused>,
    },
    Called {
        call: CallId,
        result: Result<ResourceResponse, CallFailed>,
    },
    /// The result of the host's periodic health check. It affects the resource's view and whether timeouts count
    /// (P103), but never a decision.
    Probed {
        resource: Box<Resource>,
        failure: Option<CallFailed>,
    },
    /// Whether a database's commits wait for synchronous standbys (P124). It precedes the result of an attach call.
    Replication {
        resource: Box<Resource>,
        has_standbys: bool,
        /// Whether several instances accept its writes. Otherwise another instance is a copy (P160).
        is_multi_primary: bool,
    },
    /// The time since a database's last restart. It precedes the result of a check that finds a marker absent (P125).
    Uptime {
        resource: Box<Resource>,
        uptime: Duration,
    },
    Disconnected {
        connection: ConnectionId,
    },
    /// Like `Disconnected`, but through no fault of the client, so nothing counts against its messages (P22).
    Interrupted {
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
    Response {
        request: RequestId,
        response: Result<Response, RequestRefused>,
    },
    Call {
        call: CallId,
        resource: Resource,
        request: ResourceRequest,
    },
    /// The host must roll back the local branch of this unlogged transaction. This action also follows a refused
    /// command for which the host froze the branch.
    RollbackLocal {
        id: GlobalId,
        reason: RollbackReason,
        blame: Option<CountedBlame>,
        /// What the transaction had enlisted. An outage there excuses its messages (P131).
        resources: Vec<ResourceName>,
    },
    /// The transaction has an early marker. Whatever ends its local branch, only [`Action::RollbackLocal`] may return
    /// the messages (P128).
    HoldLocal {
        id: GlobalId,
    },
    /// No guard keeps the application from committing the early marker at this resource. The host must log the local
    /// branch's locks before it responds to an enlist or a receive (P144).
    LogLocks {
        id: GlobalId,
        resource: ResourceName,
    },
    /// The local branch after [`Action::HoldLocal`] must refuse further work, for this reason.
    CloseLocal {
        id: GlobalId,
        reason: RollbackReason,
    },
    /// The database has committed, but later transactions may conclude first, because send rows are read (P254).
    DelayLocal {
        id: GlobalId,
    },
    /// The local branch must leave out the sends with these rows. Its commit is proposed afterwards (P251).
    UndoLocal {
        id: GlobalId,
        rows: std::collections::BTreeSet<u32>,
    },
    /// A message for the server's log.
    Note(Note),
    /// The host passes [`Event::BarrierPassed`] when everything committed to the log before this is applied (P8).
    Barrier {
        barrier: u64,
    },
}

/// Who requests a rollback.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Asker {
    /// It waits for the check of an early marker (P128).
    Waiting,
    /// It does not wait for that check.
    Ahead,
    /// A dependent, also if it shares its owner's connection.
    Dependent,
}
