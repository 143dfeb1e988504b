//! The PostgreSQL baseline: the same workload as an application would run it without a queue manager.
//!
//! A queue is a table. A send is an insert, and a receive deletes the first unlocked row (`FOR UPDATE SKIP LOCKED`) in
//! the same local transaction as the other work. Each worker has its own connection and prepared statements, and
//! pipelines all that do not depend on a result. PostgreSQL keeps its default durability settings, and all tables are
//! in a dedicated schema.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};

use handfast_db_postgres::{Pipeline, PipelineClient};
use tokio_postgres::binary_copy::BinaryCopyInWriter;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, NoTls, Statement};

use crate::display::Display;
use crate::error::BenchError;
use crate::ledger::{Order, sql};
use crate::limits::{BASELINE_CONNECTIONS_SPARED, BASELINE_TAKES_PER_SECOND};
use crate::load::{Load, LoadClient};
use crate::noise::Noise;
use crate::work::Iteration;

const SCHEMA: &str = "handfast_bench_rival";
const INSERT: &str = "insert into target(body) values ($1)";
const TAKE: &str = "delete from source where id = \
                    (select id from source order by id for update skip locked limit 1) returning body";

/// The operation that the baseline runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BaselineWorkload {
    /// Inserts a message.
    Send,
    /// Dequeues a message.
    Receive,
    /// Dequeues a message, inserts it into another table and commits.
    Transfer,
    /// Like `Transfer`, and also inserts an order and updates a balance.
    Pair,
    /// Only inserts the order and updates the balance, without a queue.
    Rows,
    /// Like `Rows`, with PREPARE TRANSACTION and COMMIT PREPARED.
    RowsPrepared,
}

impl BaselineWorkload {
    pub fn name(self) -> &'static str {
        match self {
            BaselineWorkload::Send
            | BaselineWorkload::Receive
            | BaselineWorkload::Transfer
            | BaselineWorkload::Pair => "tables",
            BaselineWorkload::Rows => "rows",
            BaselineWorkload::RowsPrepared => "rows-prepared",
        }
    }

    pub fn what(self) -> &'static str {
        match self {
            BaselineWorkload::Send
            | BaselineWorkload::Receive
            | BaselineWorkload::Transfer
            | BaselineWorkload::Pair => "queues as tables of the same PostgreSQL, one local commit",
            BaselineWorkload::Rows => "only the row changes, one local commit, no queue",
            BaselineWorkload::RowsPrepared => "only the row changes, PREPARE TRANSACTION and COMMIT PREPARED, no queue",
        }
    }

    /// Whether the workload consumes messages, which must then be preloaded.
    fn takes(self) -> bool {
        matches!(self, BaselineWorkload::Receive | BaselineWorkload::Transfer | BaselineWorkload::Pair)
    }
}

/// A PostgreSQL database that is set up for a baseline workload.
#[derive(Debug)]
pub struct PostgresBaseline {
    workload: BaselineWorkload,
    workers: Vec<Worker>,
    next_order: AtomicU64,
    noise: Noise,
    size: usize,
}

#[derive(Debug)]
struct Worker {
    connection: PipelineClient,
    begin: Statement,
    commit: Statement,
    insert: Statement,
    take: Statement,
    insert_order: Statement,
    update_balance: Statement,
}

/// The database's version and durability settings. A rate means little without them.
pub async fn describe(url: &str) -> Result<String, BenchError> {
    let row = "select 'PostgreSQL ' || current_setting('server_version') || ', fsync ' || current_setting('fsync') \
               || ', synchronous_commit ' || current_setting('synchronous_commit')";
    Ok(connect(url).await?.query_one(row, &[]).await?.try_get(0)?)
}

impl PostgresBaseline {
    /// Makes the tables, with the messages that will be taken. Tables that a killed run left are dropped first.
    pub async fn prepare(
        url: &str,
        workload: BaselineWorkload,
        load: &Load,
        display: &Display,
    ) -> Result<PostgresBaseline, BenchError> {
        let setup = connect(url).await?;
        let tables = format!(
            "drop schema if exists {SCHEMA} cascade; create schema {SCHEMA}; set search_path to {SCHEMA}; \
             create table source(id bigserial primary key, body bytea not null); \
             create table target(id bigserial primary key, body bytea not null); \
             {}; {}; {}",
            sql::CREATE_ORDERS,
            sql::CREATE_BALANCES,
            sql::fill_balances("::bigint"),
        );
        setup.batch_execute(&tables).await?;
        let noise = Noise::new(load.size);
        if workload.takes() {
            fill(&setup, load, workload, &noise, display).await?;
        }
        setup.batch_execute("analyze").await?;
        let mut workers = Vec::new();
        for _ in 0..load.concurrency.min(connections_free(&setup).await?).max(1) {
            workers.push(Worker::new(url).await?);
        }
        Ok(PostgresBaseline { workload, workers, next_order: AtomicU64::new(0), noise, size: load.size })
    }

    /// The number of worker connections: fewer than the clients if the database has too few free connections.
    pub fn workers(&self) -> usize {
        self.workers.len()
    }

    pub fn clients(&self) -> Vec<BaselineClient<'_>> {
        self.workers.iter().map(|worker| BaselineClient { baseline: self, worker }).collect()
    }

    /// Drops the schema, if it exists. The workers must be gone by then.
    pub async fn clear_up(url: &str) -> Result<(), BenchError> {
        Ok(connect(url).await?.batch_execute(&format!("drop schema if exists {SCHEMA} cascade")).await?)
    }

    fn order(&self) -> Order {
        let number = self.next_order.fetch_add(1, Ordering::Relaxed);
        Order::numbered(number)
    }
}

