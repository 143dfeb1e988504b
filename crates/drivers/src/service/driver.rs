//! The driver for a gRPC service. All calls share one connection.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use handfast_db::limits::{CALL_TIMEOUT, SCAN_BRANCHES};
use handfast_db::{CallError, Class, Driver, Secrets};
use handfast_protocol::{
    AbortCause, BranchCommit, CallFailed, CommitResult, CoordinatorId, GlobalId, Heuristic, Identity, Incarnation,
    PrepareVote, Resource, ResourceRequest, ResourceResponse, Xid,
};
use handfast_wire::v1::attach_reply::Kind;
use handfast_wire::{Malformed, rollback_headers, v1};
use tokio::sync::Mutex;
use tokio::time::timeout;
use tracing::info;

use super::connection::{Approach, Client, attach, connect, resource_id};
use super::failure::Failure;
use crate::limits::SCAN_PAGE;
use crate::votes::{Votes, unless_lost};

#[derive(Debug)]
pub struct Service {
    resource: Resource,
    /// The source of the service's API key.
    secrets: Secrets,
    /// Held while connecting, so that calls which find no connection wait for one instead of each making its own. Never held
    /// during a call.
    link: Mutex<Link>,
    votes: Votes,
    /// Whether the service has answered `UNIMPLEMENTED`. It is asked again on a new connection.
    lacks_commit_many: AtomicBool,
}

#[derive(Debug, Default)]
struct Link {
    /// Checked, and believed to work.
    client: Option<Client>,
    /// Counts connections, so that a late failure of an older one does not close a newer one.
    made: u64,
    /// The identity with which the core attached last. A new connection attaches with it again.
    identity: Option<Identity>,
}

impl Service {
    pub fn new(resource: &Resource, secrets: &Secrets, votes: Votes) -> Service {
        let (resource, secrets) = (resource.clone(), secrets.clone());
        Service { resource, secrets, link: Mutex::default(), votes, lacks_commit_many: AtomicBool::new(false) }
    }

    async fn connect(&self) -> Result<Client, Failure> {
        self.lacks_commit_many.store(false, Ordering::Relaxed);
        connect(&self.resource.name, &self.resource.address, &self.secrets).await
    }

    async fn respond(&self, request: ResourceRequest) -> Result<ResourceResponse, Failure> {
        let unsupported = |request| Err(Failure::Unsupported { kind: self.resource.kind, request });
        match request {
            ResourceRequest::Attach { identity, adopt } => self.attach(identity, adopt).await,
            ResourceRequest::Scan { coordinator } => {
                self.over(|client| scan(client, coordinator)).await.map(ResourceResponse::Scanned)
            }
            ResourceRequest::Prepare { xid } => self.over(|client| prepare(client, xid)).await,
            ResourceRequest::Commit { xid } => self.over(|client| commit(client, xid, &self.votes)).await,
            ResourceRequest::CommitMany { commits } => {
                self.over(|client| self.commit_many(client, &commits)).await.map(ResourceResponse::Committed)
            }
            ResourceRequest::Rollback { xid } => self.over(|client| rollback(client, xid, None)).await,
            ResourceRequest::Abort { xid, cause } => self.over(|client| rollback(client, xid, Some(*cause))).await,
            ResourceRequest::Forget { xid } => self.over(|client| forget(client, xid)).await,
            ResourceRequest::UndoSends { xid, rows } => self.over(|client| undo_sends(client, xid, rows)).await,
            ResourceRequest::Fence { .. }
            | ResourceRequest::FenceAll { .. }
            | ResourceRequest::Inspect { .. }
            | ResourceRequest::Probe { .. } => unsupported("fence"),
            ResourceRequest::ClearMarkers { .. } => unsupported("clearing of marker rows"),
            ResourceRequest::CheckMarkers(_)
            | ResourceRequest::ListMarkers { .. }
            | ResourceRequest::ReadSendRows { .. } => unsupported("check of marker rows"),
        }
    }

