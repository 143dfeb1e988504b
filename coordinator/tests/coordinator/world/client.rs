//! A simulated client. It starts a transaction, enlists resources, prepares, requests the commit, commits at the last
//! resource and reports the result. It may stop at any step.

use handfast_protocol::{ConnectionId, GlobalId, RequestId, ResourceName};

#[derive(Debug)]
pub struct Client {
    pub connection: ConnectionId,
    pub step: Step,
    /// Resources that it has yet to let join.
    pub to_enlist: Vec<ResourceName>,
    /// Two-phase databases that it has yet to prepare, and those that are prepared.
    pub to_prepare: Vec<ResourceName>,
    pub prepared: Vec<ResourceName>,
    /// The last resource that it works at.
    pub last: Option<ResourceName>,
    /// The last resource joins with the request to commit.
    pub joins_late: bool,
    /// The request whose answer it waits for.
    pub waits_for: Option<RequestId>,
}

/// The next step of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Begin,
    Enlist(GlobalId),
    Prepare(GlobalId),
    Commit(GlobalId),
    /// It was told to go: its commit at the last resource is the decision.
    Go(GlobalId),
    ReportCommitted(GlobalId),
    ReportUncertain(GlobalId),
    Rollback(GlobalId),
    /// It does not know how its transaction ended.
    Ask(GlobalId),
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
            | Step::Ask(id) => Some(id),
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
