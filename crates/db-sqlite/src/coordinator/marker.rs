//! The driver for a SQLite file. Calls run on blocking threads, one at a time for each connection.

use std::sync::Arc;

use async_trait::async_trait;
use handfast_db::limits::{CALL_TIMEOUT, CLEAR_ROWS};
use handfast_db::{
    AttachVerdict, AttachmentRecord, CallError, CheckSql, Driver, attachment_record, incarnation_text, list_sql,
    listing, read_outcome,
};
use handfast_protocol::marker::{COORDINATOR_TABLE, OUTCOME_TABLE};
use handfast_protocol::{
    CallFailed, GlobalId, Identity, MarkerCheck, Outcome, Resource, ResourceRequest, ResourceResponse, SendRows,
};
use rusqlite::{Connection, OptionalExtension, TransactionBehavior, params};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use super::database_file::DatabaseFile;
use super::early::{inspect, read_stored};
use super::failure::Failure;
use super::network::check_local;
use super::tables::{CLEAR, FENCE, SELECT_ATTACHMENT, WRITE_ATTACHMENT};

/// The open file, unless the last call failed. Each call takes it to its own thread. A call that ran out of time keeps it
/// until SQLite returns, so that no two calls ever share the connection.
type Slot = Arc<Mutex<Option<DatabaseFile>>>;

#[derive(Debug)]
pub struct SqliteMarker {
    resource: Arc<Resource>,
    file: Slot,
    /// Checks of early markers must not wait behind a write, which waits for the application whose marker it is. Nor
    /// does a prompt check wait behind another one.
    for_checks: Slot,
    for_prompt_checks: Slot,
}

impl SqliteMarker {
    pub fn new(resource: &Resource) -> SqliteMarker {
        let (file, for_checks, for_prompt_checks) = Default::default();
        SqliteMarker { resource: Arc::new(resource.clone()), file, for_checks, for_prompt_checks }
    }

