//! A simulated client. It starts a transaction, enlists resources, prepares, requests the commit, commits at the last
//! resource and reports the result. It may stop at any step.

use handfast_protocol::{ConnectionId, GlobalId, RequestId, ResourceName};

#[derive(Debug)]
pub struct Client {
    pub connection: ConnectionId,
    pub step: Step,
    /// Resources that the client has yet to enlist.
    pub to_enlist: Vec<ResourceName>,
    /// Two-phase databases that the client has yet to prepare, and those already prepared.
    pub to_prepare: Vec<ResourceName>,
    pub prepared: Vec<ResourceName>,
    /// The client's last resource.
    pub last: Option<ResourceName>,
    /// The last resource joins with the request to commit.
    pub joins_late: bool,
    /// The request whose response the client is waiting for.
    pub waits_for: Option<RequestId>,
}

/// The next step of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Begin,
    Enlist(GlobalId),
    Prepare(GlobalId),
    Commit(GlobalId),
    /// The client received `go`, so its commit at the last resource decides the outcome.
    Go(GlobalId),
    ReportCommitted(GlobalId),
    ReportUncertain(GlobalId),
    Rollback(GlobalId),
    /// The client does not know the transaction's outcome, and queries it.
    QueryOutcome(GlobalId),
}

impl Step {
    pub fn id(self) -> Option<GlobalId> {
        match self {
            Step::Begin => None,
            Step::Enlist(id)
            | Step::Prepare(id)
            | Step::Commit(id)
            | Step::Go(id)
            | Step::ReportCommitted(id)
            | Step::ReportUncertain(id)
            | Step::Rollback(id)
            | Step::QueryOutcome(id) => Some(id),
        }
    }
}

impl Client {
    pub fn new(connection: ConnectionId) -> Client {
        Client {
            connection,
            step: Step::Begin,
            to_enlist: Vec::new(),
            to_prepare: Vec::new(),
            prepared: Vec::new(),
            last: None,
            joins_late: false,
            waits_for: None,
        }
    }
}

/// A statement that a client had sent to a database when it stopped. It may still take effect.
#[derive(Debug, Clone)]
pub enum Late {
    Prepare { id: GlobalId, at: ResourceName },
    Commit { id: GlobalId, at: ResourceName },
}
