//! Lets a queue manager act as a resource of another coordinator. Translates the coordinator's requests into state
//! machine requests and the responses back, as the real driver and server do together.

use handfast_coordinator::{CallFailed, Identity, ResourceRequest, ResourceResponse};
use handfast_protocol::{CoordinatorId, GlobalId, Outcome, PrepareVote, Xid};
use handfast_queue::leader::{self, RequestRefused};
use handfast_state_machine::participant::{NoVote, committed_before, ended_before, prepare_refused};
use handfast_state_machine::{Approach, Attached, Attachment, Refusal, Request, Response};

use crate::limits::SCAN_PAGE;
use crate::names;

/// The progress of a question that takes several requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    Begun,
    /// A branch that cannot be prepared is being rolled back. The vote to roll back follows.
    RollingBack,
    /// The prepared branches on the pages so far.
    Scanned(Vec<Xid>),
}

/// The next step after the answer to a request: the answer to the question, or another request.
#[derive(Debug)]
pub enum Next {
    Respond(Result<ResourceResponse, CallFailed>),
    Request(Request, Progress),
}

/// The first request for a question. `None` means that the question is not for queue managers.
pub fn asked_of_queues(request: &ResourceRequest) -> Option<Request> {
    let verb = match request {
        ResourceRequest::Prepare { xid } => leader::Request::Prepare { xid: xid.clone() },
        ResourceRequest::Commit { xid } => leader::Request::Commit { xid: xid.clone(), one_phase: false },
        ResourceRequest::CommitMany { commits } => leader::Request::CommitMany { commits: commits.clone() },
        ResourceRequest::Rollback { xid } => leader::Request::Rollback { xid: xid.clone(), blame: None },
        ResourceRequest::Abort { xid, cause } => leader::Request::Abort { xid: xid.clone(), cause: (**cause).clone() },
        ResourceRequest::Forget { xid } => leader::Request::Forget { xid: xid.clone() },
        ResourceRequest::UndoSends { xid, rows } => leader::Request::UndoSends { xid: xid.clone(), rows: rows.clone() },
        ResourceRequest::Scan { coordinator } => return Some(recover(*coordinator, None)),
        ResourceRequest::Attach { identity, adopt } => {
            let approach = if *adopt { Approach::Adopt } else { Approach::Again };
            return Some(Request::Attach { coordinator_identity: *identity, approach });
        }
        ResourceRequest::Fence { .. }
        | ResourceRequest::FenceAll { .. }
        | ResourceRequest::Inspect { .. }
        | ResourceRequest::Probe { .. }
        | ResourceRequest::ListMarkers { .. }
        | ResourceRequest::ClearMarkers { .. }
        | ResourceRequest::ReadSendRows { .. }
        | ResourceRequest::CheckMarkers(_) => {
            return None;
        }
    };
    Some(Request::Participant(verb))
}

fn recover(coordinator: CoordinatorId, after: Option<Xid>) -> Request {
    Request::Recover { coordinator, after, limit: SCAN_PAGE }
}

