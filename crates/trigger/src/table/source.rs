//! The loop that empties an outbox table. It keeps no cursor, because a row with a lower key may commit later.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use handfast_client::{Blame, EnlistError, Message, Transaction};
use handfast_connector::{Backoff, Guarantee, Run, Stopped, TransactionalSource, async_trait};
use handfast_db::sql::{Dialect, Statement};
use handfast_db::{DatabaseBranch, Field, NamedFields, Reader};
use handfast_protocol::Resource;
use tokio::time::{Instant, sleep, timeout};

use super::catalog::{self, ColumnKind, Layout};
use super::commit::commit;
use super::failure::Failure;
use super::large_object;
use super::limits::{BATCH_BYTES, BATCH_ROWS, CHECKED_EVERY, MISSES_MAX, STEP_WITHIN};
use super::queries::Queries;
use super::rows::{self, Tie, Unsendable};
use super::section::{Located, Outbox, Property};
use crate::runner::{InDoubtCheck, PAUSE_MAX};
use crate::source::Destination;
use crate::telemetry::Span;

#[derive(Debug)]
pub struct TableSource {
    outbox: Outbox,
    every: Duration,
    destination: Destination,
    /// The most rows of the next batch. It halves after a failed send, and doubles after a commit.
    limit: usize,
    /// The first listed key that a transaction could not lock, and how often in a row.
    missed: Option<(Field, u32)>,
    in_doubt: InDoubtCheck,
    /// The warnings that have been logged.
    warnings: BTreeSet<String>,
}

/// A table that has passed its checks, and the connection that polls it.
#[derive(Debug)]
struct Table {
    resource: Arc<Resource>,
    layout: Layout,
    queries: Queries,
    reader: Box<dyn Reader>,
    checked: Instant,
}

#[async_trait]
impl TransactionalSource for TableSource {
    fn origin(&self) -> String {
        format!("table {} of {}", self.outbox.table.value, self.outbox.resource.value)
    }

    fn destination(&self) -> String {
        self.destination.queues.clone()
    }

    fn guarantee(&self) -> Guarantee {
        Guarantee::ExactlyOnce
    }

    async fn run(&mut self, run: &Run) -> Result<(), Stopped> {
        let (mut table, mut backoff, mut awaits_repair) = (None, Backoff::up_to(PAUSE_MAX), false);
        while !run.is_stopping() {
            match self.step(run, &mut table).await {
                Ok(is_empty) => {
                    backoff.succeeded();
                    awaits_repair = !run.until_empty;
                    if is_empty && run.until_empty {
                        break;
                    } else if is_empty {
                        run.unless_stopped(sleep(self.every)).await;
                    }
                }
                Err(Failure::Retry) => {}
                Err(Failure::Wait(reason) | Failure::Full(reason)) => run.wait(&mut backoff, &reason).await,
                Err(Failure::Schema(reason)) if awaits_repair => run.wait(&mut backoff, &reason).await,
                Err(Failure::Stop(reason) | Failure::Schema(reason)) => return Err(Stopped(reason)),
            }
        }
        Ok(())
    }
}

impl TableSource {
    pub fn new(outbox: Outbox, every: Duration, destination: Destination) -> TableSource {
        let in_doubt = InDoubtCheck::default();
        TableSource { outbox, every, destination, limit: BATCH_ROWS, missed: None, in_doubt, warnings: BTreeSet::new() }
    }

    /// Moves one batch, or returns true if the table is empty. If the database may have failed, `kept` is left empty,
    /// so the next step connects and checks the table again.
    async fn step(&mut self, run: &Run, kept: &mut Option<Table>) -> Result<bool, Failure> {
        let mut table = match kept.take().filter(|table| table.checked.elapsed() < CHECKED_EVERY) {
            Some(table) => table,
            None => in_time(run, self.open(run)).await?,
        };
        // One more row shows a tie with the next batch.
        let sql = table.queries.list();
        let listing = table.reader.select_first(&sql, self.limit + 1);
        let mut listed = in_time(run, async { listing.await.map_err(|error| self.outbox.refused(&error)) }).await?;
        let tie = rows::find_tie(&listed, table.layout.key.kind);
        listed.truncate(self.limit);
        let count = listed.len();
        let keys = rows::choose(listed).map_err(|row| self.outbox.unsendable(&row))?;
        self.check_listing(&table.layout, &keys, tie)?;
        if keys.len() < count {
            // The database measures each listed row, which is slow for large ones.
            self.limit = keys.len();
        }
        let done = match &keys[..] {
            [] if run.until_empty => self.require_none_in_doubt(run).await,
            [] => Ok(()),
            keys => self.transfer(run, &mut table, keys).await,
        };
        *kept = Some(table).filter(|_| !matches!(done, Err(Failure::Wait(_) | Failure::Schema(_))));
        done.map(|()| keys.is_empty())
    }