impl Worker {
    async fn new(url: &str) -> Result<Worker, BenchError> {
        let connection = PipelineClient::connect(url).await?;
        let client = connection.client();
        client.batch_execute(&format!("set search_path to {SCHEMA}")).await?;
        let prepare = |text: &'static str| client.prepare(text);
        let (insert, take) = (prepare(INSERT).await?, prepare(TAKE).await?);
        let (insert_order, update_balance) =
            (prepare(sql::POSTGRES_INSERT_ORDER).await?, prepare(sql::POSTGRES_UPDATE_BALANCE).await?);
        let (begin, commit) = (prepare("begin").await?, prepare("commit").await?);
        Ok(Worker { connection, begin, commit, insert, take, insert_order, update_balance })
    }

    async fn apply<'a>(&'a self, pipeline: &mut Pipeline<'a, u64>, order: &'a Order) {
        let client = self.connection.client();
        pipeline
            .push(async { client.execute(&self.insert_order, &[&order.id, &order.account, &order.cents]).await })
            .await;
        pipeline.push(async { client.execute(&self.update_balance, &[&order.cents, &order.account]).await }).await;
    }

    /// Moves a message in two round trips. If `has_order`, the order in its body is applied too.
    async fn transfer(&self, has_order: bool) -> Result<Iteration, BenchError> {
        let (client, mut pipeline, mut taken) = (self.connection.client(), self.connection.pipeline(), None);
        pipeline.push(client.query_opt(&self.begin, &[])).await;
        pipeline.push(client.query_opt(&self.take, &[])).await;
        pipeline.finish(|row| taken = row).await?;
        let Some(row) = taken else {
            client.batch_execute("rollback").await?;
            return Ok(Iteration::Exhausted);
        };
        let body: &[u8] = row.try_get(0)?;
        let order = has_order.then(|| serde_json::from_slice(body)).transpose().map_err(BenchError::RivalOrder)?;
        let mut pipeline = self.connection.pipeline();
        if let Some(order) = &order {
            self.apply(&mut pipeline, order).await;
        }
        pipeline.push(client.execute_raw(&self.insert, [body])).await;
        pipeline.push(client.execute(&self.commit, &[])).await;
        pipeline.finish(drop).await?;
        Ok(Iteration::Done)
    }

    /// Applies an order in one round trip, and one more if `is_two_phase`.
    async fn book(&self, order: &Order, is_two_phase: bool) -> Result<Iteration, BenchError> {
        let name = is_two_phase.then(|| format!("{SCHEMA}-{}", order.id));
        let prepare = name.as_ref().map(|name| format!("prepare transaction '{name}'"));
        let (client, mut pipeline) = (self.connection.client(), self.connection.pipeline());
        pipeline.push(client.execute(&self.begin, &[])).await;
        self.apply(&mut pipeline, order).await;
        match &prepare {
            Some(prepare) => pipeline.push(client.execute_typed(prepare, &[])).await,
            None => pipeline.push(client.execute(&self.commit, &[])).await,
        }
        pipeline.finish(drop).await?;
        if let Some(name) = name {
            client.batch_execute(&format!("commit prepared '{name}'")).await?;
        }
        Ok(Iteration::Done)
    }
}

/// A logical client that uses one worker's connection.
#[derive(Debug, Clone, Copy)]
pub struct BaselineClient<'r> {
    baseline: &'r PostgresBaseline,
    worker: &'r Worker,
}

impl LoadClient for BaselineClient<'_> {
    async fn turn(&mut self) -> Result<Iteration, BenchError> {
        let (PostgresBaseline { workload, noise, size, .. }, worker) = (self.baseline, self.worker);
        let client = worker.connection.client();
        match workload {
            BaselineWorkload::Send => {
                client.execute(&worker.insert, &[&&noise.piece(*size)[..]]).await?;
                Ok(Iteration::Done)
            }
            BaselineWorkload::Receive => {
                Ok(client.query_opt(&worker.take, &[]).await?.map_or(Iteration::Exhausted, |_| Iteration::Done))
            }
            BaselineWorkload::Transfer => worker.transfer(false).await,
            BaselineWorkload::Pair => worker.transfer(true).await,
            BaselineWorkload::Rows => worker.book(&self.baseline.order(), false).await,
            BaselineWorkload::RowsPrepared => worker.book(&self.baseline.order(), true).await,
        }
    }
}

async fn connect(url: &str) -> Result<Client, BenchError> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// Returns how many connections the baseline may open.
async fn connections_free(setup: &Client) -> Result<usize, BenchError> {
    let free =
        "select current_setting('max_connections')::bigint - count(*) from pg_stat_activity where datid is not null";
    let free: i64 = setup.query_one(free, &[]).await?.try_get(0)?;
    Ok(usize::try_from(free).unwrap_or(0).saturating_sub(BASELINE_CONNECTIONS_SPARED))
}

/// Inserts the messages that the run will take.
async fn fill(
    setup: &Client,
    load: &Load,
    workload: BaselineWorkload,
    noise: &Noise,
    display: &Display,
) -> Result<(), BenchError> {
    let wanted = load.messages(BASELINE_TAKES_PER_SECOND);
    let sink = setup.copy_in("copy source(body) from stdin binary").await?;
    let mut writer = pin!(BinaryCopyInWriter::new(sink, &[Type::BYTEA]));
    for number in 0..wanted {
        match workload {
            BaselineWorkload::Pair => writer.as_mut().write(&[&Order::body(number, load.size, noise)]).await?,
            _ => writer.as_mut().write(&[&&noise.piece(load.size)[..]]).await?,
        }
        display.show(|| format!("{number} of {wanted} rows preloaded"));
    }
    writer.finish().await?;
    Ok(())
}
