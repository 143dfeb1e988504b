//! The driver for a last resource, whose local commit with a marker row decides the transaction (P11). Nothing is
//! prepared. The coordinator learns an outcome with a fence, which also prevents an undecided transaction from
//! committing later (P12).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::TryFutureExt;
use handfast_db::{Driver, Secrets, Sessions, fenced_outcomes};
use handfast_protocol::marker::OUTCOME_TABLE;
use handfast_protocol::{
    CallFailed, GlobalId, Identity, MarkerState, Outcome, Resource, ResourceRequest, ResourceResponse, SendRows,
};
use tokio::sync::watch;
use tokio_postgres::types::Type;

use super::early::{find_open, inspect, read_stored};
use super::failure::Failure;
use super::instance_lock::InstanceLock;
use super::session::{LockSession, Session, expect_flushed, expect_resource, expect_setting, read_resource_id};
use super::shared::{check_markers, clear_markers, list_markers};
use super::standbys::{Standbys, check_waits};
use super::tables::Tables;
use super::writable::Writable;

#[derive(Debug)]
pub struct PostgresMarker {
    resource: Resource,
    sessions: Sessions<Session>,
    lock_sessions: Sessions<LockSession>,
    instance_lock: InstanceLock,
    standbys: Standbys,
    writable: Arc<Writable>,
    /// Is found out at each attach.
    allows_anchors: AtomicBool,
}

impl PostgresMarker {
    pub fn new(resource: &Resource, secrets: &Secrets, member: u64) -> PostgresMarker {
        let (sessions, lock_sessions) = (Sessions::new(resource, secrets), Sessions::new(resource, secrets));
        let writable = Arc::new(Writable::new(resource, secrets));
        let instance_lock = InstanceLock::new(resource, secrets, member, Arc::clone(&writable));
        let (standbys, allows_anchors) = (Standbys::default(), AtomicBool::new(true));
        PostgresMarker {
            resource: resource.clone(),
            sessions,
            lock_sessions,
            instance_lock,
            writable,
            standbys,
            allows_anchors,
        }
    }

    async fn respond(&self, request: ResourceRequest) -> Result<ResourceResponse, Failure> {
        let unsupported = |request| Err(Failure::Unsupported { kind: self.resource.kind, request });
        match request {
            ResourceRequest::Attach { identity, adopt } => {
                let lease = self.sessions.take().await?;
                check_waits(&lease.session).await?;
                let verdict = self.instance_lock.attach(&lease.session, identity, adopt).await?;
                self.standbys.refresh(&lease.session).await?;
                self.allows_anchors.store(super::early::allows_anchors(&lease.session).await?, Ordering::Relaxed);
                lease.give_back();
                Ok(verdict.response(None))
            }
            ResourceRequest::Fence { id } => Ok(ResourceResponse::Fenced(self.fence(&[id]).await?[0])),
            ResourceRequest::FenceAll { ids } => Ok(ResourceResponse::FencedAll(self.fence(&ids).await?)),
            ResourceRequest::Inspect { ids, is_prompt } => {
                if is_prompt && self.are_all_open(&ids).await? {
                    return Ok(ResourceResponse::Inspected(vec![MarkerState::Open; ids.len()]));
                }
                let mut lease = self.sessions.take().await?;
                let states = inspect(&mut lease.session, &self.resource, &ids).await?;
                lease.give_back();
                Ok(ResourceResponse::Inspected(states))
            }
            ResourceRequest::ReadSendRows { rows } => {
                let lease = self.sessions.take().await?;
                let stored = read_stored(&lease.session, &self.resource, &SendRows::keys(&rows)).await?;
                lease.give_back();
                Ok(ResourceResponse::Listed(stored.into_iter().collect()))
            }
            ResourceRequest::CheckMarkers(check) => {
                let lease = self.sessions.take().await?;
                let found = check_markers(&lease.session, &self.resource, &check).await?;
                lease.give_back();
                Ok(ResourceResponse::Checked(found))
            }
            ResourceRequest::ListMarkers { user } => {
                let lease = self.sessions.take().await?;
                let listed = list_markers(&lease.session, &self.resource, user).await?;
                lease.give_back();
                Ok(listed)
            }
            ResourceRequest::ClearMarkers { from, through } => {
                let lease = self.sessions.take().await?;
                clear_markers(&lease.session, &self.resource, from, through).await?;
                lease.give_back();
                Ok(ResourceResponse::Done)
            }
            // A last resource has no prepared branches. The query lets the scan serve as a health check.
            ResourceRequest::Scan { .. } => {
                let lease = self.sessions.take().await?;
                self.writable.check(&lease.session).await?;
                self.standbys.refresh(&lease.session).await?;
                lease.give_back();
                self.sessions.check_login().await?;
                Ok(ResourceResponse::Scanned(Vec::new()))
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

    async fn are_all_open(&self, ids: &[GlobalId]) -> Result<bool, Failure> {
        let mut lease = self.lock_sessions.take().await?;
        // No health check finds this session stale, so the full check decides after a failure.
        let Ok(open) = find_open(&mut lease.session.0, ids).await else { return Ok(false) };
        lease.give_back();
        Ok(ids.iter().all(|id| open.contains(id)))
    }

    /// Returns the outcomes of transactions, and ends those that are undecided (P12). The rows arrive before the
    /// statement has committed; only the end of the stream confirms the commit, and `tokio_postgres` waits for it.
    async fn fence(&self, ids: &[GlobalId]) -> Result<Vec<Outcome>, Failure> {
        let mut lease = self.sessions.take().await?;
        let gtrids: Vec<Vec<u8>> = ids.iter().map(|id| id.to_bytes().to_vec()).collect();
        let rows = lease.session.query_often(&Tables::of(&self.resource).fence(), &gtrids, Type::BYTEA_ARRAY).await?;
        lease.session.check_replicated()?;
        let mut found = Vec::new();
        for row in rows {
            expect_flushed(row.try_get(1)?)?;
            expect_setting("transaction_isolation", "read committed", row.try_get(2)?)?;
            expect_resource(&self.resource, row.try_get::<_, Option<&str>>(3)?.and_then(read_resource_id))?;
            found.push((row.try_get(4)?, row.try_get(0)?));
        }
        lease.give_back();
        fenced_outcomes(ids, found).map_err(|found| Failure::RowUnreadable { table: OUTCOME_TABLE, found })
    }
}

#[async_trait]
impl Driver for PostgresMarker {
    async fn call(&self, request: ResourceRequest) -> Result<ResourceResponse, CallFailed> {
        self.sessions.within_time(self.respond(request).inspect_err(|failure| self.writable.note(failure))).await
    }

    fn drops(&self) -> Option<watch::Receiver<Option<CallFailed>>> {
        Some(self.writable.drops())
    }

    fn allows_anchors(&self) -> bool {
        self.allows_anchors.load(Ordering::Relaxed)
    }

    async fn uptime(&self) -> Option<Duration> {
        let lease = self.sessions.take().await.ok()?;
        let uptime = super::early::uptime(&lease.session).await.ok()?;
        lease.give_back();
        uptime
    }

    fn has_standbys(&self) -> bool {
        self.standbys.are_awaited()
    }

    async fn check_replication(&self) -> Result<(), CallFailed> {
        self.sessions.within_time(self.standbys.check(&self.sessions, &self.resource)).await
    }

    async fn stand_by(&self, identity: Identity) -> Result<ResourceResponse, CallFailed> {
        self.sessions.within_time(self.instance_lock.stand_by(&self.sessions, &self.standbys, identity)).await
    }
}
