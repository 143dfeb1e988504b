//! The `ResourceManager` gRPC service, through which other coordinators use this queue manager as a participant (XA+
//! 2.3). The service is stateless: it translates each call into a request to the state machine.

use handfast_coordinator::Identity;
use handfast_protocol::{
    BranchCommit, COMMITS_AT_ONCE_MAX, CoordinatorId, Incarnation, Outcome, PrepareVote, UNDONE_AT_ONCE_MAX, Xid,
};
use handfast_queue::leader;
use handfast_queue::leader::RequestRefused;
use handfast_state_machine::participant::{self, NoVote};
use handfast_state_machine::{Approach, Attached, Attachment, Refusal, Request, Response};
use handfast_wire::v1::attach_reply::Kind;
use handfast_wire::v1::resource_manager_server::ResourceManager;
use handfast_wire::{commit_headers, rollback_headers, v1};
use tonic::Status;
use uuid::Uuid;

use crate::auth::authenticator::{Principal, principal};
use crate::runtime::core_thread::Core;

#[derive(Debug)]
pub struct Participant {
    core: Core,
    /// The queue manager's id. Coordinators compare it at every connect (P3).
    resource_id: Uuid,
}

impl Participant {
    pub fn new(core: Core, resource_id: Uuid) -> Participant {
        Participant { core, resource_id }
    }

    async fn send_request(&self, user: &Principal, request: Request) -> Result<Result<Response, Refusal>, Status> {
        self.core.send_request_as(user, request, None).await.map_err(|stopped| Status::unavailable(stopped.to_string()))
    }

    async fn request_queues(
        &self,
        user: &Principal,
        req: leader::Request,
    ) -> Result<Result<leader::Response, RequestRefused>, Status> {
        match self.send_request(user, Request::Participant(req)).await? {
            Ok(Response::Queue(response)) => Ok(Ok(response)),
            Err(Refusal::Queue(refused)) => Ok(Err(refused)),
            Ok(other) => Err(Status::internal(format!("not an answer of the queues: {other:?}"))),
            Err(refusal) => Err(failed(&refusal)),
        }
    }

    /// Rolls the branch back before voting to roll back, because the coordinator does not contact it again after that
    /// vote.
    async fn vote_to_roll_back(
        &self,
        user: &Principal,
        xid: Xid,
        refused: RequestRefused,
    ) -> Result<v1::PrepareReply, Status> {
        match participant::prepare_refused(&refused) {
            NoVote::RolledBack => {}
            NoVote::Unknown => return Err(unknown(&refused)),
            NoVote::RollBackFirst => {
                drop(self.request_queues(user, leader::Request::Rollback { xid, blame: None }).await?)
            }
        }
        Ok(vote(PrepareVote::Rollback, refused.to_string()))
    }
}

fn vote(vote: PrepareVote, reason: String) -> v1::PrepareReply {
    v1::PrepareReply { vote: v1::PrepareVote::from(vote).into(), reason }
}

fn ended(
    told: Outcome,
    response: Result<leader::Response, RequestRefused>,
) -> Result<tonic::Response<v1::EndReply>, Status> {
    let heuristic = match response {
        Ok(_) => None,
        Err(refusal) => match participant::ended_before(told, &refusal) {
            Some(ended) => ended.err(),
            None => return Err(refused(&refusal)),
        },
    };
    Ok(tonic::Response::new(v1::EndReply { heuristic: v1::Heuristic::from(heuristic).into() }))
}

/// `unavailable` while the server does not lead, and `aborted` if it has ceased to. Any other refusal is final.
fn failed(refusal: &Refusal) -> Status {
    match refusal {
        Refusal::NotLeader => Status::unavailable(refusal.to_string()),
        Refusal::Unknown => Status::aborted(refusal.to_string()),
        Refusal::Denied(_) | Refusal::OtherUsers | Refusal::NoUser => Status::permission_denied(refusal.to_string()),
        _ => Status::failed_precondition(refusal.to_string()),
    }
}

/// The request may have taken effect. The caller finds out by retrying.
fn unknown(refused: &RequestRefused) -> Status {
    Status::aborted(refused.to_string())
}

