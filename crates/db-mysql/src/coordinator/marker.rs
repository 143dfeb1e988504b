//! The driver for a last resource, whose local commit with a marker row decides the transaction (P11). Nothing is
//! prepared. The coordinator learns an outcome with a fence, which also prevents an undecided transaction from
//! committing later (P12).

use async_trait::async_trait;
use handfast_db::limits::CLEAR_ROWS;
use handfast_db::{Driver, Secrets, Sessions};
use handfast_protocol::marker::{COMMITTED, OUTCOME_TABLE, ROLLED_BACK};
use handfast_protocol::{CallFailed, GlobalId, Identity, Outcome, Resource, ResourceRequest, ResourceResponse};
use mysql_async::prelude::Queryable;
use mysql_async::{Error, from_row_opt};
use uuid::Uuid;

use super::failure::{Failure, NULL};
use super::instance_lock::InstanceLock;
use super::session::Session;
use crate::tables::Tables;

#[derive(Debug)]
pub struct MysqlMarker {
    resource: Resource,
    sessions: Sessions<Session>,
    instance_lock: InstanceLock,
}

impl MysqlMarker {
    pub fn new(resource: &Resource, secrets: &Secrets, member: u64) -> MysqlMarker {
        let sessions = Sessions::new(resource, secrets);
        let instance_lock = InstanceLock::new(resource, secrets, member);
        MysqlMarker { resource: resource.clone(), sessions, instance_lock }
    }

    async fn respond(&self, request: ResourceRequest) -> Result<ResourceResponse, Failure> {
        let unsupported = |request| Err(Failure::Unsupported { kind: self.resource.kind, request });
        match request {
            ResourceRequest::Attach { identity, adopt } => {
                let mut lease = self.sessions.take().await?;
                let verdict = self.instance_lock.attach(&mut lease.session, identity, adopt).await?;
                lease.give_back();
                Ok(verdict.response(None))
            }
            ResourceRequest::Fence { id } => {
                let mut lease = self.sessions.take().await?;
                let outcome = fence(&mut lease.session, &self.resource, id).await?;
                lease.give_back();
                Ok(ResourceResponse::Fenced(outcome))
            }
            ResourceRequest::ClearMarkers { from, through } => {
                let mut lease = self.sessions.take().await?;
                clear_markers(&mut lease.session, &self.resource, from, through).await?;
                lease.give_back();
                Ok(ResourceResponse::Done)
            }
            // A last resource has no prepared branches. The query lets the scan serve as a health check.
            ResourceRequest::Scan { .. } => {
                let mut lease = self.sessions.take().await?;
                lease.session.check_resource(&self.resource).await?;
                lease.session.check_writable().await?;
                lease.give_back();
                self.sessions.check_login().await?;
                Ok(ResourceResponse::Scanned(Vec::new()))
            }
            ResourceRequest::Prepare { .. } => unsupported("prepare"),
            ResourceRequest::Commit { .. } => unsupported("commit of a prepared branch"),
            ResourceRequest::Rollback { .. } => unsupported("rollback of a prepared branch"),
            ResourceRequest::Forget { .. } => unsupported("forget"),
        }
    }
}

#[async_trait]
impl Driver for MysqlMarker {
    async fn call(&self, request: ResourceRequest) -> Result<ResourceResponse, CallFailed> {
        self.sessions.within_time(self.respond(request)).await
    }

    async fn stand_by(&self, identity: Identity) -> Result<ResourceResponse, CallFailed> {
        self.sessions.within_time(self.instance_lock.stand_by(&self.sessions, identity)).await
    }
}

/// A session that fails here is closed, and the server rolls back.
async fn fence(session: &mut Session, resource: &Resource, id: GlobalId) -> Result<Outcome, Failure> {
    let fenced = session.run(&Tables::of(resource).fence(id)).await;
    match fenced.result {
        Ok(()) => {}
        Err(Error::Server(db_error)) if db_error.code == NULL => return Err(Failure::Unfit),
        Err(error) => return Err(error.into()),
    }
    let unreadable = |found| Failure::RowUnreadable { table: OUTCOME_TABLE, found };
    let row = fenced.row.ok_or_else(|| unreadable("no row".to_owned()))?;
    let (outcome, found) =
        from_row_opt::<(String, Option<String>)>(row).map_err(|error| unreadable(error.to_string()))?;
    let found = found.and_then(|text| Uuid::try_parse(&text).ok());
    if found != Some(resource.id) {
        return Err(Failure::WrongResource { found });
    }
    match outcome.as_str() {
        COMMITTED => Ok(Outcome::Committed),
        ROLLED_BACK => Ok(Outcome::RolledBack),
        _ => Err(unreadable(outcome)),
    }
}

/// Deletes marker rows (P14) in bounded steps. Each step commits on its own, so a call that ran out of time finds less to do the next
/// time.
async fn clear_markers(
    session: &mut Session,
    resource: &Resource,
    from: GlobalId,
    through: GlobalId,
) -> Result<(), Failure> {
    let tables = Tables::of(resource);
    loop {
        let gtrids: Vec<String> = session.conn.query(tables.select_cleared(from, through, CLEAR_ROWS)).await?;
        if gtrids.is_empty() {
            return Ok(());
        }
        session.conn.query_drop(tables.delete(&gtrids)).await?;
    }
}
