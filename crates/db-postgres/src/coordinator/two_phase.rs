//! The two-phase driver for PostgreSQL. The client runs PREPARE TRANSACTION on its own connection, and this driver
//! completes and recovers the branch (D7).
//!
//! Each prepared transaction also inserts a marker row. The row decides nothing, but later reveals the outcome of a
//! branch that is no longer prepared (P7). A backend may still complete PREPARE after its client has disconnected; a
//! later scan finds that branch, and the coordinator ends it (P8).

use std::sync::Arc;

use async_trait::async_trait;
use futures_util::TryFutureExt;
use futures_util::future::join3;
use handfast_db::limits::SCAN_BRANCHES;
use handfast_db::{AttachVerdict, Driver, Secrets, Sessions};
use handfast_protocol::marker::{COMMITTED, OUTCOME_TABLE, ROLLED_BACK};
use handfast_protocol::{
    CallFailed, CoordinatorId, GlobalId, Heuristic, Identity, Incarnation, Outcome, PrepareVote, PreparedName,
    Resource, ResourceRequest, ResourceResponse, Xid,
};
use tokio::sync::watch;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};

use super::failure::Failure;
use super::instance_lock::InstanceLock;
use super::send_locks;
use super::session::Session;
use super::shared::{check_markers, clear_markers, list_markers};
use super::standbys::{Standbys, check_waits};
use super::tables::Tables;
use super::writable::Writable;

#[derive(Debug)]
pub struct PostgresTwoPhase {
    resource: Resource,
    sessions: Sessions<Session>,
    instance_lock: InstanceLock,
    standbys: Standbys,
    writable: Arc<Writable>,
}

impl PostgresTwoPhase {
    pub fn new(resource: &Resource, secrets: &Secrets, member: u64) -> PostgresTwoPhase {
        let sessions = Sessions::new(resource, secrets);
        let writable = Arc::new(Writable::new(resource, secrets));
        let instance_lock = InstanceLock::new(resource, secrets, member, Arc::clone(&writable));
        PostgresTwoPhase {
            resource: resource.clone(),
            sessions,
            instance_lock,
            writable,
            standbys: Standbys::default(),
        }
    }

