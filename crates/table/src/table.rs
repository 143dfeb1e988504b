//! A table that has passed its checks: the connection that polls it, and the work of its transactions.

use std::sync::Arc;

use handfast_client::{Blame, EnlistError, Transaction};
use handfast_connector::Run;
use handfast_db::sql::{Dialect, Statement};
use handfast_db::{Database, DatabaseBranch, Field, JoinError, NamedFields, Reader};
use handfast_protocol::Resource;
use tokio::time::{Instant, timeout};

use crate::catalog::{self, ColumnKind, Layout};
use crate::definition::{Located, Outbox};
use crate::failure::Failure;
use crate::limits::{CHECKED_EVERY, MISSES_MAX, STEP_WITHIN};
use crate::queries::Queries;
use crate::rows::{self, Unsendable};
use crate::standard::{Claim, Owner, Records};
use crate::{large_object, standard};

#[derive(Debug)]
pub struct Table {
    pub layout: Layout,
    pub(crate) queries: Queries,
    outbox: Outbox,
    resource: Arc<Resource>,
    reader: Box<dyn Reader>,
    checked: Instant,
    /// The first listed key that a transaction could not lock, and how often in a row.
    missed: Option<(Field, u32)>,
    /// Only the server's outbox has one.
    claim: Option<Claim>,
}

impl Table {
    /// Checks the table and the permissions in `transaction`, which it rolls back.
    pub async fn open(outbox: &Outbox, run: &Run, mut transaction: Transaction) -> Result<Table, Failure> {
        let checked = async {
            let branch = transaction.database(outbox.resource.value.as_str()).await;
            let branch = branch.map_err(|error| outbox.not_joined(run, &error))?;
            Ok::<_, Failure>((Arc::clone(branch.resource()), check(outbox, branch).await?))
        };
        let checked = checked.await;
        roll_back(transaction).await;
        let (resource, (layout, queries)) = checked?;
        let reader = open_reader(&resource).await;
        let reader = reader.map_err(|error| outbox.not_joined(run, &EnlistError::at(&resource, error)))?;
        let (outbox, checked) = (outbox.clone(), Instant::now());
        Ok(Table { layout, queries, outbox, resource, reader, checked, missed: None, claim: None })
    }

    /// Makes this server the table's owner, unless it has another. Each batch then checks that (O8).
    pub(crate) async fn claim(&mut self, owner: Owner) -> Result<(), Failure> {
        let mut records = Records::new(&mut *self.reader, &self.resource, owner);
        self.claim = Some(records.claim(&self.outbox.table.value).await.map_err(Failure::Wait)?);
        Ok(())
    }

    /// Whether the table need not be opened anew yet.
    pub fn is_fresh(&self) -> bool {
        self.checked.elapsed() < CHECKED_EVERY
    }

    /// Keeps the connection after a batch, which has checked the columns and found the listed rows.
    pub(crate) fn note_checked(&mut self) {
        self.checked = Instant::now();
    }

    /// Whether two transactions can lock different rows at the same time.
    pub(crate) fn has_row_locks(&self) -> bool {
        database_of(&self.resource).dialect() != Dialect::Sqlite
    }

    /// Returns the key, the approximate size and the position of the first rows.
    pub async fn list(&mut self, run: &Run, rows: usize) -> Result<Vec<NamedFields>, Failure> {
        self.read(run, &self.queries.list(), rows).await
    }

    /// Returns the first rows of a query outside any transaction.
    pub(crate) async fn read(&mut self, run: &Run, sql: &str, rows: usize) -> Result<Vec<NamedFields>, Failure> {
        let reading = self.reader.select_first(sql, rows);
        in_time(run, async { reading.await.map_err(|error| self.outbox.refused(&error)) }).await
    }

