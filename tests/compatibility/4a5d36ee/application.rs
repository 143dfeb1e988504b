//! A program that was written against commit 4a5d36ee. It has to go on working, so this file is never changed.

use std::error::Error;
use std::future::ready;
use std::path::PathBuf;
use std::time::Duration;

use handfast::server::{RESERVE_BYTES_MIN, Role, ServeOptions, Server};
use handfast_client::rusqlite::Connection;
use handfast_client::{
    Acknowledge, Handfast, Message, PeekOptions, QueueName, ReceiveOptions, Received, ResourceKind, Selector,
    SendOptions, Settings,
};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

const WAIT: Duration = Duration::from_secs(60);
const INSERT: &str = "insert into booking values (?1)";

#[tokio::main]
async fn main() -> Outcome {
    let directory = PathBuf::from(std::env::args().nth(1).ok_or("name a directory")?);
    let options = ServeOptions {
        role: Role::QueueManager,
        data: directory.join("data"),
        listen: "127.0.0.1:0".parse()?,
        max_body: 4 << 20,
        reserve: RESERVE_BYTES_MIN,
    };
    let server = Server::builder().start(options).await?;
    let hf = server.client().await?;
    for queue in ["orders", "shipments", "acks"] {
        hf.create_queue_with(queue, Settings::new().set("retry", "1ms")?).await?;
    }
    let file = directory.join("shop.db");
    Connection::open(&file)?.execute_batch("create table booking (body text check (body <> 'bad'))")?;
    hf.add_resource("ledger", ResourceKind::SqliteMarker, file.to_str().ok_or("the path is no text")?).await?;
    while !hf.resource("ledger").await?.is_some_and(|view| view.is_attached) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let mut db = Connection::open(&file)?;
    db.busy_timeout(WAIT)?;
    within(&hf, &mut db).await?;
    selectors(&hf).await?;
    chain(&hf).await?;
    acknowledgments(&hf).await?;
    let rows: String = db.query_row("select group_concat(body) from booking", [], |row| row.get(0))?;
    println!("rows: {rows}");
    println!("stalls: {}", hf.stalls().await?.len());
    Ok(server.run(async {}).await?)
}

async fn next(hf: &Handfast, queue: &str) -> Outcome<Received> {
    Ok(hf.receive(queue, WAIT).await?.ok_or("no message")?)
}

async fn within(hf: &Handfast, db: &mut Connection) -> Outcome {
    for (body, end) in [("ghost", "rollback"), ("lamp", "commit")] {
        db.execute_batch("begin immediate")?;
        let mut tx = hf.within("ledger", db, |db, sql| Box::pin(ready(db.execute_batch(sql)))).await?;
        tx.send("orders", Message::text(body)).await?;
        tx.prepare(db, |db, sql| Box::pin(ready(db.execute_batch(sql)))).await?;
        db.execute_batch(end)?;
    }
    for row in ["bad", "lamp"] {
        let mut tx = hf.begin().await?;
        let order = tx.receive_within("orders", WAIT).await?.ok_or("no order")?;
        println!("order: {} {} {}", order.text()?, order.deliveries(), order.redelivered());
        db.execute_batch("begin immediate")?;
        tx.within("ledger", db, |db, sql| Box::pin(ready(db.execute_batch(sql)))).await?;
        tx.send("shipments", Message::text(row)).await?;
        if let Err(error) = db.execute(INSERT, [row]) {
            db.execute_batch("rollback")?;
            tx.abandon_for(&error).await?;
            continue;
        }
        tx.prepare(db, |db, sql| Box::pin(ready(db.execute_batch(sql)))).await?;
        db.execute_batch("commit")?;
        tx.commit().await.into_result()?;
    }
    println!("shipped: {}", next(hf, "shipments").await?.text()?);
    Ok(())
}

async fn selectors(hf: &Handfast) -> Outcome {
    hf.create_queue_with("offers", Settings::new().topic(true)).await?;
    hf.subscribe("offers", "orders", &["label=safe"]).await?;
    hf.resubscribe("offers", "orders", &["selector~=JMSType <> 'safe'"]).await?;
    for body in ["safe", "desk", "chair", "pen"] {
        let mut offer = Message::text(body);
        offer.properties.label = body.into();
        hf.send("offers", offer).await?;
    }
    let options = ReceiveOptions::new().selector("JMSType LIKE 'p%'".parse()?).wait(WAIT);
    let (tx, selected) = hf.begin_receive_with("orders", options).await?.ok_or("no order")?;
    tx.commit().await.into_result()?;
    let peeked = hf.peek_with("orders", PeekOptions::new().selector("JMSType IN ('safe', 'chair')".parse()?)).await?;
    println!("selected: {} {}", selected[0].text()?, peeked.len());
    println!("invalid: {}", "region =".parse::<Selector>().is_err());
    Ok(())
}

async fn chain(hf: &Handfast) -> Outcome {
    let mut orders = hf.chain("orders", ReceiveOptions::new().wait(WAIT), 8)?;
    for _ in 0..2 {
        let (mut tx, received) = orders.receive().await?.ok_or("no order")?;
        tx.sqlite("ledger").await?.execute(INSERT, &[&received[0].text()?]).await?;
        orders.commit(tx).await?;
    }
    Ok(orders.close().await?)
}

async fn acknowledgments(hf: &Handfast) -> Outcome {
    let options = SendOptions::new().acknowledge(Acknowledge::FAILURES, QueueName::new("acks")?).acknowledge_body();
    hf.send_with("orders", Message::text("vase"), options).await?;
    let mut tx = hf.begin().await?;
    let order = tx.receive("orders").await?;
    tx.reject(&order, "sold out").await?;
    tx.commit().await.into_result()?;
    println!("acknowledged: {}", next(hf, "acks").await?.text()?);
    Ok(())
}
