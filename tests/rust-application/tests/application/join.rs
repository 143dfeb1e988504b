//! `Transaction::join` with the pools of sqlx. The table of workers has the other errors at PostgreSQL.

use std::time::Duration;

use anyhow::Context;
use handfast_client::testing::TestServer;
use handfast_client::worker::{Handler, Reject, RetryAfter, Worker, WorkerError};
use handfast_client::{Isolation, Joinable, Message, Received, Transaction};
use handfast_temp_mariadb::MariadbServer;
use handfast_temp_postgres::{Options, PostgresServer};
use sqlx::pool::PoolOptions;
use sqlx::{AssertSqlSafe, Connection, Database, Executor, MySql, PgPool, Pool, Postgres, Sqlite};
use tokio::time::timeout;

const BOOKING: &str = "create table booking (body varchar(20) check (body <> 'bad'))";

async fn start() -> anyhow::Result<TestServer> {
    let server = TestServer::start().await?;
    server.define("[queues.orders]\nmax-attempts = 1\nmax-abandoned = 1\n[queues.shipments]").await?;
    Ok(server)
}

fn insert(body: &str) -> AssertSqlSafe<String> {
    AssertSqlSafe(format!("insert into booking values ('{body}')"))
}

async fn drain(server: &TestServer, worker: &Worker) -> anyhow::Result<()> {
    while !server.messages("orders").await?.is_empty() {
        worker.run_until_empty().await?;
    }
    Ok(())
}

/// Runs a request and a worker on a pool of one connection, which must therefore come back after each way to end.
async fn check<DB: Database>(server: TestServer, url: &str) -> anyhow::Result<()>
where
    Pool<DB>: Joinable<Connection = DB::Connection>,
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let (hf, pool) = (server.client(), PoolOptions::<DB>::new().max_connections(1).connect(url).await?);
    let count = async |body: &str| {
        let select = AssertSqlSafe(format!("select 1 from booking where body = '{body}'"));
        anyhow::Ok(pool.acquire().await?.fetch_all(select).await?.len())
    };
    let book = async |tx: &mut Transaction, order: &Received, pool: &Pool<DB>| {
        tx.join("shop", pool).await?.execute(insert(order.text()?)).await.context("cannot book")?;
        tx.send("shipments", Message::text(order.text()?)).await?;
        anyhow::Ok(())
    };
    let worker = Worker::new(hf).handler(Handler::from_fn_with_state("orders", pool.clone(), book).commit_every(8));

    hf.send("orders", Message::text("early")).await?;
    let result = worker.run_until_empty().await;
    assert!(matches!(&result, Err(WorkerError::Outage { error, .. }) if error.contains("booking")), "{result:?}");
    pool.acquire().await?.execute(BOOKING).await?;
    drain(&server, &worker).await?;

    let mut dropped = hf.begin().await?;
    dropped.join("shop", &pool).await?.execute(insert("dropped")).await?;
    dropped.send("orders", Message::text("dropped")).await?;
    drop(dropped);

    let mut tx = hf.begin().await?;
    for (body, commits) in [("nested", true), ("undone", false)] {
        let mut nested = tx.join("shop", &pool).await?.begin().await?;
        nested.execute(insert(body)).await?;
        if commits { nested.commit().await? } else { nested.rollback().await? }
    }
    let bodies = (0..40).map(|number| if number == 30 { "bad".to_owned() } else { format!("lamp {number}") });
    tx.send_batch("orders", bodies.map(Message::text).collect()).await?;
    tx.commit().await.into_result()?;
    drain(&server, &worker).await?;

    for (body, rows) in [("early", 1), ("dropped", 0), ("nested", 1), ("undone", 0), ("lamp 29", 1), ("lamp 39", 1)] {
        assert_eq!(count(body).await?, rows, "{body}");
    }
    assert_eq!(server.messages("shipments").await?.len(), 40);
    let dead = server.messages("dead-letter").await?;
    assert_eq!(Vec::from_iter(dead.iter().map(|letter| (letter.text().unwrap(), letter.attempts))), [("bad", 1)]);
    Ok(())
}

#[tokio::test]
async fn at_postgres() -> anyhow::Result<()> {
    let (server, postgres) = (start().await?, PostgresServer::start(Options::default())?);
    server.add_database("shop", &postgres.url()).await?;
    check::<Postgres>(server, &postgres.url()).await
}

#[tokio::test]
async fn at_postgres_in_two_phases() -> anyhow::Result<()> {
    let (server, postgres) = (start().await?, PostgresServer::start(Options::default())?);
    server.add_two_phase_database("shop", &postgres.url()).await?;
    check::<Postgres>(server, &postgres.url()).await
}

