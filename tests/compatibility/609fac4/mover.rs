//! An application that `tests/e2e/cluster/clients.rs` builds with the client library of commit 609fac4.
//!
//! Sends each line of standard input to `orders`, moves it to `shipments` in a transaction, and prints its length.

use std::error::Error;

use handfast_client::{CommitOutcome, Handfast, Message};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let handfast = Handfast::connect(&std::env::args().nth(1).ok_or("name a server")?).await?;
    handfast.create_queue("orders", Default::default()).await?;
    handfast.create_queue("shipments", Default::default()).await?;
    let mut producer = handfast.producer("mover").await?;
    for line in std::io::stdin().lines() {
        producer.send("orders", Message::text(line?)).await?;
        let mut transaction = handfast.begin().await?;
        let order = transaction.receive("orders").await?;
        transaction.send("shipments", Message::text(order.text()?)).await?;
        assert!(matches!(transaction.commit().await, CommitOutcome::Committed));
        println!("{}", order.text()?.len());
    }
    Ok(())
}
