//! Calls a handler for received messages, and ends their transaction according to the result.

use std::any::Any;
use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;
use handfast_db::with_causes;
use handfast_protocol::Blame;
use handfast_protocol::limits::RETRY_AFTER_MAX;
use tokio::time::timeout;

use super::Handler;
use super::error::{HandlerError, HandlerResult, Verdict};
use super::progress::Attempt;
use crate::limits::HANDLER_GRACE;
use crate::{NotCommitted, Received, Transaction};

pub(super) async fn process(handler: &Handler, mut tx: Transaction, messages: &[Received]) -> Attempt {
    let limit = tx.time_left() + HANDLER_GRACE;
    let called = timeout(limit, AssertUnwindSafe(call(handler, &mut tx, messages)).catch_unwind()).await;
    let error = match called {
        Ok(Ok(Ok(()))) => return commit(tx, messages.len()).await,
        Ok(Ok(Err(error))) => error,
        Ok(Err(panic)) => format!("the handler panicked: {}", panic_text(&*panic)).into(),
        Err(_) => Verdict::TimedOut.into(),
    };
    roll_back(tx, error, messages).await
}

async fn call(handler: &Handler, tx: &mut Transaction, messages: &[Received]) -> HandlerResult {
    for resource in &handler.join {
        tx.database(resource).await.map_err(|error| Verdict::Outage(error.to_string()))?;
    }
    (handler.function)(tx, messages).await
}

async fn commit(tx: Transaction, messages: usize) -> Attempt {
    match tx.commit().await.into_result() {
        Ok(()) => Attempt::Committed(messages),
        Err(NotCommitted::RolledBack { why }) if !why.is_retryable() => Attempt::Failed(why.to_string()),
        Err(error) => Attempt::Outage(error.to_string()),
    }
}

async fn roll_back(tx: Transaction, error: HandlerError, messages: &[Received]) -> Attempt {
    let (text, verdict) = (with_causes(&*error), Verdict::of(&*error));
    let (ended, attempt) = match verdict {
        Some(Verdict::Reject(reason)) if messages.len() > 1 => (tx.abandon_counted(&reason).await, Attempt::Declined),
        Some(Verdict::Reject(reason)) => {
            tracing::warn!("message {} from {} is rejected: {reason:?}", messages[0].id, messages[0].queue);
            (tx.rollback(Blame::Reject { error: reason }).await.map(drop), Attempt::Declined)
        }
        Some(Verdict::RetryAfter(delay)) if delay > RETRY_AFTER_MAX => {
            let text = format!("{text}, but the longest delay is 365 days");
            (tx.abandon_counted(&text).await, Attempt::Failed(text))
        }
        Some(Verdict::RetryAfter(delay)) => (tx.retry_after(delay).await, Attempt::Declined),
        Some(Verdict::Outage(_)) => (tx.rollback_for_outage(&text).await, Attempt::Outage(text)),
        Some(Verdict::TimedOut) => (tx.abandon_counted(&text).await, Attempt::Failed(text)),
        None => {
            let attempt = if tx.is_outage(&*error) { Attempt::Outage(text) } else { Attempt::Failed(text) };
            (tx.abandon_at(&*error, None).await, attempt)
        }
    };
    match (ended, attempt) {
        (Err(error), Attempt::Declined) => Attempt::Outage(error.to_string()),
        (Err(error), Attempt::Failed(text) | Attempt::Outage(text)) => Attempt::Outage(format!("{text}; then {error}")),
        (_, attempt) => attempt,
    }
}

fn panic_text(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}