    /// Reports a listing that may be incomplete, or not in the order in which its rows were inserted.
    fn check_listing(&mut self, layout: &Layout, keys: &[Field], tie: Option<Tie>) -> Result<(), Failure> {
        let Outbox { table, key, order, properties, .. } = &self.outbox;
        let mut warn = |warning: String| {
            if !self.warnings.contains(&warning) {
                tracing::warn!("{warning}");
                self.warnings.insert(warning);
            }
        };
        if layout.may_hide_rows {
            warn(format!(
                "{}: row-level security may hide rows of {} from the resource's user, and those are not sent; to send \
                 all, give that user a policy with USING (true), or BYPASSRLS",
                table.place, table.value
            ));
        }
        let has_order_key =
            self.destination.has_key() || properties.iter().any(|(property, _)| *property == Property::OrderKey);
        let is_random = |key| rows::is_random(key, layout.key.kind) || rows::are_unrelated(&keys[0], key);
        let values = if keys.iter().any(is_random) {
            Some("random values")
        } else {
            rows::are_numbers_as_text(keys).then_some("numbers as text")
        };
        if let Some(values) = values.filter(|_| order.is_empty()) {
            let why = format!(
                "{}: {} has {values}, which do not keep the rows in order; name a column that ascends, as in \
                 order = \"position\", or accept the order of the key with order = {1:?}",
                key.place, key.value
            );
            if has_order_key {
                return Err(Failure::Stop(why));
            }
            warn(why);
        } else if let Some((tie, last)) = tie.zip(order.last()) {
            let why = format!(
                "{}: several rows have the same {}, and the random values of {} do not keep them in order; order by \
                 a sequence, or accept this by ending the list with the key, as in order = [{1:?}, {2:?}]",
                last.place, last.value, key.value
            );
            if has_order_key && tie == Tie::WithinOrderKey {
                return Err(Failure::Stop(why));
            }
            warn(why);
        }
        Ok(())
    }

    /// Checks the table and the permissions in a transaction that is rolled back.
    async fn open(&self, run: &Run) -> Result<Table, Failure> {
        let mut transaction = self.begin(run).await?;
        let checked = self.check(run, &mut transaction).await;
        roll_back(transaction).await;
        let (resource, layout, queries) = checked?;
        let reader = database_of(&resource).open_reader(&resource).await;
        let reader = reader.map_err(|error| self.outbox.not_joined(run, EnlistError::at(&resource, error)))?;
        Ok(Table { resource, layout, queries, reader, checked: Instant::now() })
    }

    async fn check(
        &self,
        run: &Run,
        transaction: &mut Transaction,
    ) -> Result<(Arc<Resource>, Layout, Queries), Failure> {
        let branch = transaction.database(self.outbox.resource.value.as_str()).await;
        let branch = branch.map_err(|error| self.outbox.not_joined(run, error))?;
        let database = database_of(branch.resource());
        let layout = self.layout(branch).await?;
        let queries = Queries::new(database, branch.resource(), &self.outbox, &layout);
        branch.change(&queries.delete(&[])).await.map_err(|error| self.outbox.refused(&error))?;
        if let Some(Located { place, .. }) = &self.outbox.condition {
            let (sql, stop) = (queries.lock(&[]), |why: &str| Failure::Stop(format!("{place}: {why}")));
            if !Statement::parse(database.dialect(), &sql).is_ok_and(|parsed| parsed.parameters.is_empty()) {
                return Err(stop("where must be one SQL condition, without parameters or a semicolon"));
            }
            branch.select(&sql).await.map_err(|error| match self.outbox.refused(&error) {
                Failure::Stop(_) => stop(&error.error),
                Failure::Schema(_) => Failure::Schema(format!("{place}: {}", error.error)),
                failure => failure,
            })?;
        }
        branch.select(&queries.lock(&[])).await.map_err(|error| self.outbox.refused(&error))?;
        Ok((Arc::clone(branch.resource()), layout, queries))
    }

