//! Keeps the order for a lone consumer that restarts. HTTP has no connection whose end shows a crash, so the messages
//! of its last transaction are still locked, and a receive would pass them (Q76).

use axum::extract::State;
use axum::http::StatusCode;
use handfast_client::{Order, RefusalCode};
use serde::Deserialize;
use tokio::time::{Instant, sleep};
use utoipa::IntoParams;

use super::caller::Caller;
use super::limits::{SESSION_CHECK_INTERVAL, WAIT_MAX};
use super::parameters::{Parameters, QueueInPath, duration};
use super::{Gateway, Problem};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RecoverQuery {
    /// Limits the wait, such as 20s; at most 60s. By default it has no limit.
    wait: Option<String>,
}

/// Waits until each of the user's transactions with messages of the queue has ended or made a request.
#[utoipa::path(
    post, path = "/queues/{queue}/recover", tag = "messages", operation_id = "recover",
    params(QueueInPath, RecoverQuery),
    responses((status = NO_CONTENT, description = "A receive passes no message of a consumer that has crashed")),
)]
pub async fn recover(
    State(gateway): State<Gateway>,
    caller: Caller,
    QueueInPath(queue): QueueInPath,
    Parameters(query): Parameters<RecoverQuery>,
) -> Result<StatusCode, Problem> {
    let deadline = duration("wait", query.wait.as_deref(), WAIT_MAX)?.map(|wait| Instant::now() + wait);
    let (table, user) = (&gateway.transactions, caller.user());
    let _permit = table.receiving_permit(user)?;
    let mut silent = table.holders(&queue, user);
    match caller.client().await?.queue(queue.as_str()).await {
        Ok(view) if view.settings.order != Order::Queue => silent.clear(),
        // A consumer needs no permission to look at its queue.
        Err(error) if error.code() != Some(RefusalCode::AccessDenied) => return Err(error.into()),
        _ => {}
    }
    while let Some((id, _)) = silent.first() {
        if deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            let text = format!("transaction {id} still holds messages of {queue}; ask again, or roll it back");
            return Err(Problem::new(StatusCode::CONFLICT, RefusalCode::SharingViolation, text));
        }
        sleep(SESSION_CHECK_INTERVAL).await;
        silent = &silent & &table.holders(&queue, user);
    }
    Ok(StatusCode::NO_CONTENT)
}
