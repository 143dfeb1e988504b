//! The program of the Rust guide: a web handler and a worker, with axum and sqlx.

#[cfg(test)]
mod tests;

use std::env::var;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::post;
use handfast_client::worker::{Adapter, Handler, HandlerResult, Worker};
use handfast_client::{Handfast, Message, Received, Transaction};
use sqlx::{Executor, PgConnection, PgPool};
use tokio::net::TcpListener;

async fn place_order(hf: &Handfast, pool: &PgPool, article: &str) -> HandlerResult {
    let mut db = pool.begin().await?;
    let mut tx = hf.within("shop", &mut db, |db, sql| db.execute(sql)).await?;
    sqlx::query("insert into purchase (article) values ($1)").bind(article).execute(&mut *db).await?;
    tx.send("orders", Message::text(article)).await?;
    tx.prepare(&mut db, |db, sql| db.execute(sql)).await?;
    db.commit().await?;
    // The database has decided. This waits until the message is in its queue.
    drop(tx.commit().await);
    Ok(())
}

async fn ship(tx: &mut Transaction, order: &Received, db: &mut PgConnection) -> HandlerResult {
    sqlx::query("insert into booking (body) values ($1)").bind(order.text()?).execute(db).await?;
    tx.send("shipments", Message::text(order.text()?)).await?;
    Ok(())
}

fn worker(hf: &Handfast, pool: PgPool) -> Worker {
    let shop = Adapter::new("shop", pool, |pool| Box::pin(pool.begin()), |db, sql| db.execute(sql), |db| db.commit());
    Worker::new(hf).handler(Handler::within("orders", &shop, |tx, order, db| Box::pin(ship(tx, order, db))))
}

fn routes(hf: Handfast, pool: PgPool) -> Router {
    let order = move |article: String| async move {
        place_order(&hf, &pool, &article).await.map_err(|error| {
            eprintln!("cannot place an order: {error}");
            StatusCode::SERVICE_UNAVAILABLE
        })
    };
    Router::new().route("/orders", post(order))
}

#[tokio::main]
async fn main() -> HandlerResult {
    let pool = PgPool::connect(&var("DATABASE_URL")?).await?;
    let hf = Handfast::connect(&var("HANDFAST_SERVER")?).await?;
    let listener = TcpListener::bind(format!("127.0.0.1:{}", var("PORT")?)).await?;
    tokio::spawn(axum::serve(listener, routes(hf.clone(), pool.clone())).into_future());
    worker(&hf, pool).run().await?;
    Ok(())
}
