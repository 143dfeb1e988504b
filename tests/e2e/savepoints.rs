//! A rollback to a savepoint undoes the sends inside it (P250 to P253). The conformance suite has each client's cases.

use std::time::Duration;

use handfast_client::tokio_postgres::Client;
use handfast_client::worker::HandlerError;
use handfast_client::{Handfast, Message, MessageId, SendOptions, WithinScope};

use crate::harness::{Server, until};
use crate::http::request;
use crate::later_sends::{await_orders, shop};

type Scope<'a> = WithinScope<'a, Client>;

/// Leaves the database's transaction open.
async fn within(server: &Server, db: &mut Client, work: impl AsyncFnOnce(&mut Scope<'_>) -> Result<(), HandlerError>) {
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    db.batch_execute("begin").await.unwrap();
    handfast.within("shop", db, |db, sql| Box::pin(db.batch_execute(sql)), work).await.unwrap();
}

/// Sends in a savepoint, which `end` then releases or rolls back.
async fn send(tx: &mut Scope<'_>, body: &str, options: SendOptions, end: &str) -> Result<MessageId, HandlerError> {
    tx.db().await?.batch_execute("savepoint line").await?;
    let id = tx.send_with("orders", Message::text(body), options).await?;
    tx.db().await?.batch_execute(end).await?;
    Ok(id)
}

const KEEP: &str = "release line";
const UNDO: &str = "rollback to line; release line";

#[tokio::test(flavor = "multi_thread")]
async fn p251_a_new_leader_reads_the_rows_of_staged_sends() {
    let mut server = Server::start().with_queues(&["orders"]);
    let (_postgres, mut db) = shop(&server).await;
    let (is_kept, padding) = (|number: &u32| number % 500 == 1, " ".repeat(2_000));
    within(&server, &mut db, async |tx| {
        for number in 0..1_200 {
            let (body, end) = if is_kept(&number) { (number.to_string(), KEEP) } else { (padding.clone(), UNDO) };
            send(tx, &body, SendOptions::new(), end).await?;
        }
        Ok(())
    })
    .await;
    server.kill();
    db.batch_execute("commit").await.unwrap();
    server.start_again();
    await_orders(&server, &["1", "501", "1001"]);
    assert_eq!(server.queue("orders")["messages"], 3);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: a row is deleted after two periods of 30 s"]
async fn nightly_p253_the_rows_of_this_and_an_earlier_epoch_are_deleted() {
    let mut server = Server::start().with_queues(&["orders"]);
    let (postgres, mut db) = shop(&server).await;
    for body in ["first", "second"] {
        server.restart();
        within(&server, &mut db, async |tx| send(tx, body, SendOptions::new(), KEEP).await.map(drop)).await;
        db.batch_execute("commit").await.unwrap();
    }
    await_orders(&server, &["first", "second"]);
    let left = || postgres.psql("select count(*) from handfast_outcome where outcome = 'committed'").unwrap();
    assert_eq!(left().trim(), "4");
    tokio::time::sleep(Duration::from_secs(45)).await;
    until("all rows are deleted", || left().trim() == "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn p252_an_idempotent_send_that_is_undone_can_be_repeated() {
    let server = Server::start().with_queues(&["orders"]);
    let (_postgres, mut db) = shop(&server).await;
    let steps = [("a", UNDO), ("a", KEEP), ("a", KEEP), ("b", KEEP), ("b", UNDO), ("b", KEEP), ("c", UNDO)];
    let mut ids = Vec::new();
    within(&server, &mut db, async |tx| {
        for (key, end) in steps {
            ids.push(send(tx, key, SendOptions::new().once(key), end).await?);
        }
        Ok(())
    })
    .await;
    db.batch_execute("commit").await.unwrap();
    await_orders(&server, &["a", "b"]);
    let peeked = server.run(&["peek", "orders", "--count", "2", "--output", "json"]).json();
    assert_eq!([&peeked[0]["id"], &peeked[1]["id"]], [&ids[1].to_string(), &ids[5].to_string()]);
    server.run_all(&["send orders a --once a", "send orders c --once c"]);
    await_orders(&server, &["a", "b", "c"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_over_http_needs_a_database_and_a_number_within_the_limit() {
    let server = Server::start().with_queues(&["orders"]);
    let _shop = shop(&server).await;
    let id = request(&server, "POST /v1/transactions", "").header("handfast-transaction").unwrap().to_owned();
    let send =
        |row| request(&server, &format!("POST /v1/transactions/{id}/messages?queue=orders&row={row}"), "").status;
    assert_eq!(send(1), 400);
    request(&server, &format!("POST /v1/transactions/{id}/enlist?resource=shop"), "");
    assert_eq!([0, 1_000_001, -1, 1].map(send), [400, 400, 400, 201]);
}