    async fn respond(&self, request: ResourceRequest) -> Result<ResourceResponse, Failure> {
        match request {
            ResourceRequest::Attach { identity, adopt } => {
                let lease = self.sessions.take().await?;
                check_waits(&lease.session).await?;
                let slots = slots(&lease.session).await?;
                let verdict: AttachVerdict = self.instance_lock.attach(&lease.session, identity, adopt).await?;
                self.standbys.refresh(&lease.session).await?;
                lease.give_back();
                Ok(verdict.response(Some(slots)))
            }
            ResourceRequest::Scan { coordinator } => {
                let lease = self.sessions.take().await?;
                self.writable.check(&lease.session).await?;
                let xids = scan(&lease.session, &self.resource, coordinator).await?;
                self.standbys.refresh(&lease.session).await?;
                lease.give_back();
                Ok(ResourceResponse::Scanned(xids))
            }
            ResourceRequest::Commit { xid } => self.finish(xid, Outcome::Committed).await,
            ResourceRequest::Rollback { xid } | ResourceRequest::Abort { xid, .. } => {
                self.finish(xid, Outcome::RolledBack).await
            }
            ResourceRequest::ReadSendRows { rows } => {
                let lease = self.sessions.take().await?;
                let locks = lease.session.query_typed_one(send_locks::HELD, &[]).await?.try_get::<_, Vec<i64>>(0)?;
                lease.give_back();
                Ok(ResourceResponse::Listed(send_locks::found(
                    &self.resource.name,
                    &rows,
                    &locks.into_iter().collect(),
                )))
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
            ResourceRequest::Prepare { xid } => self.verify_prepared(xid).await,
            ResourceRequest::Fence { .. }
            | ResourceRequest::FenceAll { .. }
            | ResourceRequest::Inspect { .. }
            | ResourceRequest::Probe { .. } => Err(Failure::Unsupported { kind: self.resource.kind, request: "fence" }),
            ResourceRequest::CommitMany { .. } | ResourceRequest::UndoSends { .. } => {
                Err(Failure::Unsupported { kind: self.resource.kind, request: "commit of many branches" })
            }
            ResourceRequest::Forget { .. } => Err(Failure::Unsupported { kind: self.resource.kind, request: "forget" }),
        }
    }

    /// Votes for a branch that its client has prepared, once the synchronous standbys have it (P124).
    async fn verify_prepared(&self, xid: Xid) -> Result<ResourceResponse, Failure> {
        let name = PreparedName::of(&xid).ok_or(Failure::ForeignBranch { xid })?.to_string();
        let lease = self.sessions.take().await?;
        let query = Tables::of(&self.resource).await_prepared();
        let rows = lease.session.execute_typed(&query, &[(&name, Type::TEXT)]).await?;
        lease.session.check_replicated()?;
        lease.give_back();
        if rows == 0 { Err(Failure::NotPrepared) } else { Ok(ResourceResponse::Voted(PrepareVote::Commit)) }
    }

    async fn finish(&self, xid: Xid, outcome: Outcome) -> Result<ResourceResponse, Failure> {
        let name = PreparedName::of(&xid).ok_or(Failure::ForeignBranch { xid })?;
        let lease = self.sessions.take().await?;
        let response = finish(&lease.session, &self.resource, &name, outcome).await?;
        // Phase two had no settings behind a proxy, and so may not have waited for the standbys (P124).
        if lease.session.is_proxied && self.standbys.are_awaited() {
            marker_outcome(&lease.session, &self.resource, name.id).await?;
        }
        lease.session.check_replicated()?;
        lease.give_back();
        Ok(response)
    }
}

#[async_trait]
impl Driver for PostgresTwoPhase {
    async fn call(&self, request: ResourceRequest) -> Result<ResourceResponse, CallFailed> {
        self.sessions.within_time(self.respond(request).inspect_err(|failure| self.writable.note(failure))).await
    }

