//! What becomes of rows and messages when a handler fails.

use std::time::Duration;

use handfast_client::worker::{Adapter, Handler, HandlerResult, Reject, RetryAfter, Worker};
use handfast_client::{Handfast, Message, Received, Transaction};
use handfast_temp_postgres::{Options, PostgresServer};
use tokio::time::{sleep, timeout};
use tokio_postgres::Client;

use super::{add_shop, booked, connect, start};
use crate::connectors::support::dead_letters;

const INSERT: &str = "insert into booking values ($1)";
const LONG: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct Wrapped(RetryAfter);

/// Each transaction has a connection of its own, so a drop rolls it back.
fn adapter(resource: &str, url: String) -> Adapter<Client> {
    async fn begin(url: &str) -> Result<Client, tokio_postgres::Error> {
        let db = connect(url).await?;
        db.batch_execute("begin").await.map(|()| db)
    }
    let commit = |db: Client| async move { db.batch_execute("commit").await };
    Adapter::new(resource, url, |url| Box::pin(begin(url)), |db, sql| Box::pin(db.batch_execute(sql)), commit)
}

/// Books and ships the order, and then does what its body says.
async fn act(tx: &mut Transaction, order: &Received, db: Option<&mut Client>) -> HandlerResult {
    let body = order.text()?;
    match db {
        Some(db) => db.execute(INSERT, &[&body]).await?,
        None => tx.postgres("shop").await?.execute(INSERT, &[&body]).await?,
    };
    tx.send("shipments", Message::text(body)).await?;
    match body {
        "fail" => Err("out of stock".into()),
        "panic" => panic!("no lamp"),
        "reject" => Err(Reject::new("no such article").into()),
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
async fn each_result_of_a_handler_decides_its_rows_and_messages() {
    let (server, hf) = start().await;
    let postgres = add_shop(&hf).await;
    server.run_all(&["queue set orders --max-failures 1"]);
    for handler in [
        Handler::new("orders", |tx, order| Box::pin(act(tx, order, None))).join("shop"),
        Handler::within("orders", &adapter("shop", postgres.url()), |tx, order, db| Box::pin(act(tx, order, Some(db)))),
    ] {
        // The second lamp fails at the commit.
        process(&hf, handler, &["lamp", "fail", "panic", "reject", "never", "lamp", "later"]).await;
        assert_eq!(booked(&postgres), "lamp later");
        assert_eq!(server.bodies("shipments"), ["lamp", "later"]);
        let errors = format!("{:?}", dead_letters(&server));
        for error in ["out of stock", "panicked: no lamp", "no such article", "365", "duplicate key"] {
            assert!(errors.contains(error), "{error}: {errors}");
        }
        postgres.psql("delete from booking").unwrap();
        server.run_all(&["queue purge shipments", "queue purge dead-letter"]);
    }
}

#[tokio::test]
async fn a_batch_loses_only_its_rejected_message() {
    let (server, hf) = start().await;
    let handler = Handler::batch("orders", 10, |tx, orders| {
        Box::pin(async move {
            for order in orders {
                order.json::<u32>().map_err(Reject::new)?;
                tx.send("shipments", Message::text(order.text()?)).await?;
            }
            Ok(())
        })
    });
    process(&hf, handler, &["1", "two", "3"]).await;
    assert_eq!(server.bodies("shipments"), ["1", "3"]);
    assert_eq!(server.bodies("dead-letter"), ["two"]);
}

#[tokio::test]
async fn a_handler_that_hangs_is_cancelled() {
    let (server, hf) = start().await;
    server.run_all(&["queue set orders --max-failures 1"]);
    let handler = Handler::new("orders", |_, _| Box::pin(std::future::pending()));
    process(&hf, handler.timeout(Duration::from_millis(100)), &["first", "second"]).await;
    assert_eq!(server.bodies("dead-letter"), ["first", "second"]);
}

#[tokio::test]
async fn an_unusable_database_counts_against_no_message() {
    let (server, hf) = start().await;
    let missing = adapter("shop", format!("host={} user=shop", server.path("no-database").display()));
    let postgres = PostgresServer::start(Options::default()).unwrap();
    let unknown = adapter("shop", postgres.url());
    for handler in [
        Handler::within("orders", &unknown, |tx, order, db| Box::pin(act(tx, order, Some(db)))),
        Handler::new("orders", |tx, order| Box::pin(act(tx, order, None))).join("shop"),
        Handler::within("orders", &missing, |tx, order, db| Box::pin(act(tx, order, Some(db)))),
    ] {
        hf.send("orders", Message::text("lamp")).await.unwrap();
        let result = format!("{:?}", Worker::new(&hf).handler(handler).run_until_empty().await);
        assert!(result.contains("shop"), "{result}");
        let order = hf.receive("orders", LONG).await.unwrap().unwrap();
        assert_eq!((order.attempts, order.abandoned), (0, 0));
    }
}
