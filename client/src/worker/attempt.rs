//! Calls a handler for received messages, and ends their transaction according to the result.

use std::any::Any;
use std::error::Error;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use handfast_db::{RollbackCause, with_causes};
use handfast_protocol::Blame;
use handfast_protocol::limits::RETRY_AFTER_MAX;
use handfast_wire::v1::blame::Kind;
use tokio::time::{Instant, timeout};

use super::Handler;
use super::calls::Calls;
use super::error::Verdict;
use super::hook::Hook;
use super::policy::GroupSize;
use super::progress::Attempt;
use super::running::Claim;
use super::signals::{HANDLING, Signals};
use crate::commit::AppliedBlame;
use crate::error::{HandlerError, HandlerResult};
use crate::limits::HANDLER_GRACE;
use crate::{NotCommitted, Received, Transaction};

pub(super) struct Call<'a> {
    pub handler: &'a Handler,
    pub signals: &'a Arc<Signals>,
    /// It ends before the transaction does, so that a retry does not have to wait for it.
    pub claim: Claim<'a>,
    pub tx: Transaction,
    pub messages: &'a [Received],
    pub group: Option<&'a GroupSize>,
    pub took: &'a mut Duration,
    pub hook: Option<&'a Hook>,
}

impl Call<'_> {
    /// Returns the result for the consumer, and the one for the hook.
    pub async fn run(mut self) -> (Attempt, HandlerResult) {
        if let Err(error) = self.until_cancelled().await {
            return (self.fail(&error).await, Err(error));
        }
        drop(self.claim);
        let result = self.tx.commit().await.into_result();
        let attempt = match &result {
            Ok(()) => Attempt::Committed(self.messages.len()),
            Err(_) if self.signals.take_conflict() => Attempt::Declined,
            Err(error) if self.signals.take_delay() => Attempt::Delayed(error.to_string()),
            Err(NotCommitted::RolledBack { why }) if !why.is_retryable() => Attempt::Failed(why.to_string()),
            Err(error) => Attempt::Outage(error.to_string()),
        };
        (attempt, result.map_err(Into::into))
    }

    /// Like [`Self::run`], for calls that share the transaction. Only a timeout counts against their messages.
    /// `note_failure` gets the time that is lost.
    pub async fn run_group(mut self, note_failure: impl Fn(Duration) + Sync) -> Attempt {
        let (began, count, queue) = (Instant::now(), self.messages.len(), &self.handler.queue);
        let split = |error: &str| {
            note_failure(began.elapsed());
            tracing::info!("a group of {count} messages from {queue} has failed: {error:?}");
        };
        let Err(error) = self.until_cancelled().await else {
            return match self.tx.commit().await.into_result().inspect_err(|error| split(&error.to_string())) {
                Ok(()) => Attempt::Committed(count),
                Err(NotCommitted::RolledBack { why: RollbackCause::RowsMayBeStored { reason } }) => {
                    Attempt::Failed(reason)
                }
                Err(NotCommitted::RolledBack { why }) if !why.is_retryable() => Attempt::Declined,
                Err(error) => Attempt::Outage(error.to_string()),
            };
        };
        let (text, verdict) = (with_causes(&*error), Verdict::of(&*error));
        if matches!(verdict, Some(Verdict::Outage(_) | Verdict::Cancelled(_))) {
            return self.fail(&error).await;
        }
        // This precedes the rollback, so that no other consumer takes the messages as a group again.
        split(&text);
        if matches!(verdict, Some(Verdict::TimedOut)) {
            return self.fail(&error).await;
        }
        match self.tx.roll_back_group().await {
            Ok(Kind::Reject) => Attempt::Failed(format!("{text}; their rows may be stored")),
            Ok(_) => Attempt::Declined,
            Err(error) => Attempt::Outage(format!("{text}; then {error}")),
        }
    }

    pub async fn fail(self, error: &HandlerError) -> Attempt {
        drop(self.claim);
        roll_back(self.tx, &**error, self.messages).await
    }

    async fn until_cancelled(&mut self) -> HandlerResult {
        let (home, transaction) = (self.tx.home_session(), self.tx.in_doubt());
        // Another queue manager holds no message beyond the timeout (P171), so the handler must not outlast it.
        let limit = self.tx.time_left() + if home.is_some() { Duration::ZERO } else { HANDLER_GRACE };
        self.signals.note_verdict(&AppliedBlame::default());
        let calls =
            Calls { messages: self.messages, group: self.group, took: self.took, hook: self.hook, claim: &self.claim };
        let called = HANDLING.scope(Arc::clone(self.signals), call(self.handler, &mut self.tx, calls));
        let called = AssertUnwindSafe(called).catch_unwind();
        let result = tokio::select! {
            biased;
            result = called => result.unwrap_or_else(|panic| Err(panicked("handler", &*panic))),
            cancelled = timeout(limit, self.signals.cancelled(&transaction, home)) => {
                Err(cancelled.unwrap_or(Verdict::TimedOut).into())
            }
        };
        // After a prepare, the database decides, however late it is.
        if self.tx.time_left().is_zero() && !self.tx.is_prepared() { Err(Verdict::TimedOut.into()) } else { result }
    }
}

