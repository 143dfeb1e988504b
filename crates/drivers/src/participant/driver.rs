//! Carries out the coordinator's requests at a participant.
//!
//! A participant that has lost its data answers every commit with success. So the driver verifies the stored text (P3)
//! with each scan and on each new connection, and a failure closes all idle connections.

use std::sync::{Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use handfast_db::limits::{CALL_TIMEOUT, SCAN_BRANCHES, SESSIONS_PER_RESOURCE};
use handfast_db::{AttachVerdict, AttachmentRecord, CallError, Driver, Secrets};
use handfast_protocol::{
    CallFailed, CoordinatorId, Identity, Outcome, PrepareVote, PreparedName, Resource, ResourceRequest,
    ResourceResponse, Xid,
};
use hyper::Method;
use tokio::time::timeout;

use super::answers::Answer;
use super::attachment;
use super::connection::Connection;
use super::failure::Failure;
use crate::limits::PARTICIPANT_BRANCHES_MAX;
use crate::votes::{Votes, unless_lost};

pub struct Participant {
    resource: Resource,
    secrets: Secrets,
    /// Never locked across an await.
    state: Mutex<State>,
    votes: Votes,
}

#[derive(Default)]
struct State {
    idle: Vec<Connection>,
    /// The identity with which the coordinator attached last.
    attached: Option<Identity>,
}

impl Participant {
    pub fn new(resource: &Resource, secrets: &Secrets, votes: Votes) -> Participant {
        Participant { resource: resource.clone(), secrets: secrets.clone(), state: Mutex::default(), votes }
    }

    async fn respond(&self, request: &ResourceRequest) -> Result<ResourceResponse, Failure> {
        let idle = self.state().idle.pop();
        if let Some(mut connection) = idle
            && connection.is_open().await
        {
            match self.respond_over(connection, request, true).await {
                // The participant may have closed the idle connection just now. Every request can be repeated.
                Err(Failure::Http(_)) => {}
                response => return response,
            }
        }
        self.respond_over(self.connection().await?, request, false).await
    }

    async fn respond_over(
        &self,
        mut connection: Connection,
        request: &ResourceRequest,
        is_verified: bool,
    ) -> Result<ResourceResponse, Failure> {
        let named = async |connection: &mut Connection, xid: &Xid| {
            let name = PreparedName::of(xid).ok_or_else(|| Failure::ForeignBranch { xid: xid.clone() })?;
            if !is_verified {
                self.verify(connection, name.id.coordinator).await?;
            }
            Ok::<_, Failure>(name)
        };
        let response = match request {
            ResourceRequest::Attach { identity, adopt } => {
                // The connection is not kept, because the verdict may be negative.
                return self.attach(&mut connection, *identity, *adopt).await;
            }
            ResourceRequest::Scan { coordinator } => {
                self.verify(&mut connection, *coordinator).await?;
                let names = prepared(&mut connection).await?;
                let ours = names
                    .iter()
                    .filter(|name| name.id.coordinator == *coordinator && name.resource == self.resource.name);
                ResourceResponse::Scanned(ours.take(SCAN_BRANCHES).map(PreparedName::xid).collect())
            }
            ResourceRequest::Prepare { xid } => {
                let name = named(&mut connection, xid).await?;
                ResourceResponse::Voted(prepare(&mut connection, &name).await?)
            }
            ResourceRequest::Commit { xid } => {
                let name = named(&mut connection, xid).await?;
                let list =
                    async { prepared(&mut connection).await.map(|all| all.iter().map(PreparedName::xid).collect()) };
                let is_lost = self.votes.is_lost(xid, list).await?;
                unless_lost(finish(&mut connection, &name, Outcome::Committed).await?, is_lost)
            }
            ResourceRequest::Rollback { xid } | ResourceRequest::Abort { xid, .. } => {
                let name = named(&mut connection, xid).await?;
                finish(&mut connection, &name, Outcome::RolledBack).await?
            }
            // A participant decides for itself how long it remembers a branch.
            ResourceRequest::Forget { .. } => return Ok(ResourceResponse::Done),
            ResourceRequest::CommitMany { .. } => return Err(Failure::NoCommitMany),
            ResourceRequest::Fence { .. }
            | ResourceRequest::ReadSendRows { .. }
            | ResourceRequest::UndoSends { .. }
            | ResourceRequest::FenceAll { .. }
            | ResourceRequest::Inspect { .. }
            | ResourceRequest::Probe { .. }
            | ResourceRequest::ListMarkers { .. }
            | ResourceRequest::ClearMarkers { .. }
            | ResourceRequest::CheckMarkers(_) => {
                return Err(Failure::NoMarkers);
            }
        };
        let idle = &mut self.state().idle;
        if idle.len() < SESSIONS_PER_RESOURCE {
            idle.push(connection);
        }
        Ok(response)
    }

    async fn attach(
        &self,
        connection: &mut Connection,
        identity: Identity,
        adopt: bool,
    ) -> Result<ResourceResponse, Failure> {
        let verdict = AttachVerdict::of(Some(self.record(connection, identity.coordinator).await?), identity, adopt);
        if verdict == AttachVerdict::Advance {
            attachment::write(connection, self.resource.id, identity).await?;
            self.state().attached = Some(identity);
        }
        Ok(verdict.response(Some(PARTICIPANT_BRANCHES_MAX)))
    }

    async fn verify(&self, connection: &mut Connection, coordinator: CoordinatorId) -> Result<(), Failure> {
        let record = self.record(connection, coordinator).await?;
        match self.state().attached.map(|identity| AttachVerdict::of(Some(record), identity, false)) {
            Some(AttachVerdict::Ahead(_)) => Err(Failure::Ahead),
            _ => Ok(()),
        }
    }

    /// Fails unless the participant is the registered one. A proxy in front of a stopped service may answer 404 too, so
    /// a missing text is a failure that is tried again, and no verdict.
    async fn record(
        &self,
        connection: &mut Connection,
        coordinator: CoordinatorId,
    ) -> Result<AttachmentRecord, Failure> {
        match attachment::read(connection, coordinator).await? {
            Some(stored) if stored.resource == self.resource.id => Ok(stored.record),
            other => Err(Failure::WrongResource { found: other.map(|stored| stored.resource) }),
        }
    }

    async fn connection(&self) -> Result<Connection, Failure> {
        Connection::new(&self.resource.name, &self.resource.address, &self.secrets).await
    }

    async fn within_time(
        &self,
        call: impl Future<Output = Result<ResourceResponse, Failure>>,
    ) -> Result<ResourceResponse, CallFailed> {
        timeout(CALL_TIMEOUT, call).await.unwrap_or(Err(Failure::TimedOut)).map_err(|failure| {
            self.state().idle.clear();
            failure.at(&self.resource)
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl Driver for Participant {
    async fn call(&self, request: ResourceRequest) -> Result<ResourceResponse, CallFailed> {
        let result = self.within_time(self.respond(&request)).await;
        self.votes.observe(&request, result.as_ref().ok());
        result
    }

    async fn stand_by(&self, identity: Identity) -> Result<ResourceResponse, CallFailed> {
        self.within_time(async {
            let record = self.record(&mut self.connection().await?, identity.coordinator).await?;
            Ok(AttachVerdict::of(Some(record), identity, false).response(None))
        })
        .await
    }
}

pub async fn prepared(connection: &mut Connection) -> Result<Vec<PreparedName>, Failure> {
    connection.ask((Method::GET, "/branches", String::new()), "a JSON array of names", Answer::branches).await
}

pub async fn prepare(connection: &mut Connection, name: &PreparedName) -> Result<PrepareVote, Failure> {
    let request = (Method::POST, &*format!("/branches/{name}/prepare"), String::new());
    connection.ask(request, r#"{"vote": "commit"}, "read-only" or "rollback""#, Answer::vote).await
}

pub async fn finish(
    connection: &mut Connection,
    name: &PreparedName,
    outcome: Outcome,
) -> Result<ResourceResponse, Failure> {
    let verb = match outcome {
        Outcome::Committed => "commit",
        Outcome::RolledBack => "rollback",
    };
    let request = (Method::POST, &*format!("/branches/{name}/{verb}"), String::new());
    connection.ask(request, "a status of 2xx", |answer| answer.ended(outcome)).await
}