    async fn layout(&self, branch: &mut dyn DatabaseBranch) -> Result<Layout, Failure> {
        let database = database_of(branch.resource());
        let table = &self.outbox.table.value;
        let columns = match catalog::query(database, table) {
            Some(sql) => branch.select(&sql).await,
            None => branch.describe(table.schema.as_deref(), &table.name).await,
        };
        let columns = columns.map_err(|error| self.outbox.refused(&error))?;
        Layout::new(&self.outbox, database.dialect(), &columns).map_err(Failure::Schema)
    }

    /// Checks that locked rows were read with the right types. Only PostgreSQL's queries depend on them, and its locks
    /// now keep the table from being altered.
    async fn check_types(
        &self,
        branch: &mut dyn DatabaseBranch,
        layout: &Layout,
        rows: &[NamedFields],
    ) -> Result<(), Failure> {
        if database_of(branch.resource()).dialect() == Dialect::Postgres && self.layout(branch).await? != *layout {
            return Err(Failure::Wait(format!("{} was altered", self.outbox.table.value)));
        }
        // The body's columns are the last of each row.
        let sent = layout.body.as_ref().map_or(&layout.columns[..], std::slice::from_ref);
        for (from_end, column) in sent.iter().rev().enumerate() {
            let values: Vec<&Field> = rows.iter().filter_map(|row| Some(&row.iter().nth_back(from_end)?.1)).collect();
            if column.kind == ColumnKind::Text
                && self.outbox.large_object.is_none()
                && let Some(sql) = large_object::find_among(values.into_iter())
                && !branch.select(&sql).await.map_err(|error| self.outbox.refused(&error))?.is_empty()
            {
                return Err(self.outbox.stop(&format!(
                    "{} has a number that is the OID of a large object; to send the object, name that column as body \
                     and add large_object = true; to send the number, add large_object = false",
                    column.name
                )));
            }
        }
        Ok(())
    }

    async fn begin(&self, run: &Run) -> Result<Transaction, Failure> {
        let transaction = run.handfast.begin().await?;
        self.in_doubt.begun(transaction.id());
        Ok(transaction)
    }

    /// The rows of a transaction that is in doubt may be deleted already, while its messages are not visible yet.
    async fn require_none_in_doubt(&self, run: &Run) -> Result<(), Failure> {
        let resource = &self.outbox.resource.value;
        match self.in_doubt.open(&run.handfast, resource).await? {
            Some(text) => Err(Failure::Wait(text)),
            None => Ok(()),
        }
    }

    /// Deletes and sends those of the rows that are still there.
    async fn transfer(&mut self, run: &Run, table: &mut Table, listed: &[Field]) -> Result<(), Failure> {
        self.in_doubt.received();
        let mut transaction = self.begin(run).await?;
        let work = async {
            let (keys, rows) = self.take(&mut transaction, table, listed).await?;
            self.send(&mut transaction, &keys, rows).await.map(|()| keys)
        };
        let keys = match in_time(run, work).await {
            Ok(keys) if !keys.is_empty() => keys,
            ended => {
                roll_back(transaction).await;
                return ended.map(drop);
            }
        };
        commit(run, transaction, keys.len()).await.map_err(|cause| self.outbox.rolled_back(&cause))?;
        self.limit = (2 * self.limit).min(BATCH_ROWS);
        Ok(())
    }

