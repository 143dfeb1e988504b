//! A worker under the standalone coordinator. Each of its transactions has five resources.

use handfast_client::worker::{Handler, Reject, Worker};
use handfast_client::{Handfast, Message, Received, Transaction};
use sqlx::PgPool;

use crate::Order;

pub struct Systems {
    pub shop: PgPool,
    pub ledger: PgPool,
    pub stock_url: String,
    pub http: reqwest::Client,
}

async fn fulfil(tx: &mut Transaction, message: &Received, systems: &Systems) -> anyhow::Result<()> {
    let order: Order = message.json().map_err(Reject::new)?;

    let shop = tx.join("shop", &systems.shop).await?;
    let pay = sqlx::query("update purchase set state = 'paid' from booking where purchase = id and id = $1");
    pay.bind(order.id).execute(shop).await?;

    let ledger = tx.join("ledger", &systems.ledger).await?;
    sqlx::query("insert into payment values ($1, $2)").bind(order.id).bind(order.cents).execute(ledger).await?;

    let branch = tx.enlist("stock").await?;
    let reserve = format!("{}/reserve/{branch}/{}", systems.stock_url, order.id);
    systems.http.post(reserve).send().await?.error_for_status()?;

    tx.queues("south").await?.send("shipments", Message::json(&order)?).await?;
    Ok(())
}

pub fn worker(coordinator: &Handfast, systems: Systems) -> Worker {
    Worker::new(coordinator).handler(Handler::from_fn_with_state("bookings", systems, fulfil).at("north"))
}
