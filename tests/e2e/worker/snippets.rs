//! The Rust code of the guides. A script copies the marked regions into their pages.

use std::time::Duration;

use handfast_client::worker::{Handler, HandlerResult, Reject, RetryAfter, Worker};
use handfast_client::{Handfast, Message, Received, SendOptions, Transaction};

use super::{add_shop, booked, start};
use crate::harness::Server;
use crate::harness::postgres::connect;

#[tokio::test]
async fn sends() -> HandlerResult {
    let server = Server::start().with_queues(&["orders"]);
    let url = server.url();
    // docs:begin send
    let hf = Handfast::connect(&url).await?;
    hf.send("orders", Message::text("lamp")).await?;
    // docs:end
    // docs:begin send-later
    hf.send_with("orders", Message::text("reminder"), SendOptions::new().after(Duration::from_hours(1))).await?;
    // docs:end
    for _ in 0..2 {
        // docs:begin send-once
        hf.send_once("orders", Message::text("desk"), "order-17").await?;
        // docs:end
    }
    // docs:begin send-key
    hf.send_with("orders", Message::text("chair"), SendOptions::new().key("customer-42")).await?;
    // docs:end
    assert_eq!(server.bodies("orders"), ["lamp", "desk", "chair"]);
    assert_eq!(hf.queue("orders").await?.scheduled, 1);
    Ok(())
}

/// The guides show the same steps with sqlx, from `tests/rust-application`.
#[tokio::test]
async fn transactions_and_workers_with_tokio_postgres() -> HandlerResult {
    let (server, hf) = start().await;
    let postgres = add_shop(&hf).await;
    let mut client = connect(&postgres.url()).await?;
    let mut db = client.transaction().await?;
    hf.within(
        "shop",
        &mut db,
        |db, sql| Box::pin(db.batch_execute(sql)),
        async |tx| {
            tx.db().await?.execute("insert into booking (body) values ('ordered')", &[]).await?;
            Ok(tx.send("orders", Message::text("desk")).await?)
        },
    )
    .await?;
    db.commit().await?;

    let mut tx = hf.begin().await?;
    let order = tx.receive("orders").await?;
    let db = tx.postgres("shop").await?;
    db.execute("insert into booking (body) values ($1)", &[&order.text()?]).await?;
    tx.send("shipments", Message::text(order.text()?)).await?;
    tx.commit().await.into_result()?;

    async fn ship(tx: &mut Transaction, order: &Received) -> HandlerResult {
        let db = tx.postgres("shop").await?;
        db.execute("insert into booking (body) values ($1)", &[&order.text()?]).await?;
        tx.send("shipments", Message::text(order.text()?)).await?;
        Ok(())
    }

    let orders = Handler::from_fn("orders", ship).join("shop");
    let worker = Worker::new(&hf).handler(orders.concurrency(4));
    let worker = worker.around_fn(async |messages, next| {
        tracing::Instrument::instrument(next, tracing::info_span!("job", id = %messages[0].id)).await
    });
    hf.send("orders", Message::text("lamp")).await?;
    let summary = worker.run_until_empty().await?;
    assert_eq!((summary.committed, summary.error), (1, None));

    hf.send_batch("orders", vec![Message::text("bed"), Message::text("rug").header("region", "emea")]).await?;
    let emea = Handler::from_fn("orders", ship).selector("region = 'emea'".parse()?);
    Worker::new(&hf).handler(emea).run_until_empty().await?;
    assert_eq!(server.bodies("shipments"), ["desk", "lamp", "rug"]);

    hf.send("orders", Message::text("chair")).await?;
    async fn book(tx: &mut Transaction, orders: &[Received], _state: &()) -> HandlerResult {
        let bodies = orders.iter().map(Received::text).collect::<Result<Vec<_>, _>>()?;
        let db = tx.postgres("shop").await?;
        db.execute("insert into booking (body) select unnest($1::text[])", &[&bodies]).await?;
        Ok(())
    }

    let orders = Handler::batch_from_fn("orders", 100, (), book).join("shop");
    assert_eq!(Worker::new(&hf).handler(orders).run_until_empty().await?.committed, 2);
    assert_eq!(booked(&postgres), "bed chair desk lamp ordered rug");
    Ok(())
}

#[tokio::test]
async fn failures() -> HandlerResult {
    fn is_in_stock(article: &str) -> bool {
        article == "lamp"
    }
    // docs:begin failures
    async fn ship(tx: &mut Transaction, order: &Received) -> HandlerResult {
        let article = order.text()?;
        if article.is_empty() {
            return Err(Reject::new("the order names no article").into());
        }
        if !is_in_stock(article) {
            return Err(RetryAfter::new(Duration::from_secs(30)).into());
        }
        tx.send("shipments", Message::text(article)).await?;
        Ok(())
    }
    // docs:end
    let (server, hf) = start().await;
    hf.send_batch("orders", ["", "desk", "lamp"].map(Message::text).into()).await?;
    let worker = Worker::new(&hf).handler(Handler::from_fn("orders", ship));
    assert_eq!(worker.run_until_empty().await?.error, None);
    assert_eq!([server.bodies("dead-letter"), server.bodies("shipments")], [[""], ["lamp"]]);
    assert_eq!(hf.retry_now("orders").await?, 1);
    Ok(())
}

#[test]
fn the_readme_and_the_rust_guide_show_tested_code() {
    let read = |path: &str| std::fs::read_to_string(path).unwrap();
    let example = ["src/shop.rs", "src/fulfilment.rs", "tests/orders.rs"].map(|file| format!("examples/rust/{file}"));
    let code = example.map(|path| read(&path)).concat() + &read("tests/rust-application/tests/application/diesel.rs");
    let pages = read("README.md") + read("docs/guides/rust.md").split("## Cargo features").next().unwrap();
    let blocks = Vec::from_iter(pages.split("```rust\n").skip(1).filter_map(|rest| rest.split("```").next()));
    assert!(!blocks.is_empty());
    for block in blocks {
        assert!(code.contains(block), "{block}");
    }
}
