//! Carries out the coordinator's requests.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use handfast_db::limits::{CALL_TIMEOUT, LOGIN_CHECKED_EVERY, SESSIONS_PER_RESOURCE};
use handfast_db::{
    AttachVerdict, BranchStatus, CallError, Driver, Secrets, listed_rows, listing, marker_states, status_with_timeout,
};
use handfast_protocol::{
    CallFailed, GlobalId, Identity, MarkerState, Resource, ResourceRequest, ResourceResponse, SendRows,
};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, timeout};

use super::attachment::{self, InstanceLock};
use super::probes::Probes;
use super::{markers, qualification};
use crate::codec::Isolation;
use crate::failure::Failure;
use crate::session::{Session, Sessions};
use crate::sql::key;

#[derive(Debug)]
pub struct OdbcDriver {
    resource: Resource,
    sessions: Result<Arc<Sessions>, CallFailed>,
    calls: Semaphore,
    lock: InstanceLock,
    probes: Arc<Probes>,
    login_checked: Mutex<Instant>,
}

impl OdbcDriver {
    pub fn new(resource: &Resource, secrets: &Secrets, member: u64) -> OdbcDriver {
        OdbcDriver {
            resource: resource.clone(),
            sessions: Sessions::of(resource, secrets).map(Arc::new).map_err(|failure| failure.at(resource)),
            calls: Semaphore::new(SESSIONS_PER_RESOURCE),
            lock: InstanceLock::new(&resource.name, member),
            probes: Arc::default(),
            login_checked: Mutex::new(Instant::now()),
        }
    }

    /// A session whose call has failed or timed out is dropped, and so closed.
    async fn in_time(
        &self,
        sessions: &Sessions,
        response: impl Future<Output = Result<ResourceResponse, Failure>>,
    ) -> Result<ResourceResponse, CallFailed> {
        let in_turn = async {
            let _turn = self.calls.acquire().await;
            response.await
        };
        let Ok(response) = timeout(CALL_TIMEOUT, in_turn).await else {
            return Err(CallFailed::TimedOut { resource: self.resource.name.clone() });
        };
        if response.as_ref().is_err_and(CallError::is_loss_of_connection) {
            sessions.close_idle();
        }
        response.map_err(|failure| match lacks_table(&failure) {
            true => Failure::WrongResource { expected: self.resource.id, found: None }.at(&self.resource),
            false => failure.at(&self.resource),
        })
    }

    async fn respond(&self, sessions: &Arc<Sessions>, request: ResourceRequest) -> Result<ResourceResponse, Failure> {
        let autocommits = !matches!(request, ResourceRequest::CheckMarkers(_));
        let mut taken = sessions.take(Isolation::ReadCommitted, autocommits).await?;
        let session = &mut taken;
        let response = match request {
            ResourceRequest::Attach { identity, adopt } => self.attach(sessions, session, identity, adopt).await?,
            ResourceRequest::CheckMarkers(check) => ResourceResponse::Checked(markers::check(session, &check).await?),
            ResourceRequest::ListMarkers { user } => {
                session.check_primary().await?;
                let rows = session.rows(&sessions.sql.dialect.read, &listed_rows(user, key)).await?;
                listing(rows.into_keys().collect(), attachment::read(session, user).await?, user)
            }
            ResourceRequest::ReadSendRows { rows } => {
                ResourceResponse::Listed(markers::committed(&session.read(&SendRows::keys(&rows)).await?).collect())
            }
            ResourceRequest::ClearMarkers { from, through } => {
                markers::clear(session, from, through).await?;
                ResourceResponse::Done
            }
            // A last resource has no prepared branches, so the scan is only a health check.
            ResourceRequest::Scan { .. } => {
                session.check_primary().await?;
                self.lock.renew(sessions).await?;
                self.check_login(sessions).await?;
                ResourceResponse::Scanned(Vec::new())
            }
            ResourceRequest::Fence { id } => ResourceResponse::Fenced(markers::fence(session, &[id]).await?[0]),
            ResourceRequest::FenceAll { ids } => ResourceResponse::FencedAll(markers::fence(session, &ids).await?),
            ResourceRequest::Inspect { ids, is_prompt } => {
                let probes = (!is_prompt).then_some(&self.probes);
                ResourceResponse::Inspected(inspect(sessions, session, &ids, probes).await?)
            }
            ResourceRequest::Probe { ids, probed } => {
                ResourceResponse::Inspected(self.probe(sessions, session, &ids, probed).await?)
            }
            ResourceRequest::Prepare { .. }
            | ResourceRequest::Commit { .. }
            | ResourceRequest::CommitMany { .. }
            | ResourceRequest::Rollback { .. }
            | ResourceRequest::Abort { .. }
            | ResourceRequest::UndoSends { .. }
            | ResourceRequest::Forget { .. } => {
                return Err(Failure::Unfit("an ODBC resource has no two-phase commit".to_owned()));
            }
        };
        sessions.give_back(taken);
        Ok(response)
    }