    fn drops(&self) -> Option<watch::Receiver<Option<CallFailed>>> {
        Some(self.writable.drops())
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

/// Returns the server's limit of concurrently prepared branches, which all applications share (P9).
async fn slots(session: &Session) -> Result<u32, Failure> {
    let setting = "SELECT current_setting('max_prepared_transactions')::int";
    let slots: i32 = session.query_typed_one(setting, &[]).await?.try_get(0)?;
    match u32::try_from(slots) {
        Ok(0) | Err(_) => Err(Failure::NoPreparedTransactions),
        Ok(slots) => Ok(slots),
    }
}

/// Lists the prepared branches in this database that have the coordinator's id, oldest first (D9). A branch whose name
/// does not match in every part belongs to another application. It is not reported, and therefore never touched.
async fn scan(session: &Session, resource: &Resource, coordinator: CoordinatorId) -> Result<Vec<Xid>, Failure> {
    const NAMES: &str = "SELECT gid FROM pg_catalog.pg_prepared_xacts \
         WHERE database = current_database() AND left(gid, length($1)) = $1 ORDER BY prepared, gid LIMIT $2";
    let prefix = prefix_of(coordinator, resource);
    let most = i64::try_from(SCAN_BRANCHES).expect("the constant is small");
    let parameters: [(&(dyn ToSql + Sync), Type); 2] = [(&prefix, Type::TEXT), (&most, Type::INT8)];
    let mut xids = Vec::new();
    for row in session.query_typed(NAMES, &parameters).await? {
        let name: &str = row.try_get(0)?;
        if let Ok(name) = name.parse::<PreparedName>() {
            xids.push(name.xid());
        }
    }
    Ok(xids)
}

/// The beginning of all names of this coordinator, up to the end of the coordinator's id.
fn prefix_of(coordinator: CoordinatorId, resource: &Resource) -> String {
    let id = GlobalId { coordinator, incarnation: Incarnation(0), epoch: 0, sequence: 0 };
    let name = PreparedName { id, resource: resource.name.clone() }.to_string();
    let (ours, _) = name.split_once('-').expect("a gtrid's parts are separated by dashes");
    format!("{ours}-")
}

/// Runs phase two. The statement runs alone, outside a transaction block, and has been flushed when it returns.
async fn finish(
    session: &Session,
    resource: &Resource,
    name: &PreparedName,
    outcome: Outcome,
) -> Result<ResourceResponse, Failure> {
    let verb = match outcome {
        Outcome::Committed => "COMMIT",
        Outcome::RolledBack => "ROLLBACK",
    };
    let statement = format!("{verb} PREPARED '{}'", name.to_string().replace('\'', "''"));
    let mut ended = session.client.batch_execute(&statement).await;
    if let Err(error) = &ended
        && error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE)
        && let Some(owner) = owner(session, name).await?
    {
        // A pooler runs pipelined statements in one session. If the role is refused, the statement fails as before.
        let run = |sql| session.client.batch_execute(sql);
        let (_, again, reset) = join3(run(&*format!("SET ROLE {owner}")), run(&statement), run("RESET ROLE")).await;
        reset?;
        ended = again;
    }
    match ended {
        Ok(()) => Ok(ResourceResponse::Done),
        Err(error) if error.code() == Some(&SqlState::UNDEFINED_OBJECT) => {
            let marker_outcome = marker_outcome(session, resource, name.id).await?;
            Ok(verdict(outcome, marker_outcome))
        }
        Err(error) => Err(error.into()),
    }
}

/// PostgreSQL lets only the role that prepared a branch end it, and superusers. A client may have prepared as another role than it
/// connected with (`SET ROLE`). Returns that role as SQL.
async fn owner(session: &Session, name: &PreparedName) -> Result<Option<String>, Failure> {
    const OWNER: &str = "SELECT quote_ident(owner) FROM pg_catalog.pg_prepared_xacts WHERE gid = $1";
    let row = session.query_typed_opt(OWNER, &[(&name.to_string(), Type::TEXT)]).await?;
    Ok(row.map(|row| row.try_get(0)).transpose()?)
}

/// The outcome of a branch that is no longer prepared, by its marker row. PostgreSQL frees the branch's name only after the
/// commit is flushed and visible, so a statement that begins now sees the row. This one also changes the row, so its own commit
/// waits for standbys that may still lack the branch's commit.
async fn marker_outcome(session: &Session, resource: &Resource, id: GlobalId) -> Result<Option<Outcome>, Failure> {
    let gtrid = id.to_bytes();
    let read = Tables::of(resource).read_outcome();
    let row = session.query_typed_opt(&read, &[(&gtrid.as_slice(), Type::BYTEA)]).await?;
    let Some(row) = row else { return Ok(None) };
    match row.try_get(0)? {
        COMMITTED => Ok(Some(Outcome::Committed)),
        ROLLED_BACK => Ok(Some(Outcome::RolledBack)),
        other => Err(Failure::RowUnreadable { table: OUTCOME_TABLE, found: String::from(other) }),
    }
}

/// Compares the intended outcome with the marker row (P7). A row proves the commit that inserted it; a missing row
/// proves nothing by itself.
fn verdict(wanted: Outcome, marker_outcome: Option<Outcome>) -> ResourceResponse {
    match (wanted, marker_outcome) {
        // The branch committed earlier, and the response was lost.
        (Outcome::Committed, Some(Outcome::Committed)) => ResourceResponse::Done,
        // The branch was rolled back externally, because only a rollback removes both the branch and its marker row.
        (Outcome::Committed, None) => ResourceResponse::Heuristic(Heuristic::Hazard),
        // Another row has the key that the branch would have inserted, so the branch cannot have committed.
        (Outcome::Committed, Some(Outcome::RolledBack)) => ResourceResponse::Heuristic(Heuristic::Rollback),
        // The branch was never prepared, or was already rolled back by the coordinator or manually.
        (Outcome::RolledBack, None | Some(Outcome::RolledBack)) => ResourceResponse::Done,
        // A branch that should have rolled back was committed manually.
        (Outcome::RolledBack, Some(Outcome::Committed)) => ResourceResponse::Heuristic(Heuristic::Commit),
    }
}