    /// A service without `CommitMany` gets only the first commit, and none that it would have to hold (P202).
    async fn commit_many(&self, mut client: Client, commits: &[BranchCommit]) -> Result<Vec<CommitResult>, Failure> {
        if !self.lacks_commit_many.load(Ordering::Relaxed) {
            match client.commit_many(v1::CommitManyRequest { commits: commits.iter().map(Into::into).collect() }).await
            {
                Err(status) if status.code() == tonic::Code::Unimplemented => {
                    self.lacks_commit_many.store(true, Ordering::Relaxed);
                }
                reply => {
                    let results = reply?.into_inner().results.into_iter().map(CommitResult::try_from);
                    return results.collect::<Result<_, _>>().map_err(|value| Failure::UnknownResponse { value });
                }
            }
        }
        Ok(match commits.first() {
            None => Vec::new(),
            Some(first) if first.hold => vec![CommitResult::Deferred],
            Some(first) => match commit(client, first.xid.clone(), &self.votes).await? {
                ResourceResponse::Heuristic(heuristic) => vec![CommitResult::Heuristic(heuristic)],
                _ => vec![CommitResult::Done],
            },
        })
    }

    /// Sends a request over a verified connection, and discards the connection if it fails or times out. Otherwise a
    /// peer that vanished would keep it open for about 15 minutes.
    async fn over<T, A>(&self, request: impl FnOnce(Client) -> A) -> Result<T, Failure>
    where
        A: Future<Output = Result<T, Failure>>,
    {
        let (client, made) = self.connected().await?;
        let response = request(client).await;
        let lost = |failure: &Failure| failure.is_loss_of_connection() || failure.class() == Class::TimedOut;
        if response.as_ref().is_err_and(lost) {
            self.disconnect(made).await;
        }
        response
    }

    /// Attaches the coordinator (P3). Uses a new connection, because the operator may have replaced the service.
    async fn attach(&self, identity: Identity, adopt: bool) -> Result<ResourceResponse, Failure> {
        let mut link = self.link.lock().await;
        *link = Link { made: link.made + 1, ..Link::default() };
        let mut client = self.connect().await?;
        let approach = if adopt { Approach::Adopt } else { Approach::Again };
        let reply = attach(&mut client, identity, approach).await?;
        self.check(&reply)?;
        match kind(&reply)? {
            Kind::Attached => {
                link.client = Some(client);
                link.identity = Some(identity);
                Ok(ResourceResponse::Attached { slots: reply.slots })
            }
            Kind::UnknownCoordinator => Ok(ResourceResponse::UnknownCoordinator),
            Kind::Ahead => {
                let incarnation = Incarnation(reply.found_incarnation);
                let found = Identity { incarnation, epoch: reply.found_epoch, ..identity };
                Ok(ResourceResponse::Ahead { found })
            }
        }
    }

    /// A connection to the service that was registered, on which it has accepted this coordinator.
    async fn connected(&self) -> Result<(Client, u64), Failure> {
        let mut link = self.link.lock().await;
        if let Some(client) = &link.client {
            return Ok((client.clone(), link.made));
        }
        let identity = link.identity.ok_or(Failure::NotAttached)?;
        let mut client = self.connect().await?;
        let reply = attach(&mut client, identity, Approach::Again).await?;
        self.check(&reply)?;
        match kind(&reply)? {
            Kind::Attached => {}
            Kind::Ahead | Kind::UnknownCoordinator => return Err(Failure::NotAttached),
        }
        link.made += 1;
        link.client = Some(client.clone());
        Ok((client, link.made))
    }

    async fn disconnect(&self, made: u64) {
        let mut link = self.link.lock().await;
        if link.made == made {
            link.client = None;
        }
    }

    fn check(&self, reply: &v1::AttachReply) -> Result<(), Failure> {
        let found = resource_id(reply)?;
        match found == self.resource.id {
            true => Ok(()),
            false => Err(Failure::WrongResource { found }),
        }
    }
}

