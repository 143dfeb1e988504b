//! Has the circuit breaker judge a statement that may have failed because of its message or because of the schema, as
//! with a missing partition (P122, P123).

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use handfast_client::{Received, Transaction};

use crate::runner::breaker::{Kind, Setback, Try, Verdict, cause_of};
use crate::runner::failure::FailureKind;
use crate::runner::workers::Runner;

impl Runner {
    /// Returns what the failure of a message's statements amounts to. They have begun at `began`.
    pub(super) async fn judge_statements(
        &self,
        transaction: &mut Transaction,
        (message, began): (&Received, Instant),
        failure: FailureKind,
    ) -> FailureKind {
        let FailureKind::Ambiguous { error } = failure else {
            if matches!(failure, FailureKind::Message { .. } | FailureKind::Unusable { .. }) {
                self.breaker().forget(message.id);
            }
            return failure;
        };
        self.has_acted.store(true, Ordering::Relaxed);
        let (tried, kind) = (self.try_of(message, began).await, Kind::Failed);
        let redelivery = match self.redelivery(message, kind).await {
            Ok(redelivery) => redelivery,
            Err(failure) => return failure,
        };
        let (cause, retry_after) = (cause_of(&error), Duration::ZERO);
        let verdict =
            self.breaker().failed(Setback { tried, kind, cause, error: error.clone(), retry_after, redelivery });
        if verdict == Verdict::Count {
            return FailureKind::Message { error };
        }
        // The client would report an outage, which the server may count (P133).
        transaction.count_no_attempts();
        if verdict == Verdict::Hold { FailureKind::Shortcut } else { FailureKind::Waiting { what: error } }
    }

    /// Tells the breaker of committed statements, if it has a failure to compare them with.
    pub(super) async fn note_committed(&self, batch: &[Received], began: Instant) {
        if self.breaker().is_at_rest() {
            return;
        }
        for message in batch {
            let tried = Box::pin(self.try_of(message, began)).await;
            if self.routes.routes[tried.rule].work.database.is_some() {
                self.has_acted.store(true, Ordering::Relaxed);
                self.breaker().succeeded(tried);
            }
        }
    }

    async fn try_of(&self, message: &Received, began: Instant) -> Try {
        let rule = self.routes.rule_of(message).await.unwrap_or_default();
        Try { id: message.id, place: message.place, rule, began, ended: Instant::now() }
    }
}