    /// Locks and reads those of the rows that are still there, and returns their keys and their other columns.
    pub async fn lock(
        &mut self,
        transaction: &mut Transaction,
        listed: &[Field],
    ) -> Result<(Vec<Field>, Vec<NamedFields>), Failure> {
        let branch = self.join(transaction).await?;
        branch.begin_outbox_batch().await.map_err(|error| self.outbox.refused(&error))?;
        if database_of(branch.resource()).dialect() == Dialect::Postgres {
            branch.select(&limit_idle_time()).await.map_err(|error| self.outbox.refused(&error))?;
        }
        let locked = branch.select(&self.queries.lock(listed)).await.map_err(|error| self.outbox.refused(&error))?;
        let (keys, rows): (Vec<_>, Vec<_>) = locked.into_iter().map(rows::split).unzip();
        // No index makes the key of a partitioned table unique, and a row that was not listed would overtake others.
        if keys.len() > listed.len() {
            return Err(self
                .outbox
                .stop(&format!("several rows have the same {}, which must be unique", self.outbox.key.value)));
        }
        if !self.outbox.is_standard {
            self.note_miss(listed.first().filter(|first| !keys.contains(first)))?;
        }
        if let Some(claim) = &self.claim
            && !claim.holds(&branch.select(&claim.sql).await.map_err(|error| self.outbox.refused(&error))?)
        {
            return Err(Failure::Wait(format!("the owner of {} has changed", self.outbox.table.value)));
        }
        if !keys.is_empty() {
            self.check_types(branch, &rows).await?;
        }
        Ok((keys, rows))
    }

    /// Deletes locked rows.
    pub async fn delete(&mut self, transaction: &mut Transaction, keys: &[Field]) -> Result<(), Failure> {
        let Some(first) = keys.first() else { return Ok(()) };
        let branch = self.join(transaction).await?;
        let deleted = branch.change(&self.queries.delete(keys)).await.map_err(|error| self.outbox.refused(&error))?;
        if deleted == keys.len() as u64 {
            return Ok(());
        }
        Err(self.outbox.stop(&format!(
            "{} rows were read from key {} on, but {deleted} were deleted, so nothing was sent; remove the trigger, \
             rule or policy that interferes",
            keys.len(),
            rows::shown(first)
        )))
    }

    async fn join<'t>(&mut self, transaction: &'t mut Transaction) -> Result<&'t mut dyn DatabaseBranch, Failure> {
        let branch = transaction.database(self.outbox.resource.value.as_str()).await;
        // The next check of the table tells whether this error will pass.
        let branch = branch.map_err(|error| Failure::Wait(error.to_string()))?;
        if *branch.resource() != self.resource {
            return Err(Failure::Wait(format!("{} was registered again", self.resource.name)));
        }
        Ok(branch)
    }

    /// A listed row is missing if another trigger has taken it. If it is listed again and again, it cannot be locked.
    fn note_miss(&mut self, key: Option<&Field>) -> Result<(), Failure> {
        let earlier = self.missed.take().filter(|(missed, _)| Some(missed) == key).map_or(0, |(_, times)| times);
        let Some(key) = key else { return Ok(()) };
        if earlier + 1 == MISSES_MAX {
            let why = "it can be read but not locked; check the table's policies, and that the key is no float";
            return Err(self.outbox.unsendable(&Unsendable { key: key.clone(), why: why.to_owned() }));
        }
        self.missed = Some((key.clone(), earlier + 1));
        Ok(())
    }

    /// Checks that locked rows were read with the right types. Only PostgreSQL's queries depend on them, and its locks
    /// now keep the table from being altered. The server's outbox must also notice a new optional column.
    async fn check_types(&mut self, branch: &mut dyn DatabaseBranch, rows: &[NamedFields]) -> Result<(), Failure> {
        let Table { outbox, layout, .. } = &*self;
        let is_typed = outbox.is_standard || database_of(branch.resource()).dialect() == Dialect::Postgres;
        if is_typed && read_layout(outbox, branch).await? != *layout {
            return Err(Failure::Wait(format!("{} was altered", outbox.table.value)));
        }
        // The body's columns are the last of each row.
        let sent = layout.body.as_ref().map_or(&layout.columns[..], std::slice::from_ref);
        for (from_end, column) in sent.iter().rev().enumerate() {
            let values: Vec<&Field> = rows.iter().filter_map(|row| Some(&row.iter().nth_back(from_end)?.1)).collect();
            if column.kind == ColumnKind::Text
                && outbox.large_object.is_none()
                && let Some(sql) = large_object::find_among(values.into_iter())
                && !branch.select(&sql).await.map_err(|error| outbox.refused(&error))?.is_empty()
            {
                return Err(outbox.stop(&format!(
                    "{} has a number that is the OID of a large object; to send the object, name that column as body \
                     and add large_object = true; to send the number, add large_object = false",
                    column.name
                )));
            }
        }
        Ok(())
    }
}