#[async_trait]
impl Driver for Service {
    async fn call(&self, request: ResourceRequest) -> Result<ResourceResponse, CallFailed> {
        let resp = timeout(CALL_TIMEOUT, self.respond(request.clone())).await.unwrap_or(Err(Failure::TimedOut));
        self.votes.observe(&request, resp.as_ref().ok());
        resp.map_err(|failure| failure.at(&self.resource))
    }
}

async fn prepare(mut client: Client, xid: Xid) -> Result<ResourceResponse, Failure> {
    let (headers, reply, _) = client.prepare(v1::PrepareRequest { xid: Some((&xid).into()) }).await?.into_parts();
    let vote = v1::PrepareVote::try_from(reply.vote).map_err(|_| Malformed::Vote(reply.vote))?;
    let vote = PrepareVote::try_from(vote)?;
    if vote == PrepareVote::Rollback {
        info!(%xid, reason = reply.reason, "the service voted to roll back");
        if rollback_headers::is_blameless(&headers) {
            return Ok(ResourceResponse::Unable);
        }
    }
    Ok(ResourceResponse::Voted(vote))
}

async fn commit(mut client: Client, xid: Xid, votes: &Votes) -> Result<ResourceResponse, Failure> {
    let is_lost = match GlobalId::try_from(&xid) {
        Ok(id) => votes.is_lost(&xid, scan(client.clone(), id.coordinator)).await?,
        Err(_) => false,
    };
    let reply = client.commit(v1::CommitRequest { xid: Some((&xid).into()) }).await?.into_inner();
    Ok(unless_lost(ended(reply.heuristic)?, is_lost))
}

async fn rollback(mut client: Client, xid: Xid, cause: Option<AbortCause>) -> Result<ResourceResponse, Failure> {
    let mut request = tonic::Request::new(v1::RollbackRequest { xid: Some((&xid).into()) });
    if let Some(cause) = cause {
        rollback_headers::set_cause(request.metadata_mut(), cause);
    }
    ended(client.rollback(request).await?.into_inner().heuristic)
}

/// Only a queue manager implements the call.
async fn undo_sends(mut client: Client, xid: Xid, rows: BTreeSet<u32>) -> Result<ResourceResponse, Failure> {
    match client.undo_sends(v1::UndoSendsRequest { xid: Some((&xid).into()), rows: Vec::from_iter(rows) }).await {
        Err(status) if status.code() != tonic::Code::Unimplemented => Err(status.into()),
        _ => Ok(ResourceResponse::Done),
    }
}

async fn forget(mut client: Client, xid: Xid) -> Result<ResourceResponse, Failure> {
    client.forget(v1::ForgetRequest { xid: Some((&xid).into()) }).await?;
    Ok(ResourceResponse::Done)
}

/// Scans page by page (D9). Branches without the coordinator's identity are not reported, even if the service lists them.
async fn scan(mut client: Client, coordinator: CoordinatorId) -> Result<Vec<Xid>, Failure> {
    let identity = coordinator.0.as_bytes().to_vec();
    let (mut xids, mut after) = (Vec::new(), None);
    while xids.len() < SCAN_BRANCHES {
        let request = v1::RecoverRequest { coordinator: identity.clone().into(), after, limit: SCAN_PAGE };
        let page = client.recover(request).await?.into_inner().xids;
        let last = page.len() < SCAN_PAGE as usize;
        after = page.last().cloned();
        for xid in page {
            let xid = Xid::try_from(xid)?;
            if GlobalId::try_from(&xid).is_ok_and(|id| id.coordinator == coordinator) {
                xids.push(xid);
            }
        }
        if last {
            break;
        }
    }
    Ok(xids)
}

fn ended(heuristic: i32) -> Result<ResourceResponse, Failure> {
    let known = v1::Heuristic::try_from(heuristic).map_err(|_| Failure::UnknownResponse { value: heuristic })?;
    Ok(Option::<Heuristic>::from(known).map_or(ResourceResponse::Done, ResourceResponse::Heuristic))
}

fn kind(reply: &v1::AttachReply) -> Result<Kind, Failure> {
    Kind::try_from(reply.kind).map_err(|_| Failure::UnknownResponse { value: reply.kind })
}
