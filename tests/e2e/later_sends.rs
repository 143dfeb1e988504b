//! A later send stays behind a committed one of its client or key (P210), with a real database.

use handfast_client::worker::HandlerError;
use handfast_client::{Handfast, Message, SendOptions, Transaction, WithinScope};
use handfast_temp_postgres::{Options, PostgresServer};
use tokio_postgres::Client;

use crate::harness::postgres::connect;
use crate::harness::{Server, until};
use crate::http::request;

/// Registers a new database as `shop`, and connects to it.
pub async fn shop(coordinator: &Server) -> (PostgresServer, Client) {
    let postgres = PostgresServer::start(Options::default()).unwrap();
    coordinator.run(&["resource", "add", "shop", "--postgres", &postgres.url()]).done();
    let database = connect(&postgres.url()).await.unwrap();
    (postgres, database)
}

/// Leaves the database's transaction open.
async fn within<R>(
    handfast: &Handfast,
    database: &mut Client,
    work: impl AsyncFnOnce(&mut Transaction) -> Result<R, HandlerError>,
) {
    database.batch_execute("begin").await.unwrap();
    let work = async |tx: &mut WithinScope<'_, Client>| work(tx).await;
    handfast.within("shop", database, |db, sql| Box::pin(db.batch_execute(sql)), work).await.unwrap();
}

async fn send_within(handfast: &Handfast, database: &mut Client, body: &str, options: SendOptions) {
    within(handfast, database, async |tx| Ok(tx.send_with("orders", Message::text(body), options).await?)).await;
}

/// Waits until these are the messages that can be received.
pub fn await_orders(server: &Server, bodies: &[&str]) {
    let peek = || server.run(&["peek", "orders", "--count", "100", "--output", "json"]).json();
    until("the orders arrive", || peek().as_array().unwrap().len() == bodies.len());
    assert_eq!(Vec::from_iter(peek().as_array().unwrap().iter().map(|it| it["body"].as_str().unwrap())), bodies);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_send_passes_within_only_while_its_transaction_is_open() {
    let server = Server::start().with_queues(&["orders"]);
    let ((_postgres, mut database), handfast) = (shop(&server).await, Handfast::connect(&server.url()).await.unwrap());
    send_within(&handfast, &mut database, "created", SendOptions::new()).await;
    handfast.send("orders", Message::text("viewed")).await.unwrap();
    await_orders(&server, &["viewed"]);
    database.batch_execute("commit").await.unwrap();
    handfast.send("orders", Message::text("paid")).await.unwrap();
    await_orders(&server, &["viewed", "created", "paid"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn sends_are_stored_while_the_database_is_down_and_keep_their_order_over_a_crash() {
    let mut server = Server::start().with_queues(&["orders"]);
    let ((mut postgres, mut database), handfast) =
        (shop(&server).await, Handfast::connect(&server.url()).await.unwrap());
    send_within(&handfast, &mut database, "created", SendOptions::new().key("order-1")).await;
    server.kill();
    database.batch_execute("commit").await.unwrap();
    postgres.stop();
    server.start_again();

    let reconnected = Handfast::connect(&server.url()).await.unwrap();
    reconnected.send("orders", Message::text("same client")).await.unwrap();
    server.run_all(&["send orders paid --key order-1", "send orders unrelated"]);
    server.restart();
    await_orders(&server, &["unrelated"]);
    assert_eq!((&server.queue("orders")["messages"], &server.queue("orders")["in_doubt"]), (&3.into(), &2.into()));
    postgres.restart().unwrap();
    await_orders(&server, &["unrelated", "created", "same client", "paid"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_http_requests_of_a_program_are_one_client() {
    let server = Server::start().with_queues(&["orders"]);
    let (_postgres, database) = shop(&server).await;
    let run = async |line: String| {
        for sql in request(&server, &line, "").json()["sql"].as_array().unwrap() {
            database.batch_execute(sql.as_str().unwrap()).await.unwrap();
        }
    };
    for _ in 0..5 {
        let id = request(&server, "POST /v1/transactions", "").header("handfast-transaction").unwrap().to_owned();
        database.batch_execute("begin").await.unwrap();
        run(format!("POST /v1/transactions/{id}/enlist?resource=shop")).await;
        request(&server, &format!("POST /v1/transactions/{id}/messages?queue=orders"), "created");
        run(format!("POST /v1/transactions/{id}/prepare")).await;
        database.batch_execute("commit").await.unwrap();
        assert_eq!(request(&server, "POST /v1/queues/orders/messages", "paid").status, 201);
    }
    await_orders(&server, &["created", "paid"].repeat(5));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_send_stays_behind_within_under_a_standalone_coordinator() {
    let (coordinator, server) = (Server::start_coordinator(), Server::start().with_queues(&["orders"]));
    coordinator.run(&["resource", "add", "queues", "--service", &server.url()]).done();
    let (_postgres, mut database) = shop(&coordinator).await;
    let (handfast, direct) = (Handfast::connect(&coordinator.url()).await, Handfast::connect(&server.url()).await);
    let (handfast, direct) = (handfast.unwrap(), direct.unwrap());
    for _ in 0..5 {
        within(&handfast, &mut database, async |tx| {
            Ok(tx.queues("queues").await?.send("orders", Message::text("created")).await?)
        })
        .await;
        database.batch_execute("commit").await.unwrap();
        direct.send("orders", Message::text("paid")).await.unwrap();
    }
    await_orders(&server, &["created", "paid"].repeat(5));
}
