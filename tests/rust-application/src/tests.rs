//! Tests the guide's program against a private server and a private database.

use std::process::Stdio;

use handfast_client::{QueueSettings, ResourceKind};
use handfast_temp_postgres::{Options, PostgresServer};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::*;

/// Dropping the last value stops both servers.
async fn start_shop() -> (Handfast, PgPool, (Child, TempDir, PostgresServer)) {
    let (data, postgres) = (tempfile::tempdir().unwrap(), PostgresServer::start(Options::default()).unwrap());
    postgres.psql(include_str!("../schema.sql")).unwrap();
    let mut serve = Command::new(var("HANDFAST_PROGRAM").as_deref().unwrap_or("handfast"));
    serve.args(["serve", "--listen", "127.0.0.1:0", "--data"]).arg(data.path());
    let mut server = serve.env("RUST_LOG", "warn").stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let ready = BufReader::new(server.stdout.as_mut().unwrap()).lines().next_line().await.unwrap().unwrap();

    let hf = Handfast::connect(ready.split(' ').find(|word| word.starts_with("http://")).unwrap()).await.unwrap();
    hf.add_resource("shop", ResourceKind::PostgresMarker, &postgres.url()).await.unwrap();
    for queue in ["orders", "shipments"] {
        hf.create_queue(queue, QueueSettings::default()).await.unwrap();
    }
    (hf, PgPool::connect(&postgres.url()).await.unwrap(), (server, data, postgres))
}

#[tokio::test]
async fn an_order_is_booked() -> HandlerResult {
    let (hf, pool, _servers) = start_shop().await;
    place_order(&hf, &pool, "lamp").await?;
    assert_eq!(worker(&hf, pool.clone()).run_until_empty().await?.error, None);
    let booked: Vec<String> = sqlx::query_scalar("select body from booking").fetch_all(&pool).await?;
    assert_eq!(booked, ["lamp"]);
    Ok(())
}

#[tokio::test]
async fn a_missing_table_counts_against_no_message() -> HandlerResult {
    let (hf, pool, _servers) = start_shop().await;
    pool.execute("drop table booking").await?;
    place_order(&hf, &pool, "lamp").await?;
    let result = format!("{:?}", worker(&hf, pool).run_until_empty().await);
    assert!(result.contains("does not exist"), "{result}");
    let order = hf.receive("orders", std::time::Duration::from_secs(30)).await?.unwrap();
    assert_eq!((order.attempts, order.abandoned), (0, 0));
    Ok(())
}

#[tokio::test]
async fn a_serializable_handler_finishes_after_sigterm() -> HandlerResult {
    const BEGIN: &str = "begin isolation level serializable";
    let (hf, pool, _servers) = start_shop().await;
    place_order(&hf, &pool, "lamp").await?;
    let shop = Adapter::new(
        "shop",
        pool,
        |pool| Box::pin(pool.begin_with(BEGIN)),
        |db, sql| db.execute(sql),
        |db| db.commit(),
    );
    let handler = Handler::within("orders", &shop, |tx, _, db| {
        Box::pin(async move {
            Command::new("sh").args(["-c", &format!("kill {}", std::process::id())]).status().await?;
            let level: String = sqlx::query_scalar("show transaction_isolation").fetch_one(&mut **db).await?;
            tx.send("shipments", Message::text(level)).await?;
            Ok(())
        })
    });
    Worker::new(&hf).handler(handler).run().await?;
    assert_eq!(hf.peek("shipments", None, 1, 100).await?[0].message.text()?, "serializable");
    Ok(())
}