fn refused(refused: &RequestRefused) -> Status {
    match refused {
        RequestRefused::Unknown => unknown(refused),
        _ => Status::failed_precondition(refused.to_string()),
    }
}

#[allow(clippy::result_large_err, reason = "a status is tonic's, and is sent at once")]
fn xid(wire: Option<v1::Xid>) -> Result<Xid, Status> {
    let xid = wire.ok_or_else(|| Status::invalid_argument("field xid is missing"))?;
    xid.try_into().map_err(|malformed: handfast_wire::Malformed| Status::invalid_argument(malformed.to_string()))
}

#[allow(clippy::result_large_err, reason = "a status is tonic's, and is sent at once")]
fn coordinator(bytes: &[u8]) -> Result<CoordinatorId, Status> {
    let id = Uuid::from_slice(bytes);
    id.map(CoordinatorId).map_err(|_| Status::invalid_argument("a coordinator's id has 16 bytes"))
}

#[tonic::async_trait]
impl ResourceManager for Participant {
    /// Votes to roll back if the branch is unknown here or was rolled back, because it can never commit (P5).
    async fn prepare(
        &self,
        request: tonic::Request<v1::PrepareRequest>,
    ) -> Result<tonic::Response<v1::PrepareReply>, Status> {
        let user = &principal(&request)?;
        let xid = xid(request.into_inner().xid)?;
        let reply = match self.request_queues(user, leader::Request::Prepare { xid: xid.clone() }).await? {
            Ok(leader::Response::Voted(voted)) => vote(voted, String::new()),
            Ok(other) => return Err(Status::internal(format!("not an answer to prepare: {other:?}"))),
            Err(refused) => self.vote_to_roll_back(user, xid, refused).await?,
        };
        let mut response = tonic::Response::new(reply);
        // A queue manager refuses bad work when it is requested, and not at the prepare (P117).
        rollback_headers::set_blameless(response.metadata_mut());
        Ok(response)
    }

    async fn commit(
        &self,
        request: tonic::Request<v1::CommitRequest>,
    ) -> Result<tonic::Response<v1::EndReply>, Status> {
        let user = &principal(&request)?;
        // A coordinator without `CommitMany` cannot release a hold, but repeats this call after its databases (P202).
        if commit_headers::has_deferral(request.metadata()) {
            let mut response = tonic::Response::new(v1::EndReply::default());
            commit_headers::set_deferral(response.metadata_mut());
            return Ok(response);
        }
        let xid = xid(request.into_inner().xid)?;
        ended(Outcome::Committed, self.request_queues(user, leader::Request::Commit { xid, one_phase: false }).await?)
    }

    async fn commit_many(
        &self,
        request: tonic::Request<v1::CommitManyRequest>,
    ) -> Result<tonic::Response<v1::CommitManyReply>, Status> {
        let user = &principal(&request)?;
        let commits = request.into_inner().commits.into_iter().take(COMMITS_AT_ONCE_MAX).map(BranchCommit::try_from);
        let commits = commits.collect::<Result<_, _>>().map_err(|wrong| Status::invalid_argument(wrong.to_string()))?;
        let results = match self.request_queues(user, leader::Request::CommitMany { commits }).await? {
            Ok(leader::Response::Committed(results)) => results,
            Ok(other) => return Err(Status::internal(format!("not an answer to commit: {other:?}"))),
            Err(refusal) => vec![participant::committed_before(&refusal).ok_or_else(|| refused(&refusal))?],
        };
        Ok(tonic::Response::new(v1::CommitManyReply { results: results.into_iter().map(Into::into).collect() }))
    }

    async fn undo_sends(
        &self,
        request: tonic::Request<v1::UndoSendsRequest>,
    ) -> Result<tonic::Response<v1::UndoSendsReply>, Status> {
        let user = &principal(&request)?;
        let v1::UndoSendsRequest { xid: branch, rows } = request.into_inner();
        if rows.len() > UNDONE_AT_ONCE_MAX {
            return Err(Status::invalid_argument(format!("a request has at most {UNDONE_AT_ONCE_MAX} rows")));
        }
        let undo = leader::Request::UndoSends { xid: xid(branch)?, rows: rows.into_iter().collect() };
        self.request_queues(user, undo).await?.map_err(|refusal| refused(&refusal))?;
        Ok(tonic::Response::new(v1::UndoSendsReply {}))
    }

