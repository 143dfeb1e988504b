//! The trade server. It asks two services about each trade, and then commits its decision together with the order to
//! the exchange. The services only read, so it can ask them again after a crash.

use std::time::Duration;

use futures_util::future::join_all;
use handfast_client::{Handfast, Message, PrivateKey, QueueName, Received, Signer, Transaction, TrustedKeys};
use serde::{Deserialize, Serialize};
use serde_json::json;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const WORKERS: usize = 4;
const WAIT: Duration = Duration::from_secs(30);

/// An account's wish to buy shares.
#[derive(Serialize, Deserialize)]
struct Trade {
    id: u32,
    account: String,
    symbol: String,
    shares: u32,
    price: u32,
}

#[derive(Deserialize)]
struct Answer {
    allowed: u8,
}

struct TradeServer {
    handfast: Handfast,
    traders: TrustedKeys,
    keys: [PrivateKey; 1],
}

#[tokio::main]
async fn main() -> Result<()> {
    let server = TradeServer {
        handfast: Handfast::connect(&std::env::var("HANDFAST_SERVER")?).await?,
        traders: TrustedKeys::read("traders")?,
        keys: [PrivateKey::read("broker.key")?],
    };
    // The account is the order key, so no two workers have trades of the same account.
    join_all((0..WORKERS).map(|_| server.work())).await;
    Ok(())
}

impl TradeServer {
    async fn work(&self) {
        loop {
            if let Err(error) = self.take_trade().await {
                eprintln!("{error}");
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
    }

    async fn take_trade(&self) -> Result<()> {
        let Some((mut tx, message)) = self.handfast.begin_receive("trades", WAIT).await? else { return Ok(()) };
        tx.hide_database_errors();
        match self.open(&message) {
            Ok((signer, trade)) => self.decide(&mut tx, &signer, &trade).await?,
            Err(_) => tx.reject(&message, "not a trade from one of our traders").await?,
        }
        Ok(tx.commit().await.into_result()?)
    }

    fn open(&self, message: &Received) -> Result<(Signer, Trade)> {
        let signer = message.verify(&self.traders, None)?;
        Ok((signer, serde_json::from_slice(&message.decrypt(&self.keys)?)?))
    }

    async fn decide(&self, tx: &mut Transaction, signer: &Signer, trade: &Trade) -> Result<()> {
        let Trade { id, account, symbol, shares, price } = trade;
        let state = if !self.ask("accounts", trade).await? {
            "no-cash"
        } else if !self.ask("risk", trade).await? {
            "too-risky"
        } else {
            let order = json!({ "id": id, "symbol": symbol, "shares": shares, "price": price, "signer": signer.name });
            tx.send("orders@exchange", Message::json(&order)?.response_queue(QueueName::new("fills")?)).await?;
            "ordered"
        };
        // The nonce and the id are unique in the table, which stops a replay and a reused id.
        let insert = "insert into trade values (?, ?, ?, ?, ?, ?, ?)";
        let nonce = signer.nonce.to_string();
        tx.sqlite("books").await?.execute(insert, &[&nonce, id, account, symbol, shares, price, &state]).await?;
        Ok(())
    }

    async fn ask(&self, service: &str, trade: &Trade) -> Result<bool> {
        let reply = self.handfast.request(service, Message::json(trade)?, WAIT).await?;
        Ok(reply.json::<Option<Answer>>()?.is_some_and(|answer| answer.allowed == 1))
    }
}
