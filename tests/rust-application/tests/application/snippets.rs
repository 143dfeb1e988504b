//! The Rust code of the guides that uses a database. A script copies the marked regions into their pages.

use handfast_client::testing::TestServer;
use handfast_client::worker::{Handler, HandlerResult, Worker};
use handfast_client::{Message, Received, Transaction};
use handfast_temp_postgres::{Options, PostgresServer};
use sqlx::{AssertSqlSafe, Executor, PgPool};

#[tokio::test]
async fn transactions_and_workers() -> HandlerResult {
    let (server, postgres) = (TestServer::start().await?, PostgresServer::start(Options::default())?);
    postgres.psql("create table booking (body text)")?;
    server.define("[queues.orders]\n[queues.shipments]").await?;
    server.add_database("shop", &postgres.url()).await?;
    let (hf, pool) = (server.client().clone(), PgPool::connect(&postgres.url()).await?);

    // docs:begin send-within
    let mut db = pool.begin().await?;
    hf.within(
        "shop",
        &mut *db,
        |db, sql| db.execute(AssertSqlSafe(sql)),
        async |tx| {
            sqlx::query("insert into booking (body) values ('ordered')").execute(tx.db().await?).await?;
            Ok(tx.send("orders", Message::text("desk")).await?)
        },
    )
    .await?;
    db.commit().await?;
    // docs:end

    // docs:begin transaction
    let mut tx = hf.begin().await?;
    let order = tx.receive("orders").await?;
    let db = tx.join("shop", &pool).await?;
    sqlx::query("insert into booking (body) values ($1)").bind(order.text()?).execute(db).await?;
    tx.send("shipments", Message::text(order.text()?)).await?;
    tx.commit().await.into_result()?;
    // docs:end

    // docs:begin worker
    async fn ship(tx: &mut Transaction, order: &Received, pool: &PgPool) -> HandlerResult {
        let db = tx.join("shop", pool).await?;
        sqlx::query("insert into booking (body) values ($1)").bind(order.text()?).execute(db).await?;
        tx.send("shipments", Message::text(order.text()?)).await?;
        Ok(())
    }

    let orders = Handler::from_fn_with_state("orders", pool.clone(), ship);
    let worker = Worker::new(&hf).handler(orders.concurrency(4));
    // docs:end
    hf.send("orders", Message::text("lamp")).await?;
    server.drain(&worker).await?;

    hf.send_batch("orders", vec![Message::text("bed"), Message::text("rug").header("region", "emea")]).await?;
    // docs:begin selector
    let emea = Handler::from_fn_with_state("orders", pool.clone(), ship).selector("region = 'emea'".parse()?);
    // docs:end
    server.drain(&Worker::new(&hf).handler(emea)).await?;
    assert_eq!(server.texts("shipments").await?, ["desk", "lamp", "rug"]);

    hf.send("orders", Message::text("chair")).await?;
    // docs:begin batch
    async fn book(tx: &mut Transaction, orders: &[Received], pool: &PgPool) -> HandlerResult {
        let bodies = orders.iter().map(Received::text).collect::<Result<Vec<_>, _>>()?;
        let db = tx.join("shop", pool).await?;
        sqlx::query("insert into booking (body) select unnest($1::text[])").bind(bodies).execute(db).await?;
        Ok(())
    }

    let orders = Handler::batch_from_fn("orders", 100, pool, book);
    // docs:end
    server.drain(&Worker::new(&hf).handler(orders)).await?;
    let booked = postgres.psql("select string_agg(body, ' ' order by body) from booking")?;
    assert_eq!(booked.trim(), "bed chair desk lamp ordered rug");
    Ok(())
}
