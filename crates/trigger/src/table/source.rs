//! The loop that empties an outbox table. It keeps no cursor, because a row with a lower key may commit later.

use std::time::Duration;

use handfast_client::{CommitOutcome, Message, Transaction};
use handfast_connector::limits::WAIT_MIN;
use handfast_connector::{Backoff, Guarantee, Run, Stopped, TransactionalSource, async_trait};
use handfast_db::{Field, NamedFields};
use handfast_protocol::{TABLE_ROW_HEADER, TableRow};
use handfast_table::limits::{BATCH_BYTES, BATCH_ROWS};
use handfast_table::rows::{self, Unsendable};
use handfast_table::{Failure, Layout, Outbox, Table, commit, in_time, roll_back};
use tokio::time::sleep;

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
    in_doubt: InDoubtCheck,
    /// See [`TableRow::connection`].
    connection: u64,
    /// Whether the last batch was refused.
    was_refused: bool,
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
            let stepped = self.step(run, &mut table).await;
            self.connection += u64::from(table.is_none());
            match stepped {
                Ok(is_empty) => {
                    backoff.succeeded();
                    awaits_repair = !run.until_empty;
                    if is_empty && run.until_empty {
                        break;
                    } else if is_empty {
                        run.unless_stopped(sleep(self.every)).await;
                    }
                }
                Err(Failure::Retry) if self.was_refused => sleep(WAIT_MIN).await,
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
        TableSource { outbox, every, destination, limit: BATCH_ROWS, in_doubt, connection: 0, was_refused: false }
    }

    /// Moves one batch, or returns true if the table is empty. If the database may have failed, `kept` is left empty,
    /// so the next step connects and checks the table again.
    async fn step(&mut self, run: &Run, kept: &mut Option<Table>) -> Result<bool, Failure> {
        let mut table = match kept.take().filter(Table::is_fresh) {
            Some(table) => table,
            None => in_time(run, self.open(run)).await?,
        };
        // One more row shows a tie with the next batch.
        let mut listed = table.list(run, self.limit + 1).await?;
        let has_tie = rows::has_tie(&listed, table.layout.key.kind);
        listed.truncate(self.limit);
        let count = listed.len();
        let keys = rows::choose(listed).map_err(|row| self.outbox.unsendable(&row))?;
        self.check_listing(&table.layout, &keys, has_tie)?;
        if keys.len() < count {
            // The database measures each listed row, which is slow for large ones.
            self.limit = keys.len();
        }
        let done = match &keys[..] {
            [] if run.until_empty => self.require_none_in_doubt(run).await,
            [] => Ok(()),
            keys => self.transfer(run, &mut table, keys).await,
        };
        *kept = (!matches!(done, Err(Failure::Wait(_) | Failure::Schema(_)))).then_some(table);
        done.map(|()| keys.is_empty())
    }

    /// All triggers of a table are one sender, so no batch passes one whose trigger has not reported its commit (O11).
    async fn open(&self, run: &Run) -> Result<Table, Failure> {
        let Outbox { resource, table, .. } = &self.outbox;
        run.handfast.send_as(&format!("table {} of {}", table.value.name, resource.value)).await?;
        Table::open(&self.outbox, run, self.begin(run).await?).await
    }

    /// Refuses a listing that may be incomplete, or not in the order in which its rows were inserted.
    fn check_listing(&self, layout: &Layout, keys: &[Field], has_tie: bool) -> Result<(), Failure> {
        let Outbox { table, key, order, .. } = &self.outbox;
        if layout.may_hide_rows {
            return Err(Failure::Stop(format!(
                "{}: row-level security may hide rows of {} from the resource's user; give that user a policy with \
                 USING (true), or BYPASSRLS; to send only some rows, add where",
                table.place, table.value
            )));
        }
        let is_random = |key| rows::is_random(key, layout.key.kind) || rows::are_unrelated(&keys[0], key);
        let values = if keys.iter().any(is_random) {
            Some("random values")
        } else {
            rows::are_numbers_as_text(keys).then_some("numbers as text")
        };
        match (order.last(), values) {
            (None, Some(values)) => Err(Failure::Stop(format!(
                "{}: {} has {values}, which do not keep the rows in order; name a column that ascends, as in \
                 order = \"position\", or accept the order of the key with order = {1:?}",
                key.place, key.value
            ))),
            (Some(last), _) if has_tie => Err(Failure::Stop(format!(
                "{}: several rows have the same {}, and the random values of {} do not keep them in order; order by \
                 a sequence, or accept this by ending the list with the key, as in order = [{1:?}, {2:?}]",
                last.place, last.value, key.value
            ))),
            _ => Ok(()),
        }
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
            let (keys, mut rows) = table.lock(&mut transaction, listed).await?;
            rows.iter_mut().for_each(|row| rows::restore_types(row, &table.layout.properties));
            table.delete(&mut transaction, &keys).await?;
            self.send(&mut transaction, &keys, rows).await.map(|()| keys)
        };
        let keys = match in_time(run, work).await {
            Ok(keys) if !keys.is_empty() => keys,
            ended => {
                roll_back(transaction).await;
                return ended.map(drop);
            }
        };
        let span = Span::commit(transaction.id(), None);
        let outcome = commit(run, transaction, keys.len()).await;
        if let Some(span) = span {
            span.conclude(&outcome);
        }
        if let CommitOutcome::RolledBack { why } = outcome {
            return Err(self.outbox.rolled_back(&why));
        }
        self.limit = (2 * self.limit).min(BATCH_ROWS);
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
        let sent = self.send_all(transaction, keys, rows, &mut span).await;
        if let Some(span) = span {
            span.sent(sent.is_ok());
        }
        let is_first = !std::mem::replace(&mut self.was_refused, sent.is_err());
        let Err(failure) = sent else { return Ok(()) };
        // The same rows pass once the server has verified the database (O12).
        if is_first && matches!(failure, Failure::Full(_)) {
            self.limit = keys.len();
            return Err(Failure::Retry);
        }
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
        keys: &[Field],
        rows: Vec<NamedFields>,
        span: &mut Option<Span>,
    ) -> Result<(), Failure> {
        let mut sends = Vec::with_capacity(rows.len());
        for (key, row) in keys.iter().zip(rows) {
            let (message, of_column) = rows::message(&self.outbox, row).map_err(Failure::Stop)?;
            let (digest, resource) = (rows::digest(&self.outbox, key, &message), self.outbox.resource.value.clone());
            let row = TableRow { digest, connection: self.connection, resource };
            let mut message = message.header(TABLE_ROW_HEADER, row.to_bytes());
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
                transaction.try_send_batch(queue, messages.clone(), options).await?;
            }
        }
        Ok(())
    }
}