    async fn respond(&self, request: ResourceRequest) -> Result<ResourceResponse, Failure> {
        let unsupported = |request| Err(Failure::Unsupported { kind: self.resource.kind, request });
        match request {
            ResourceRequest::Attach { identity, adopt } => {
                self.work(move |file, resource| attach(file, resource, identity, adopt)).await
            }
            ResourceRequest::Fence { id } => {
                self.work(move |file, _| Ok(ResourceResponse::Fenced(fence(file, &[id])?[0]))).await
            }
            ResourceRequest::FenceAll { ids } => {
                self.work(move |file, _| fence(file, &ids).map(ResourceResponse::FencedAll)).await
            }
            ResourceRequest::Inspect { ids, is_prompt } => {
                let slot = if is_prompt { &self.for_prompt_checks } else { &self.for_checks };
                self.work_on(slot, move |file, resource| {
                    inspect(file, resource, &ids, is_prompt).map(ResourceResponse::Inspected)
                })
                .await
            }
            ResourceRequest::ReadSendRows { rows } => {
                self.work_on(&self.for_prompt_checks, move |file, resource| {
                    file.check_resource(resource)?;
                    let stored = read_stored(&mut file.connection, &SendRows::keys(&rows))?;
                    Ok(ResourceResponse::Listed(stored.into_iter().collect()))
                })
                .await
            }
            ResourceRequest::CheckMarkers(check) => {
                self.work(move |file, resource| check_markers(file, resource, &check)).await
            }
            ResourceRequest::ListMarkers { user } => {
                self.work(move |file, resource| {
                    file.check_resource(resource)?;
                    let keys = read_keys(file, &list_sql(user, OUTCOME_TABLE, "X'"))?;
                    Ok(listing(keys, read_attachment(&file.connection, user)?, user))
                })
                .await
            }
            ResourceRequest::ClearMarkers { from, through } => {
                self.work(move |file, _| clear_markers(file, from, through)).await
            }
            // A last resource has no prepared branches. The query lets the scan serve as a health check.
            ResourceRequest::Scan { .. } => {
                self.work(|file, resource| {
                    check_local(resource.address.as_ref())?;
                    file.check_resource(resource)?;
                    file.checkpoint().map(|()| ResourceResponse::Scanned(Vec::new()))
                })
                .await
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

    async fn work(
        &self,
        work: impl FnOnce(&mut DatabaseFile, &Resource) -> Result<ResourceResponse, Failure> + Send + 'static,
    ) -> Result<ResourceResponse, Failure> {
        self.work_on(&self.file, work).await
    }

    async fn work_on(
        &self,
        slot: &Slot,
        work: impl FnOnce(&mut DatabaseFile, &Resource) -> Result<ResourceResponse, Failure> + Send + 'static,
    ) -> Result<ResourceResponse, Failure> {
        let mut held = Arc::clone(slot).lock_owned().await;
        let resource = Arc::clone(&self.resource);
        let answered = spawn_blocking(move || {
            // If anything fails, `held` stays empty and the connection is closed, which rolls back.
            let mut file = match held.take() {
                Some(file) if file.check_in_place().is_ok() => file,
                _ => DatabaseFile::open_resource(&resource)?,
            };
            let response = work(&mut file, &resource)?;
            file.check_in_place()?;
            *held = Some(file);
            Ok(response)
        });
        match answered.await {
            Ok(answered) => answered,
            Err(ended) if ended.is_panic() => std::panic::resume_unwind(ended.into_panic()),
            // The runtime is shutting down.
            Err(_) => Err(Failure::TimedOut),
        }
    }
}

#[async_trait]
impl Driver for SqliteMarker {
    async fn call(&self, request: ResourceRequest) -> Result<ResourceResponse, CallFailed> {
        let reply = timeout(CALL_TIMEOUT, self.respond(request)).await.unwrap_or(Err(Failure::TimedOut));
        reply.map_err(|failure| failure.at(&self.resource))
    }
}

/// Compares and advances the coordinator's row in one transaction (P3).
fn attach(
    file: &mut DatabaseFile,
    resource: &Resource,
    identity: Identity,
    adopt: bool,
) -> Result<ResourceResponse, Failure> {
    // The file was checked when it was opened. Since then a backup may have been restored into it.
    file.check_resource(resource)?;
    let transaction = file.connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let verdict = AttachVerdict::of(read_attachment(&transaction, identity)?, identity, adopt);
    match verdict {
        AttachVerdict::Advance => {
            write_attachment(&transaction, identity)?;
            transaction.commit()?;
        }
        AttachVerdict::Ahead(_) | AttachVerdict::Unknown => transaction.rollback()?,
    }
    Ok(verdict.response(None))
}

pub fn read_attachment(connection: &Connection, identity: Identity) -> Result<Option<AttachmentRecord>, Failure> {
    let coordinator = identity.coordinator.0.to_string();
    let read = |row: &rusqlite::Row<'_>| Ok((row.get::<_, String>(0)?, row.get::<_, String>(1)?));
    let row = connection.query_row(SELECT_ATTACHMENT, [coordinator], read).optional()?;
    let Some((incarnation, epoch)) = row else {
        return Ok(None);
    };
    match attachment_record(&incarnation, &epoch) {
        Some(record) => Ok(Some(record)),
        None => {
            let found = format!("incarnation {incarnation}, epoch {epoch}");
            Err(Failure::RowUnreadable { table: COORDINATOR_TABLE, found })
        }
    }
}

pub fn write_attachment(connection: &Connection, identity: Identity) -> Result<(), Failure> {
    let coordinator = identity.coordinator.0.to_string();
    let row = (coordinator, incarnation_text(identity.incarnation), identity.epoch.to_string());
    connection.execute(WRITE_ATTACHMENT, row)?;
    Ok(())
}

/// Returns the outcomes of transactions, and ends those that are undecided (P12). BUSY at BEGIN or COMMIT is not an
/// outcome (P15): the call fails, and the coordinator retries.
fn fence(file: &mut DatabaseFile, ids: &[GlobalId]) -> Result<Vec<Outcome>, Failure> {
    let transaction = file.connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let mut outcomes = Vec::new();
    for id in ids {
        let text: String =
            transaction.prepare_cached(FENCE)?.query_row([id.to_bytes().as_slice()], |row| row.get(0))?;
        outcomes.push(read_outcome(&text).map_err(|found| Failure::RowUnreadable { table: OUTCOME_TABLE, found })?);
    }
    // The flush of this commit also makes the rows that were read durable.
    transaction.commit()?;
    Ok(outcomes)
}

fn read_keys(file: &DatabaseFile, query: &str) -> Result<Vec<GlobalId>, Failure> {
    let mut keys = Vec::new();
    for key in file.connection.prepare(query)?.query_map([], |row| row.get::<_, Vec<u8>>(0))? {
        keys.extend(GlobalId::from_bytes(&key?));
    }
    Ok(keys)
}

/// Verifies commits (P111). It reads first, because only a write waits for the application's transactions.
fn check_markers(file: &DatabaseFile, resource: &Resource, check: &MarkerCheck) -> Result<ResourceResponse, Failure> {
    file.check_resource(resource)?;
    let sql = CheckSql { check, table: OUTCOME_TABLE, binary: "X'" };
    let found = check.found(read_keys(file, &sql.read())?);
    let has_advanced = match sql.advance().filter(|_| found.watermark == check.expected && found.missing.is_empty()) {
        Some(advance) => file.connection.execute(&advance, [])? > 0,
        None => false,
    };
    Ok(ResourceResponse::Checked(if has_advanced { check.advanced() } else { found }))
}

/// Deletes marker rows (P14) in bounded steps. Each step commits on its own, so other writers get their turn, and a call that ran
/// out of time finds less to do the next time.
fn clear_markers(file: &mut DatabaseFile, from: GlobalId, through: GlobalId) -> Result<ResourceResponse, Failure> {
    let began = Instant::now();
    let (first, last) = (from.to_bytes(), through.to_bytes());
    while began.elapsed() < CALL_TIMEOUT {
        let transaction = file.connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        let deleted = transaction.execute(CLEAR, params![first.as_slice(), last.as_slice(), CLEAR_ROWS])?;
        transaction.commit()?;
        if deleted < CLEAR_ROWS as usize {
            return Ok(ResourceResponse::Done);
        }
    }
    Err(Failure::TimedOut)
}