/// Makes PostgreSQL free the locks of a batch whose process has frozen, once a running one would have given up.
fn limit_idle_time() -> String {
    let (setting, seconds) = ("'idle_in_transaction_session_timeout'", STEP_WITHIN.as_secs());
    format!(
        "SELECT pg_catalog.set_config({setting}, '{seconds}s', true) \
         WHERE pg_catalog.current_setting({setting})::interval NOT BETWEEN '1 ms' AND '{seconds} s'"
    )
}

/// Connects for queries outside any transaction. Serializable polls would make the transactions of senders fail.
pub(crate) async fn open_reader(resource: &Arc<Resource>) -> Result<Box<dyn Reader>, JoinError> {
    let mut reader = database_of(resource).open_reader(resource).await?;
    if database_of(resource).dialect() == Dialect::Postgres {
        let set = reader.select("SET default_transaction_isolation = 'read committed'").await;
        set.map_err(|stopped| JoinError::Database(stopped.error.into()))?;
    }
    Ok(reader)
}

/// Checks the table, and the permissions on it. The caller rolls the branch back.
pub(crate) async fn check(outbox: &Outbox, branch: &mut dyn DatabaseBranch) -> Result<(Layout, Queries), Failure> {
    let database = database_of(branch.resource());
    let layout = read_layout(outbox, branch).await?;
    let queries = Queries::new(database, branch.resource(), outbox, &layout);
    let refused = |error| match outbox.refused(&error) {
        Failure::Schema(why) if outbox.is_standard => Failure::Schema(standard::with_grant(database, outbox, &why)),
        failure => failure,
    };
    branch.change(&queries.delete(&[])).await.map_err(refused)?;
    if let Some(Located { place, .. }) = &outbox.condition {
        let (sql, stop) = (queries.lock(&[]), |why: &str| Failure::Stop(format!("{place}: {why}")));
        if !Statement::parse(database.dialect(), &sql).is_ok_and(|parsed| parsed.parameters.is_empty()) {
            return Err(stop("where must be one SQL condition, without parameters or a semicolon"));
        }
        branch.select(&sql).await.map_err(|error| match outbox.refused(&error) {
            Failure::Stop(_) => stop(&error.error),
            Failure::Schema(_) => Failure::Schema(format!("{place}: {}", error.error)),
            failure => failure,
        })?;
    }
    branch.select(&queries.lock(&[])).await.map_err(refused)?;
    Ok((layout, queries))
}

async fn read_layout(outbox: &Outbox, branch: &mut dyn DatabaseBranch) -> Result<Layout, Failure> {
    let (database, table) = (database_of(branch.resource()), &outbox.table.value);
    let columns = match catalog::query(database, table) {
        Some(sql) => branch.select(&sql).await,
        None => branch.describe(table.schema.as_deref(), &table.name).await,
    };
    let columns = columns.map_err(|error| outbox.refused(&error))?;
    if !outbox.is_standard {
        return Layout::new(outbox, database.dialect(), &columns).map_err(Failure::Schema);
    }
    let layout = standard::layout(database, table, &columns).map_err(Failure::Schema)?;
    let times_refusal = standard::times_refusal(database, outbox, branch, &layout).await?;
    Ok(Layout { times_refusal, ..layout })
}

pub(crate) fn database_of(resource: &Resource) -> &'static dyn Database {
    handfast_drivers::databases::of(resource.kind).expect("the resource has joined as a database")
}

/// Gives up work that has not been committed if it hangs, or if the run is stopped.
pub async fn in_time<T>(run: &Run, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    match run.unless_stopped(timeout(STEP_WITHIN, work)).await {
        Some(Ok(done)) => done,
        Some(Err(_)) => Err(Failure::Wait(format!("the rows are locked, or nothing responded in {STEP_WITHIN:?}"))),
        None => Err(Failure::Retry),
    }
}

pub async fn roll_back(transaction: Transaction) {
    // If the server does not hear of it, it rolls back on its own.
    drop(transaction.rollback(Blame::None).await);
}