/// Translates the answer to a request for the coordinator that asked the question.
pub fn next(request: &ResourceRequest, progress: Progress, response: Result<Response, Refusal>) -> Next {
    if progress == Progress::RollingBack {
        return Next::Respond(Ok(ResourceResponse::Unable));
    }
    match (request, response) {
        (_, Err(Refusal::NotLeader)) => {
            let cause = "the server is starting".to_owned();
            Next::Respond(Err(CallFailed::Unreachable { resource: names::queues(), cause }))
        }
        // The server's leadership ended while it worked on the question.
        (_, Err(Refusal::Unknown | Refusal::Queue(RequestRefused::Unknown))) => {
            Next::Respond(Err(CallFailed::TimedOut { resource: names::queues() }))
        }
        (ResourceRequest::Prepare { .. }, Ok(Response::Queue(leader::Response::Voted(vote)))) => {
            Next::Respond(Ok(if vote == PrepareVote::Rollback {
                ResourceResponse::Unable
            } else {
                ResourceResponse::Voted(vote)
            }))
        }
        (ResourceRequest::Prepare { xid }, Err(Refusal::Queue(refused))) => match prepare_refused(&refused) {
            NoVote::RolledBack => Next::Respond(Ok(ResourceResponse::Unable)),
            NoVote::RollBackFirst => {
                let rollback = leader::Request::Rollback { xid: xid.clone(), blame: None };
                Next::Request(Request::Participant(rollback), Progress::RollingBack)
            }
            NoVote::Unknown => Next::Respond(Err(refused_by(&refused))),
        },
        (ResourceRequest::CommitMany { .. }, Ok(Response::Queue(leader::Response::Committed(results)))) => {
            Next::Respond(Ok(ResourceResponse::Committed(results)))
        }
        (ResourceRequest::CommitMany { .. }, Err(Refusal::Queue(refused))) => {
            let first = committed_before(&refused).ok_or_else(|| refused_by(&refused));
            Next::Respond(first.map(|first| ResourceResponse::Committed(vec![first])))
        }
        (ResourceRequest::Commit { .. }, Err(Refusal::Queue(refused))) => {
            Next::Respond(ended(Outcome::Committed, &refused))
        }
        (ResourceRequest::Rollback { .. } | ResourceRequest::Abort { .. }, Err(Refusal::Queue(refused))) => {
            Next::Respond(ended(Outcome::RolledBack, &refused))
        }
        (
            ResourceRequest::Commit { .. }
            | ResourceRequest::Rollback { .. }
            | ResourceRequest::Abort { .. }
            | ResourceRequest::UndoSends { .. }
            | ResourceRequest::Forget { .. },
            Ok(_),
        ) => Next::Respond(Ok(ResourceResponse::Done)),
        (ResourceRequest::Scan { coordinator }, Ok(Response::Recovered(page))) => scanned(*coordinator, progress, page),
        (ResourceRequest::Attach { identity, .. }, Ok(Response::Attached(attached))) => {
            Next::Respond(let_in(*identity, attached))
        }
        (_, Err(refusal)) => Next::Respond(Err(refused_by(&refusal))),
        (_, Ok(response)) => panic!("{response:?} does not answer {request:?}"),
    }
}

fn refused_by(refusal: &dyn std::fmt::Display) -> CallFailed {
    CallFailed::Refused { resource: names::queues(), cause: refusal.to_string() }
}

fn ended(told: Outcome, refused: &RequestRefused) -> Result<ResourceResponse, CallFailed> {
    match ended_before(told, refused) {
        Some(ended) => Ok(ended.map_or_else(ResourceResponse::Heuristic, |()| ResourceResponse::Done)),
        None => Err(refused_by(refused)),
    }
}

/// Collects the coordinator's own prepared branches, page by page (D9).
fn scanned(coordinator: CoordinatorId, progress: Progress, page: Vec<Xid>) -> Next {
    let (is_last, after) = (page.len() < SCAN_PAGE, page.last().cloned());
    let mut found = if let Progress::Scanned(found) = progress { found } else { Vec::new() };
    let is_ours = |xid: &Xid| GlobalId::try_from(xid).is_ok_and(|id| id.coordinator == coordinator);
    found.extend(page.into_iter().filter(is_ours));
    if is_last {
        Next::Respond(Ok(ResourceResponse::Scanned(found)))
    } else {
        Next::Request(recover(coordinator, after), Progress::Scanned(found))
    }
}

/// Translates the queue manager's answer to a coordinator that attaches (P3).
fn let_in(identity: Identity, attached: Attached) -> Result<ResourceResponse, CallFailed> {
    match attached {
        Attached::Recorded => Ok(ResourceResponse::Attached { slots: None }),
        Attached::Ahead(Attachment { incarnation, epoch }) => {
            Ok(ResourceResponse::Ahead { found: Identity { incarnation, epoch, ..identity } })
        }
        Attached::Unknown => Ok(ResourceResponse::UnknownCoordinator),
        Attached::TooMany => Err(refused_by(&"too many coordinators have attached")),
    }
}
