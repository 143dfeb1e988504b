//! Hands each new token in the key file to the open session, so that the session outlasts its first token (S41).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use handfast_wire::v1;
use tokio::sync::{mpsc, oneshot};

use crate::limits::TOKEN_READ_EVERY;
use crate::session::{Ask, EntryKey, Order, Shared};

/// Runs until the session has no caller left. The server logs why it refuses a token, and the next round tries again.
pub async fn run(key: EntryKey, shared: Arc<Shared>, orders: mpsc::WeakSender<Order>) {
    let mut renewed = None;
    while orders.strong_count() > 0 {
        tokio::time::sleep(TOKEN_READ_EVERY).await;
        let generation = shared.generation.load(Ordering::Acquire);
        if generation != 0
            && key.last_accepted().token().is_some()
            && let Some(current) = key.read_again().await
            && let Some(token) = current.token()
            && renewed != Some((generation, token.to_owned()))
            && renew(&orders, generation, token).await.is_some()
        {
            current.note_accepted();
            renewed = Some((generation, token.to_owned()));
        }
    }
}

/// Returns `None` unless the server has accepted the token.
async fn renew(orders: &mpsc::WeakSender<Order>, generation: u64, token: &str) -> Option<()> {
    let (reply, answer) = oneshot::channel();
    let ask = Ask::RenewToken(v1::RenewToken { token: token.to_owned() });
    orders.upgrade()?.send(Order::Ask { ask, on: Some(generation), reply }).await.ok()?;
    answer.await.ok()?.ok().map(drop)
}
