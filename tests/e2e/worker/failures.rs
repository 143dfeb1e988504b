//! What becomes of rows and messages when a handler fails, beyond the table in `clients/conformance/workers`.

use std::time::Duration;

use handfast_client::worker::{Handler, HandlerError, HandlerResult, Reject, RetryAfter, Worker};
use handfast_client::{DatabaseAdapter, Handfast, Message, NewResource, Received, ResourceKind, Transaction, rusqlite};
use handfast_temp_postgres::{Options, PostgresServer};
use tokio::time::{sleep, timeout};
use tokio_postgres::Client;

use super::start;
use crate::connectors::support::dead_letters;
use crate::harness::postgres::connect;

const LONG: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct Wrapped(RetryAfter);

/// Each transaction has a connection of its own, so a drop rolls it back.
struct Unpooled(String);

impl DatabaseAdapter for Unpooled {
    type Transaction = Client;

    async fn begin(&self) -> Result<Client, HandlerError> {
        let db = connect(&self.0).await?;
        db.batch_execute("begin").await?;
        Ok(db)
    }

    async fn execute(db: &mut Client, sql: &str) -> HandlerResult {
        Ok(db.batch_execute(sql).await?)
    }

    async fn commit(db: Client) -> HandlerResult {
        Ok(db.batch_execute("commit").await?)
    }

    async fn rollback(_closed_by_drop: Client) -> HandlerResult {
        Ok(())
    }
}

async fn join_and_act(tx: &mut Transaction, order: &Received, shop: &Unpooled) -> HandlerResult {
    tx.join("shop", shop).await?;
    act(tx, order).await
}

/// Ships the order, and then does what its body says.
async fn act(tx: &mut Transaction, order: &Received) -> HandlerResult {
    let body = order.text()?;
    tx.send("shipments", Message::text(body)).await?;
    match body {
        "panic" => panic!("no lamp"),
        "misuse" => Ok(tx.postgres("ledger").await.map(drop)?),
        "later" if order.deliveries() < 2 => Err(Wrapped(RetryAfter::new(Duration::from_millis(10))).into()),
        "never" => Err(RetryAfter::new(Duration::MAX).into()),
        _ => Ok(()),
    }
}

async fn process(hf: &Handfast, handler: Handler, bodies: &[&str]) {
    hf.send_batch("orders", bodies.iter().copied().map(Message::text).collect()).await.unwrap();
    let emptied = async {
        while hf.queue("orders").await.is_ok_and(|queue| queue.messages + queue.scheduled > 0) {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(LONG, Worker::new(hf).handler(handler).run_until(emptied)).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_panic_a_misuse_and_an_endless_delay_are_failures() {
    let (server, hf) = start().await;
    server.run_all(&["queue set orders --max-failures 1"]);
    let ledger = server.path("ledger.db");
    drop(rusqlite::Connection::open(&ledger).unwrap());
    hf.add_resource(NewResource::new("ledger", ResourceKind::SqliteMarker, ledger.to_str().unwrap())).await.unwrap();
    for body in ["later", "panic", "never", "misuse"] {
        process(&hf, Handler::from_fn("orders", act), &[body]).await;
    }
    assert_eq!(server.bodies("shipments"), ["later"]);
    let errors = format!("{:?}", dead_letters(&server));
    for error in ["panicked: no lamp", "365", "cannot be used with postgres"] {
        assert!(errors.contains(error), "{error}: {errors}");
    }
}

#[tokio::test]
async fn a_batch_loses_only_its_rejected_message() {
    async fn ship(tx: &mut Transaction, orders: &[Received], (): &()) -> HandlerResult {
        for order in orders {
            order.json::<u32>().map_err(Reject::new)?;
            tx.send("shipments", Message::text(order.text()?)).await?;
        }
        Ok(())
    }
    let (server, hf) = start().await;
    process(&hf, Handler::batch_from_fn("orders", 10, (), ship), &["1", "two", "3"]).await;
    assert_eq!(server.bodies("shipments"), ["1", "3"]);
    assert_eq!(server.bodies("dead-letter"), ["two"]);
}

#[tokio::test]
async fn a_hook_cannot_change_the_result() {
    let (server, hf) = start().await;
    server.run_all(&["queue set orders --max-failures 1"]);
    hf.send_batch("orders", ["skipped", "never", "lamp"].map(Message::text).into()).await.unwrap();
    let worker = Worker::new(&hf).around_fn(async |orders, next| {
        if orders[0].text()? == "skipped" || next.await.is_err() { Ok(()) } else { Err("too late".into()) }
    });
    worker.handler(Handler::from_fn("orders", act)).run_until_empty().await.unwrap();
    assert_eq!(server.bodies("dead-letter"), ["skipped", "never"]);
    assert_eq!(server.bodies("shipments"), ["lamp"]);
}

#[tokio::test]
async fn an_unusable_database_counts_against_no_message() {
    let (server, hf) = start().await;
    let missing = Unpooled(format!("host={} user=shop", server.path("no-database").display()));
    let postgres = PostgresServer::start(Options::default()).unwrap();
    let unknown = Unpooled(postgres.url());
    for handler in [
        Handler::from_fn_with_state("orders", unknown, join_and_act),
        Handler::from_fn("orders", act).join("shop"),
        Handler::from_fn_with_state("orders", missing, join_and_act),
    ] {
        hf.send("orders", Message::text("lamp")).await.unwrap();
        let result = format!("{:?}", Worker::new(&hf).handler(handler).run_until_empty().await);
        assert!(result.contains("shop"), "{result}");
        let order = hf.receive("orders", LONG).await.unwrap().unwrap();
        assert_eq!((order.attempts, order.abandoned), (0, 0));
    }
}
