//! A worker at the second queue manager. It reads the payment that was committed together with its message.

use handfast_client::worker::{Handler, Reject, Worker};
use handfast_client::{Handfast, Message, Received, Transaction};
use sqlx::PgPool;

use crate::Order;

async fn ship(tx: &mut Transaction, message: &Received, ledger: &PgPool) -> anyhow::Result<()> {
    let Order { id, .. } = message.json().map_err(Reject::new)?;
    let paid = sqlx::query_scalar("select cents from payment where purchase = $1").bind(id);
    // A message is never visible before its rows, so a retry would not find the payment either.
    let cents = paid.fetch_optional(ledger).await?.ok_or_else(|| Reject::new(format!("order {id} is not paid")))?;
    tx.send("parcels", Message::json(&Order { id, cents })?).await?;
    Ok(())
}

pub fn worker(south: &Handfast, ledger: PgPool) -> Worker {
    Worker::new(south).handler(Handler::from_fn_with_state("shipments", ledger, ship))
}
