//! Runs one of the four programs, which the environment configures.

use std::env::{args, var};

use axum::Router;
use handfast_client::Handfast;
use orders::fulfilment::{self, Systems};
use orders::{shipping, shop, stock};
use sqlx::PgPool;
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().init();
    match args().nth(1).as_deref() {
        Some("shop") => run_shop().await,
        Some("fulfilment") => run_fulfilment().await,
        Some("shipping") => run_shipping().await,
        Some("stock") => serve(stock::routes(stock::Stock::open(var("STOCK_FILE")?).await?)).await,
        _ => anyhow::bail!("usage: orders shop | fulfilment | shipping | stock"),
    }
}

async fn run_shop() -> anyhow::Result<()> {
    let hf = Handfast::connect(&var("HANDFAST_SERVER")?).await?;
    let pool = PgPool::connect(&var("DATABASE_URL")?).await?;
    let worker = shop::worker(&hf, pool.clone());
    tokio::select! {
        result = serve(shop::routes(hf, pool)) => result,
        result = worker.run() => Ok(result?),
    }
}

async fn run_fulfilment() -> anyhow::Result<()> {
    let coordinator = Handfast::connect(&var("HANDFAST_SERVER")?).await?;
    let systems = Systems {
        shop: PgPool::connect(&var("DATABASE_URL")?).await?,
        ledger: PgPool::connect(&var("LEDGER_URL")?).await?,
        stock_url: var("STOCK_URL")?,
        http: reqwest::Client::new(),
    };
    Ok(fulfilment::worker(&coordinator, systems).run().await?)
}

async fn run_shipping() -> anyhow::Result<()> {
    let south = Handfast::connect(&var("HANDFAST_SERVER")?).await?;
    Ok(shipping::worker(&south, PgPool::connect(&var("LEDGER_URL")?).await?).run().await?)
}

async fn serve(routes: Router) -> anyhow::Result<()> {
    let listener = TcpListener::bind(format!("127.0.0.1:{}", var("PORT")?)).await?;
    Ok(axum::serve(listener, routes).await?)
}
