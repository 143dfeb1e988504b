//! Performs the outside action for a message, and has the circuit breaker judge its outcome (P22, P122).

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use handfast_client::{Received, Transaction};
use handfast_connector::{Action, Delivery, Outcome};

use crate::runner::breaker::{Kind, Setback, Try, Verdict, cause_of};
use crate::runner::counters::count;
use crate::runner::error::TriggerError;
use crate::runner::failure::FailureKind;
use crate::runner::limits::RETRY_AFTER_MAX;
use crate::runner::observer::{Reporter, WorkerStep};
use crate::runner::work::Plan;
use crate::runner::workers::Runner;
use crate::telemetry::TraceHeaders;

/// An action that has run, with whatever outcome.
#[derive(Debug)]
pub struct Acted {
    pub tried: Try,
    destination: String,
    outcome: Outcome,
}

impl Acted {
    /// See [`FailureKind::error_type`].
    pub fn error_type(&self) -> Option<&'static str> {
        let mut outcome = &self.outcome;
        loop {
            match outcome {
                Outcome::Done => return None,
                Outcome::Failed(_) => return Some("failed"),
                Outcome::Refused(_) | Outcome::Rejected(_) => return Some("rejected"),
                Outcome::Wait(_) | Outcome::Deferred(_) => return Some("unavailable"),
                Outcome::Denied(_) | Outcome::Stop(_) => return Some("stopped"),
                Outcome::RetryAfter(_, inner) => outcome = inner,
            }
        }
    }
}

/// `values` has the text of each of the action's fields. The caller sets the rule of the result.
pub async fn act(
    action: &dyn Action,
    message: &Received,
    values: &[String],
    trace: Option<&TraceHeaders>,
    plan: Plan,
) -> Acted {
    let began = Instant::now();
    let delivery = Delivery { message, values, trace, timeout: plan.timeout, is_repeat: plan.is_repeat };
    let outcome = action.perform(delivery).await;
    let tried = Try { id: message.id, place: message.place, rule: 0, began, ended: Instant::now() };
    Acted { tried, destination: action.destination(), outcome }
}

impl Runner {
    /// Returns the transaction if it is to commit, and otherwise rolls it back.
    pub(super) async fn judge_action(
        &self,
        transaction: Transaction,
        message: &Received,
        Acted { tried, destination, mut outcome }: Acted,
        reporter: &Reporter,
    ) -> Result<Transaction, FailureKind> {
        self.has_acted.store(true, Ordering::Relaxed);
        let mut retry_after = Duration::ZERO;
        let (kind, why) = loop {
            let failure = match outcome {
                Outcome::RetryAfter(pause, inner) => {
                    (retry_after, outcome) = (pause.min(RETRY_AFTER_MAX), *inner);
                    self.breaker().pause_for(retry_after, tried.ended);
                    tracing::warn!("{destination} asks for a pause; no message is tried for {retry_after:.0?}");
                    continue;
                }
                Outcome::Wait(why) => break (Kind::Wait, why),
                Outcome::Deferred(why) => break (Kind::Deferred, why),
                Outcome::Failed(why) => break (Kind::Failed, why),
                Outcome::Refused(why) => break (Kind::Refused, why),
                Outcome::Done => {
                    self.breaker().succeeded(tried);
                    return Ok(transaction);
                }
                Outcome::Rejected(why) => {
                    self.breaker().forget(tried.id);
                    self.breaker().blame_unless_outage();
                    FailureKind::Unusable { error: self.error_for_server(message, &destination, &why) }
                }
                // An earlier run has deferred an abandoned message while others succeeded.
                Outcome::Denied(why) if self.awaits_repair() || message.abandoned > 0 && !self.settings.until_empty => {
                    break (Kind::Deferred, why);
                }
                Outcome::Denied(why) => self.stop_at(message, tried, destination, &why),
                Outcome::Stop(what) => FailureKind::Fatal(TriggerError::Stopped { system: destination, what }),
            };
            return Err(self.give_back(transaction, message, failure, reporter).await);
        };
        let redelivery = match self.redelivery(message, kind).await {
            Ok(redelivery) => redelivery,
            Err(failure) => return Err(self.give_back(transaction, message, failure, reporter).await),
        };
        let error = self.error_for_server(message, &destination, &why);
        let cause = cause_of(&why);
        let verdict =
            self.breaker().failed(Setback { tried, kind, cause, error: error.clone(), retry_after, redelivery });
        let failure = match (verdict, kind) {
            (Verdict::Hold, _) => FailureKind::Shortcut,
            (Verdict::Wait, _) | (_, Kind::Wait) => FailureKind::Waiting { what: format!("{destination}: {why}") },
            (Verdict::Count, Kind::Failed) => FailureKind::Message { error },
            (Verdict::Count, Kind::Refused) => FailureKind::Unusable { error },
            (Verdict::Count, Kind::Deferred) => {
                self.abandon(transaction, message, (&error, redelivery.is_none()), reporter).await?;
                return Err(FailureKind::Shortcut);
            }
        };
        Err(self.give_back(transaction, message, failure, reporter).await)
    }

    fn stop_at(&self, message: &Received, tried: Try, system: String, why: &str) -> FailureKind {
        let (cause, error) = (cause_of(why), self.error_for_server(message, &system, why));
        let (kind, retry_after) = (Kind::Refused, Duration::ZERO);
        self.breaker().stop_at(Setback { tried, kind, cause, error, retry_after, redelivery: None });
        // Other workers must not try the message, and the log must not announce a retry.
        self.stop.send_replace(true);
        let (id, queue) = (message.id, &self.routes.queue);
        let what = format!(
            "{why}; if only message {id} is at fault, run: handfast queue reject {}",
            handfast_protocol::shell_word(queue)
        );
        FailureKind::Fatal(TriggerError::Stopped { system, what })
    }

    /// See [`Setback::redelivery`]. The queue's settings may have changed since the start.
    pub(super) async fn redelivery(&self, message: &Received, kind: Kind) -> Result<Option<Duration>, FailureKind> {
        if matches!(kind, Kind::Wait | Kind::Refused) {
            return Ok(None);
        }
        let queue = self.handfast.queue(self.routes.queue.as_str()).await?;
        let (counted, limit) = match kind {
            Kind::Failed => (message.attempts + 1, queue.max_attempts),
            _ => (message.abandoned + 1, queue.max_abandoned),
        };
        Ok((counted < limit).then(|| queue.settings.retry.after(counted)))
    }

    /// The server must not see plaintext, which the destination's answer may quote (S24).
    fn error_for_server(&self, message: &Received, destination: &str, why: &str) -> String {
        if !self.routes.opener.decrypts() {
            return format!("{destination}: {why}");
        }
        tracing::warn!("message {}: {destination}: {why}", message.id);
        format!("{destination} has failed; the trigger decrypts, so only its log has the reason")
    }

    async fn abandon(
        &self,
        transaction: Transaction,
        message: &Received,
        (error, is_last): (&str, bool),
        reporter: &Reporter,
    ) -> Result<(), FailureKind> {
        let id = transaction.id();
        reporter.report(id, WorkerStep::RollsBack);
        let abandoned = transaction.abandon(error).await;
        reporter.report(id, WorkerStep::RolledBack { is_certain: abandoned.is_ok() });
        abandoned?;
        if is_last {
            count(&self.counters.dead_lettered);
        }
        let fate = if is_last { "it was dead-lettered" } else { "it is retried later" };
        tracing::warn!("message {} is deferred although others succeed, so {fate}: {error}", message.id);
        Ok(())
    }
}
