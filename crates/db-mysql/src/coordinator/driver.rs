//! Carries out the coordinator's requests, for a last resource and for a two-phase resource.

use std::sync::{Mutex, PoisonError};

use async_trait::async_trait;
use handfast_db::script::Instance;
use handfast_db::{Driver, Secrets, Sessions};
use handfast_protocol::{CallFailed, Identity, Outcome, Resource, ResourceRequest, ResourceResponse};

use super::early::{inspect, read_send_rows, show_presence};
use super::engines::Engines;
use super::failure::Failure;
use super::instance_lock::InstanceLock;
use super::marker::{check_markers, clear_markers, fence, list_markers};
use super::restores::Restores;
use super::session::Session;
use super::two_phase::{finish, scan};
use crate::limits::{ENGINES_CHECKED_FOR, PREPARED_BRANCHES_MAX};

#[derive(Debug)]
pub struct MysqlDriver {
    resource: Resource,
    sessions: Sessions<Session>,
    instance_lock: InstanceLock,
    restores: Restores,
    engines: Engines,
    instance: Mutex<Instance>,
}

impl MysqlDriver {
    pub fn new(resource: &Resource, secrets: &Secrets, member: u64) -> MysqlDriver {
        let sessions = Sessions::new(resource, secrets);
        let instance_lock = InstanceLock::new(resource, secrets, member);
        MysqlDriver {
            resource: resource.clone(),
            sessions,
            instance_lock,
            restores: Restores::default(),
            engines: Engines::default(),
            instance: Mutex::default(),
        }
    }

    async fn respond(&self, request: ResourceRequest) -> Result<ResourceResponse, Failure> {
        let is_scan = matches!(request, ResourceRequest::Scan { .. });
        let mut lease = self.sessions.take().await?;
        let response = self.respond_over(&mut lease.session, request).await?;
        lease.give_back();
        if is_scan {
            self.sessions.check_login().await?;
        }
        Ok(response)
    }

    async fn search_tables(&self) -> Result<(), Failure> {
        let mut lease = self.sessions.take().await?;
        self.engines.check(&mut lease.session, ENGINES_CHECKED_FOR).await?;
        lease.give_back();
        Ok(())
    }

    async fn respond_over(&self, session: &mut Session, request: ResourceRequest) -> Result<ResourceResponse, Failure> {
        let resource = &self.resource;
        let is_last = resource.kind.is_last_resource();
        let unsupported = |request| Err(Failure::Unsupported { kind: resource.kind, request });
        match request {
            ResourceRequest::Attach { identity, adopt } => {
                self.restores.check(session, resource).await?;
                let instance = session.instance().await?;
                *self.instance.lock().unwrap_or_else(PoisonError::into_inner) = instance;
                let verdict = self.instance_lock.attach(session, identity, adopt).await?;
                Ok(verdict.response((!is_last).then_some(PREPARED_BRANCHES_MAX)))
            }
            ResourceRequest::CheckMarkers(check) => {
                self.restores.check(session, resource).await?;
                Ok(ResourceResponse::Checked(check_markers(session, resource, &check).await?))
            }
            ResourceRequest::ListMarkers { user } => {
                self.restores.check(session, resource).await?;
                list_markers(session, resource, user).await
            }
            ResourceRequest::ReadSendRows { rows } => {
                Ok(ResourceResponse::Listed(read_send_rows(session, resource, &rows).await?))
            }
            ResourceRequest::ClearMarkers { from, through } => {
                clear_markers(session, resource, from, through).await?;
                Ok(ResourceResponse::Done)
            }
            // The checks let the scan serve as a health check. A last resource has no prepared branches.
            ResourceRequest::Scan { coordinator } => {
                session.check_resource(resource).await?;
                session.check_writable().await?;
                if !session.has_redo_log().await? {
                    return Err(Failure::Unfit);
                }
                self.restores.check(session, resource).await?;
                show_presence(session, resource).await?;
                let xids = if is_last { Vec::new() } else { scan(session, resource, coordinator).await? };
                Ok(ResourceResponse::Scanned(xids))
            }
            ResourceRequest::Fence { id } if is_last => {
                Ok(ResourceResponse::Fenced(fence(session, resource, &[id]).await?[0]))
            }
            ResourceRequest::FenceAll { ids } if is_last => {
                Ok(ResourceResponse::FencedAll(fence(session, resource, &ids).await?))
            }
            ResourceRequest::Inspect { ids, .. } if is_last => {
                Ok(ResourceResponse::Inspected(inspect(session, resource, &ids).await?))
            }
            ResourceRequest::Commit { xid } if !is_last => finish(session, resource, xid, Outcome::Committed).await,
            ResourceRequest::Rollback { xid } if !is_last => finish(session, resource, xid, Outcome::RolledBack).await,
            ResourceRequest::Fence { .. } | ResourceRequest::FenceAll { .. } | ResourceRequest::Inspect { .. } => {
                unsupported("fence")
            }
            ResourceRequest::Probe { .. } => unsupported("probe"),
            ResourceRequest::Prepare { .. } => unsupported("prepare"),
            ResourceRequest::Commit { .. } | ResourceRequest::CommitMany { .. } => {
                unsupported("commit of a prepared branch")
            }
            ResourceRequest::Rollback { .. } => unsupported("rollback of a prepared branch"),
            ResourceRequest::Abort { .. } => unsupported("rollback with a cause"),
            ResourceRequest::UndoSends { .. } => unsupported("undoing of sends"),
            ResourceRequest::Forget { .. } => unsupported("forget"),
        }
    }
}

#[async_trait]
impl Driver for MysqlDriver {
    async fn call(&self, request: ResourceRequest) -> Result<ResourceResponse, CallFailed> {
        self.sessions.within_time(self.respond(request)).await
    }

    async fn check_engines(&self) -> Result<(), CallFailed> {
        self.sessions.within_time(self.search_tables()).await
    }

    fn instance(&self) -> Instance {
        *self.instance.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn stand_by(&self, identity: Identity) -> Result<ResourceResponse, CallFailed> {
        self.sessions.within_time(self.instance_lock.stand_by(&self.sessions, identity)).await
    }
}