#[tokio::test]
async fn at_mariadb() -> anyhow::Result<()> {
    let (server, mariadb) = (start().await?, MariadbServer::start(&[])?);
    server.add_database("shop", &mariadb.url()).await?;
    check::<MySql>(server, &mariadb.url()).await
}

#[tokio::test]
#[ignore = "it needs MySQL, whose programs HANDFAST_MYSQL names"]
async fn at_mysql_in_two_phases() -> anyhow::Result<()> {
    let (server, mysql) = (start().await?, MariadbServer::start(&[])?);
    server.add_two_phase_database("shop", &mysql.url()).await?;
    check::<MySql>(server, &mysql.url()).await
}

#[tokio::test]
async fn at_sqlite() -> anyhow::Result<()> {
    let (server, directory) = (start().await?, tempfile::tempdir()?);
    let url = format!("sqlite:{}/shop.db?mode=rwc", directory.path().display());
    Pool::<Sqlite>::connect(&url).await?.close().await;
    server.add_database("shop", &url).await?;

    // A cancelled nested `begin` makes sqlx roll back like this.
    let (pool, mut tx) = (Pool::<Sqlite>::connect(&url).await?, server.client().begin().await?);
    let db = tx.join("shop", &pool).await?;
    db.execute("rollback").await?;
    db.execute(BOOKING).await.unwrap_err();
    tx.commit().await.into_result().unwrap_err();
    pool.execute("create table later (id int)").await?;
    check::<Sqlite>(server, &url).await
}

#[tokio::test]
async fn a_join_keeps_its_database_and_its_isolation_level() -> anyhow::Result<()> {
    let (server, postgres) = (start().await?, PostgresServer::start(Options::default())?);
    server.add_database("shop", &postgres.url()).await?;
    let (hf, pool) = (server.client(), PgPool::connect(&postgres.url()).await?);
    postgres.psql("create database other")?;
    let other = PgPool::connect_with((*pool.connect_options()).clone().database("other")).await?;
    let error = hf.begin().await?.join("shop", &other).await.unwrap_err();
    assert!(error.to_string().contains("another database than the registered one"), "{error}");

    let mut tx = hf.begin().await?;
    let db = tx.join_isolated("shop", &pool, Isolation::Serializable).await?;
    assert_eq!(sqlx::query_scalar::<_, String>("show transaction_isolation").fetch_one(db).await?, "serializable");
    assert!(tx.join_isolated("shop", &pool, Isolation::ReadCommitted).await.is_err());
    Ok(())
}

#[tokio::test]
async fn rows_after_a_cancelled_nested_begin_are_not_repeated() -> anyhow::Result<()> {
    async fn book(tx: &mut Transaction, _: &Received, pool: &PgPool) -> anyhow::Result<()> {
        let db = tx.join("shop", pool).await?;
        timeout(Duration::from_millis(100), db.execute("select pg_sleep(2)")).await.unwrap_err();
        assert!(timeout(Duration::from_millis(100), db.begin()).await.is_err());
        db.execute(insert("after")).await?;
        Err(RetryAfter::new(Duration::ZERO).into())
    }
    let (server, postgres) = (start().await?, PostgresServer::start(Options::default())?);
    server.add_database("shop", &postgres.url()).await?;
    postgres.psql(BOOKING)?;
    server.client().send("orders", Message::text("lamp")).await?;
    let handler = Handler::from_fn_with_state("orders", PgPool::connect(&postgres.url()).await?, book);
    timeout(Duration::from_secs(60), drain(&server, &Worker::new(server.client()).handler(handler))).await??;
    assert_eq!(server.texts("dead-letter").await?, ["lamp"]);
    assert_eq!(postgres.psql("select count(*) from booking")?.trim(), "1");
    Ok(())
}

#[derive(Debug, thiserror::Error)]
enum ShopError {
    #[error(transparent)]
    Rejected(#[from] Reject),
    #[error(transparent)]
    Other(#[from] anyhow::Error),
}

#[tokio::test]
async fn reject_and_retry_after_are_found_in_wrapped_errors() -> anyhow::Result<()> {
    let server = start().await?;
    server.client().send_batch("orders", ["reject", "later", "good"].map(Message::text).into()).await?;
    let good = String::from("good");
    let handler = Handler::from_fn("orders", async move |_, order| match order.text() {
        Ok(text) if text == good => Ok(()),
        Ok("later") => Err(anyhow::Error::new(RetryAfter::new(Duration::from_secs(600))).context("no stock").into()),
        _ => Err(ShopError::from(Reject::new("no article"))),
    });
    let worker = Worker::new(server.client()).handler(handler).around_fn(async |_, next| next.await);
    let summary = worker.run_until_empty().await?;
    assert_eq!((summary.committed, summary.rejected, summary.error), (1, 1, None));
    assert_eq!(server.client().queue("orders").await?.scheduled, 1);
    Ok(())
}