    async fn probe(
        &self,
        sessions: &Arc<Sessions>,
        session: &mut Session,
        ids: &[GlobalId],
        mut probed: Vec<GlobalId>,
    ) -> Result<Vec<MarkerState>, Failure> {
        let began = Instant::now();
        let states = inspect(sessions, session, ids, None).await?;
        let is_unseen = |id: &GlobalId| ids.iter().zip(&states).any(|found| found == (id, &MarkerState::Open));
        probed.retain(|id| !sessions.sql.setup.sees_open && is_unseen(id));
        let absent = self.probes.promptly_absent(sessions, &probed, began.elapsed()).await?;
        if !absent.is_empty() {
            session.check_primary().await?;
        }
        let state = |(id, state)| if absent.contains(id) { MarkerState::Absent } else { state };
        Ok(ids.iter().zip(states).map(state).collect())
    }

    async fn attach(
        &self,
        sessions: &Arc<Sessions>,
        session: &mut Session,
        identity: Identity,
        adopt: bool,
    ) -> Result<ResourceResponse, Failure> {
        let mut verdict = self.claim(sessions, session, identity, adopt).await?;
        if verdict == AttachVerdict::Advance {
            qualification::repeat_first_steps(sessions).await?;
            verdict = attachment::attach(session, identity, adopt).await?;
        }
        Ok(verdict.response(None))
    }

    /// Takes the lock if the coordinator's row admits `identity`, and releases it otherwise.
    async fn claim(
        &self,
        sessions: &Sessions,
        session: &mut Session,
        identity: Identity,
        adopt: bool,
    ) -> Result<AttachVerdict, Failure> {
        session.check_resource().await?;
        let verdict = AttachVerdict::of(attachment::read(session, identity).await?, identity, adopt);
        match verdict {
            AttachVerdict::Advance => self.lock.take(sessions, identity).await?,
            AttachVerdict::Ahead(_) | AttachVerdict::Unknown => self.lock.release().await,
        }
        Ok(verdict)
    }

    /// Open sessions keep working when the database starts to refuse new logins.
    async fn check_login(&self, sessions: &Sessions) -> Result<(), Failure> {
        let mut checked = self.login_checked.lock().await;
        if checked.elapsed() >= LOGIN_CHECKED_EVERY {
            sessions.open(Isolation::ReadCommitted).await?;
            *checked = Instant::now();
        }
        Ok(())
    }
}

/// Tests for "open" first, and then reads the rows (P125). Where no query sees open markers, every marker without a row
/// counts as open until one of the `probes` finds it absent (P138).
pub async fn inspect(
    sessions: &Arc<Sessions>,
    session: &mut Session,
    ids: &[GlobalId],
    probes: Option<&Arc<Probes>>,
) -> Result<Vec<MarkerState>, Failure> {
    let mut open: BTreeSet<GlobalId> = ids.iter().copied().collect();
    if sessions.sql.setup.sees_open {
        let mut uncommitted = sessions.take(Isolation::ReadUncommitted, true).await?;
        open = markers::open(&mut uncommitted, ids).await?;
        // This session may lead to another server than the next one.
        if open.len() < ids.len() {
            uncommitted.check_resource().await?;
        }
        sessions.give_back(uncommitted);
    }
    let mut rows = session.stored(ids).await?;
    // A read need not see one moment, but the markers of one commit must be found together (P127).
    let mut known = 0;
    while probes.is_some() && (known + 1..ids.len()).contains(&rows.len()) {
        known = rows.len();
        let missing: Vec<GlobalId> = ids.iter().copied().filter(|id| !rows.contains_key(id)).collect();
        rows.append(&mut session.stored(&missing).await?);
    }
    open.retain(|id| !rows.contains_key(id));
    if let Some(probes) = probes.filter(|_| !sessions.sql.setup.sees_open) {
        open = &open - &probes.absent(sessions, &open.iter().copied().collect::<Vec<_>>()).await?;
    }
    let states = marker_states(ids, &open, &markers::committed(&rows).collect());
    if states.contains(&MarkerState::Absent) {
        session.check_primary().await?;
    }
    Ok(states)
}

#[async_trait]
impl Driver for OdbcDriver {
    async fn call(&self, request: ResourceRequest) -> Result<ResourceResponse, CallFailed> {
        let sessions = self.sessions.as_ref().map_err(Clone::clone)?;
        self.in_time(sessions, self.respond(sessions, request)).await
    }

    async fn stand_by(&self, identity: Identity) -> Result<ResourceResponse, CallFailed> {
        let sessions = self.sessions.as_ref().map_err(Clone::clone)?;
        let claimed = async {
            let mut session = sessions.open(Isolation::ReadCommitted).await?;
            Ok(self.claim(sessions, &mut session, identity, false).await?.response(None))
        };
        self.in_time(sessions, claimed).await
    }
}

pub async fn branch_status(resource: &Resource, id: GlobalId, secrets: &Secrets) -> Result<BranchStatus, CallFailed> {
    let look = async {
        let rows = Sessions::of(resource, secrets)?.open(Isolation::ReadCommitted).await?.stored(&[id]).await?;
        Ok::<_, Failure>(BranchStatus::new(rows.get(&id).map(|row| row.outcome.as_str()), false))
    };
    status_with_timeout(resource, look).await
}

/// Whether a statement has not found its table. SQLite's driver has no state for that.
pub(super) fn lacks_table(failure: &Failure) -> bool {
    let Failure::Database(diagnostic) = failure else { return false };
    ["42S02", "S0002", "42P01"].contains(&diagnostic.state.as_str()) || diagnostic.message.contains("no such table")
}