    /// Locks, reads and deletes rows, and returns their keys and their other columns.
    async fn take(
        &mut self,
        transaction: &mut Transaction,
        table: &mut Table,
        listed: &[Field],
    ) -> Result<(Vec<Field>, Vec<NamedFields>), Failure> {
        let branch = transaction.database(self.outbox.resource.value.as_str()).await;
        // The next check of the table tells whether this error will pass.
        let branch = branch.map_err(|error| Failure::Wait(error.to_string()))?;
        if *branch.resource() != table.resource {
            return Err(Failure::Wait(format!("{} was registered again", table.resource.name)));
        }
        let locked = branch.select(&table.queries.lock(listed)).await.map_err(|error| self.outbox.refused(&error))?;
        let (keys, mut rows): (Vec<_>, Vec<_>) = locked.into_iter().map(rows::split).unzip();
        // No index makes the key of a partitioned table unique, and a row that was not listed would overtake others.
        if keys.len() > listed.len() {
            return Err(self
                .outbox
                .stop(&format!("several rows have the same {}, which must be unique", self.outbox.key.value)));
        }
        rows.iter_mut().for_each(|row| rows::restore_types(row, &table.layout.properties));
        self.note_miss(listed.first().filter(|first| !keys.contains(first)))?;
        let Some(first) = keys.first() else { return Ok((keys, Vec::new())) };
        self.check_types(branch, &table.layout, &rows).await?;
        let deleted = branch.change(&table.queries.delete(&keys)).await.map_err(|error| self.outbox.refused(&error))?;
        if deleted != keys.len() as u64 {
            return Err(self.outbox.stop(&format!(
                "{} rows were read from key {} on, but {deleted} were deleted, so nothing was sent; remove the \
                 trigger, rule or policy that interferes",
                keys.len(),
                rows::shown(first)
            )));
        }
        Ok((keys, rows))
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

    /// After a failure, smaller batches find the row that is to blame, or fit into a queue that is nearly full.
    async fn send(
        &mut self,
        transaction: &mut Transaction,
        keys: &[Field],
        rows: Vec<NamedFields>,
    ) -> Result<(), Failure> {
        let mut span =
            if rows.is_empty() { None } else { Span::send(&self.destination.queues, Some(transaction.id()), None) };
        let sent = self.send_all(transaction, rows, &mut span).await;
        if let Some(span) = span {
            span.sent(sent.is_ok());
        }
        let Err(failure) = sent else { return Ok(()) };
        self.limit = (keys.len() / 2).max(1);
        Err(match (failure, keys) {
            (Failure::Stop(why), [key]) => self.outbox.unsendable(&Unsendable { key: key.clone(), why }),
            (failure @ Failure::Wait(_), _) | (failure, [_]) => failure,
            _ => Failure::Retry,
        })
    }

    async fn send_all(
        &self,
        transaction: &mut Transaction,
        rows: Vec<NamedFields>,
        span: &mut Option<Span>,
    ) -> Result<(), Failure> {
        let mut sends = Vec::with_capacity(rows.len());
        for row in rows {
            let (mut message, of_column) = rows::message(&self.outbox, row).map_err(Failure::Stop)?;
            if let Some(span) = span {
                span.add(&mut message.properties);
            }
            let of_body = self.destination.key(&message.body).map_err(|error| Failure::Stop(error.to_string()))?;
            sends.push((message, of_column.or(of_body)));
        }
        while !sends.is_empty() {
            // As JSON, rows can be much larger than the database has said.
            let mut bytes = 0;
            let has_room = |(message, _): &&(Message, _)| {
                bytes += message.body.len() + usize::try_from(message.properties.size()).unwrap_or(BATCH_BYTES);
                bytes <= BATCH_BYTES
            };
            let fitting = sends.iter().take_while(has_room).count().max(1);
            let (messages, keys): (Vec<_>, Vec<_>) = sends.drain(..fitting).unzip();
            for queue in self.destination.queues.split(',') {
                let options = self.destination.options().each_key(keys.clone());
                transaction.send_batch_with(queue, messages.clone(), options).await?;
            }
        }
        Ok(())
    }
}

fn database_of(resource: &Resource) -> &'static dyn handfast_db::Database {
    handfast_drivers::databases::of(resource.kind).expect("the resource has joined as a database")
}

/// Gives up work that has not been committed if it hangs, or if the trigger is stopped.
async fn in_time<T>(run: &Run, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    match run.unless_stopped(timeout(STEP_WITHIN, work)).await {
        Some(Ok(done)) => done,
        Some(Err(_)) => Err(Failure::Wait(format!("the rows are locked, or nothing responded in {STEP_WITHIN:?}"))),
        None => Err(Failure::Retry),
    }
}

async fn roll_back(transaction: Transaction) {
    // If the server does not hear of it, it rolls back on its own.
    drop(transaction.rollback(Blame::None).await);
}