async fn call(handler: &Handler, tx: &mut Transaction, calls: Calls<'_>) -> HandlerResult {
    for resource in &handler.join {
        tx.database(resource).await.map_err(|error| Verdict::Outage(error.to_string()))?;
    }
    calls.run(tx, &*handler.function).await?;
    // The request to commit goes to the coordinator, and so cannot carry messages for another server.
    if handler.server.is_some() {
        tx.send_last_now().await?;
    }
    Ok(())
}

pub(super) async fn roll_back(
    tx: Transaction,
    error: &(dyn Error + Send + Sync + 'static),
    messages: &[Received],
) -> Attempt {
    let (text, verdict) = (with_causes(error), Verdict::of(error));
    let (ended, attempt) = match verdict {
        Some(Verdict::Reject(reason)) if messages.len() > 1 => (tx.abandon_counted(&reason).await, Attempt::Declined),
        Some(Verdict::Reject(reason)) => {
            tracing::warn!("message {} from {} is rejected: {reason:?}", messages[0].id, messages[0].queue);
            (tx.rollback(Blame::Reject { error: reason }).await.map(drop), Attempt::Rejected)
        }
        Some(Verdict::RetryAfter(delay)) if delay > RETRY_AFTER_MAX => {
            let text = format!("{text}, but the longest delay is 365 days");
            (tx.abandon_counted(&text).await, Attempt::Failed(text))
        }
        Some(Verdict::RetryAfter(delay)) => (tx.retry_after(delay).await, Attempt::Declined),
        Some(Verdict::Outage(_)) => (tx.rollback_for_outage(&text).await, Attempt::Outage(text)),
        Some(Verdict::Cancelled(_)) => {
            tracing::warn!("message {} from {} returns: {text}", messages[0].id, messages[0].queue);
            (tx.rollback(Blame::None).await.map(drop), Attempt::Declined)
        }
        Some(Verdict::TimedOut | Verdict::StillRunning) => (tx.abandon_counted(&text).await, Attempt::Failed(text)),
        None => match tx.abandon_at(error, None).await {
            Ok(blame) if blame.is_conflict => (Ok(()), Attempt::Declined),
            Ok(blame) if blame.is_delayed => (Ok(()), Attempt::Delayed(text)),
            Ok(blame) if matches!(blame.kind, Kind::None | Kind::Outage) => (Ok(()), Attempt::Outage(text)),
            ended => (ended.map(drop), Attempt::Failed(text)),
        },
    };
    match (ended, attempt) {
        (Err(error), Attempt::Declined | Attempt::Rejected) => Attempt::Outage(error.to_string()),
        (Err(error), Attempt::Failed(text) | Attempt::Outage(text)) => Attempt::Outage(format!("{text}; then {error}")),
        (_, attempt) => attempt,
    }
}

pub(super) fn panicked(who: &str, panic: &(dyn Any + Send)) -> HandlerError {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    let text = formatted.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
    format!("the {who} panicked: {text}").into()
}