    async fn rollback(
        &self,
        request: tonic::Request<v1::RollbackRequest>,
    ) -> Result<tonic::Response<v1::EndReply>, Status> {
        let user = &principal(&request)?;
        let cause = rollback_headers::cause(request.metadata());
        let xid = xid(request.into_inner().xid)?;
        let rollback = match cause {
            Some(cause) => leader::Request::Abort { xid, cause },
            None => leader::Request::Rollback { xid, blame: None },
        };
        let response = self.request_queues(user, rollback).await?;
        ended(Outcome::RolledBack, response)
    }

    async fn recover(
        &self,
        request: tonic::Request<v1::RecoverRequest>,
    ) -> Result<tonic::Response<v1::RecoverReply>, Status> {
        let user = &principal(&request)?;
        let v1::RecoverRequest { coordinator: id, after, limit } = request.into_inner();
        let coordinator = coordinator(&id)?;
        let after = after.map(|after| xid(Some(after))).transpose()?;
        match self.send_request(user, Request::Recover { coordinator, after, limit: limit as usize }).await? {
            Ok(Response::Recovered(xids)) => {
                Ok(tonic::Response::new(v1::RecoverReply { xids: xids.iter().map(v1::Xid::from).collect() }))
            }
            Ok(other) => Err(Status::internal(format!("not an answer to recover: {other:?}"))),
            Err(refusal) => Err(failed(&refusal)),
        }
    }

    async fn forget(
        &self,
        request: tonic::Request<v1::ForgetRequest>,
    ) -> Result<tonic::Response<v1::ForgetReply>, Status> {
        let user = &principal(&request)?;
        let xid = xid(request.into_inner().xid)?;
        match self.request_queues(user, leader::Request::Forget { xid }).await? {
            Ok(_) => Ok(tonic::Response::new(v1::ForgetReply {})),
            Err(other) => Err(refused(&other)),
        }
    }

    async fn attach(
        &self,
        request: tonic::Request<v1::AttachRequest>,
    ) -> Result<tonic::Response<v1::AttachReply>, Status> {
        let user = &principal(&request)?;
        let v1::AttachRequest { coordinator: id, incarnation, epoch, adopt, first } = request.into_inner();
        let coordinator_identity =
            Identity { coordinator: coordinator(&id)?, incarnation: Incarnation(incarnation), epoch };
        let approach = match (adopt, first) {
            (true, _) => Approach::Adopt,
            (false, true) => Approach::First,
            (false, false) => Approach::Again,
        };
        let (kind, found) = match self.send_request(user, Request::Attach { coordinator_identity, approach }).await? {
            Ok(Response::Attached(Attached::Recorded)) => (Kind::Attached, None),
            Ok(Response::Attached(Attached::Ahead(found))) => (Kind::Ahead, Some(found)),
            Ok(Response::Attached(Attached::Unknown)) => (Kind::UnknownCoordinator, None),
            Ok(Response::Attached(Attached::TooMany)) => {
                let text = "this queue manager has reached its limit of attached coordinators; use one of them";
                return Err(Status::resource_exhausted(text));
            }
            Ok(other) => return Err(Status::internal(format!("not an answer to attach: {other:?}"))),
            Err(refusal) => return Err(failed(&refusal)),
        };
        Ok(tonic::Response::new(v1::AttachReply {
            kind: kind.into(),
            resource_id: self.resource_id.into_bytes().to_vec().into(),
            found_incarnation: found.map_or(0, |Attachment { incarnation, .. }| incarnation.0),
            found_epoch: found.map_or(0, |Attachment { epoch, .. }| epoch),
            // Prepared branches have no limit. Memory limits the active ones, and the disk can hold more than any
            // coordinator creates.
            slots: None,
        }))
    }
}
