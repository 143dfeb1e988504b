//! Rollbacks with a cause unknown to the client: an application error, a panic or a drop (P103), and
//! those for an outage.

use std::error::Error;
use std::panic::Location;
use std::time::Duration;

use futures_util::TryFutureExt;
use handfast_db::{BranchFailure, code_only, with_causes};
use handfast_protocol::Blame;
use handfast_protocol::limits::ERROR_TEXT_BYTES_MAX;
use handfast_wire::v1::database_error::Condition;
use handfast_wire::{rollback_headers, v1};

use super::Transaction;
use crate::branch::Branch;
use crate::branch::enlist::EnlistError;
use crate::branch::queue_work::QueueWork;
use crate::commit::{AppliedBlame, reported};
use crate::error::RequestError;
use crate::session::Ask;

impl Transaction {
    /// Rolls back after an application error that the received messages may or may not have caused.
    ///
    /// This increments each message's `abandoned` count. From the second time, redelivery is delayed by the queue's
    /// `retry` setting. After `max-abandoned` times, the message is dead-lettered with `error`.
    ///
    /// If the transaction had already failed, that failure determines the blame instead: a database outage or a full
    /// queue is not counted, and a value that the database rejected counts as a failed attempt. After a missing queue
    /// or resource, the messages wait as for a missing table.
    pub async fn abandon(self, error: &str) -> Result<(), RequestError> {
        self.abandon_or_delay(error).await.map(drop)
    }

    /// Like [`Self::abandon`]. Returns whether the messages wait for a missing queue or resource. Used by the HTTP API.
    #[doc(hidden)]
    pub async fn abandon_or_delay(self, error: &str) -> Result<bool, RequestError> {
        let blame = v1::Blame { causes: self.missing_queue(), ..self.own_blame(error.to_owned(), None) };
        self.rollback_with_causes(blame).await.map(|applied| applied.is_delayed)
    }

    /// The cause to report after a missing queue. The coordinator does not know those of other queue managers (P227).
    fn missing_queue(&self) -> Vec<v1::DatabaseError> {
        let is_missing = self.queue_work().any(|work| work.has_met_missing);
        if is_missing { rollback_headers::only(Condition::Schema) } else { Vec::new() }
    }

    /// Like [`Self::abandon`], with the error itself. If it or one of its sources is an error of sqlx or of a driver
    /// of this client, that decides the blame: a value that the database has refused counts as a failed attempt, and
    /// an outage, a conflict or a missing table does not count.
    ///
    /// Use it after [`Self::within`], where the client does not see your statements. The error's text gets the file and
    /// line of this call.
    #[track_caller]
    pub fn abandon_for(self, error: &(dyn Error + 'static)) -> impl Future<Output = Result<(), RequestError>> + use<> {
        self.abandon_at(error, Some(Location::caller())).map_ok(drop)
    }

    /// Like [`Self::abandon`], but counts even if the transaction had failed, as it has after a cancelled call.
    pub(crate) async fn abandon_counted(self, error: &str) -> Result<(), RequestError> {
        self.rollback_with_causes(v1::Blame::unknown(error.to_owned())).await.map(drop)
    }

    /// Returns the blame that applies.
    pub(crate) fn abandon_at(
        self,
        error: &(dyn Error + 'static),
        caller: Option<&'static Location<'static>>,
    ) -> impl Future<Output = Result<AppliedBlame, RequestError>> + use<> {
        let text = located(&with_causes(error), caller);
        let fallback = if is_misuse_of_join(error) { v1::Blame::unknown(text) } else { self.own_blame(text, caller) };
        let causes = [self.causes_of(error), self.missing_queue()].concat();
        self.rollback_with_causes(v1::Blame { causes, ..fallback })
    }

    /// The blame for an error of the application, by what the client has seen itself.
    fn own_blame(&self, error: String, caller: Option<&Location<'_>>) -> v1::Blame {
        match &self.failure() {
            Some(BranchFailure { blame: Blame::Message { error }, .. }) => {
                Blame::Message { error: located(error, caller) }.into()
            }
            Some(failure) => reported(&failure.blame, self.counts_attempts.then_some(failure)),
            None if self.is_explained() => v1::Blame::outage(self.shown(&error)),
            None => v1::Blame::unknown(error),
        }
    }

    /// Lets the server decide the blame from its causes, and returns the result. Used by the HTTP API.
    #[doc(hidden)]
    pub async fn rollback_with_causes(self, blame: v1::Blame) -> Result<AppliedBlame, RequestError> {
        let (ending, in_doubt) = self.end();
        // Without a result, the runtime is shutting down.
        in_doubt.runtime().spawn(ending.abandon(blame)).await.unwrap_or(Ok(AppliedBlame::default()))
    }

    /// Rolls back because something that the work needs seems unavailable, or after a conflict with other work.
    ///
    /// Nothing counts against the received messages while other messages fail too. From its third outage on, a message
    /// lets later ones pass where order allows, and counts as abandoned if these succeed. The client reports an outage
    /// by itself after such an error of a database that it has joined.
    pub async fn rollback_for_outage(self, error: &str) -> Result<(), RequestError> {
        let blame = v1::Blame::outage(self.shown(error));
        self.rollback_with_causes(blame).await.map(drop)
    }

    /// Rolls back after a conflict with other work (P191). Used by triggers.
    #[doc(hidden)]
    pub async fn rollback_for_conflict(self, error: &str) -> Result<(), RequestError> {
        let blame =
            v1::Blame { causes: rollback_headers::only(Condition::Conflict), ..v1::Blame::outage(self.shown(error)) };
        self.rollback_with_causes(blame).await.map(drop)
    }

    /// A database's error, as far as the server may see it (S24).
    pub(super) fn shown(&self, error: &str) -> String {
        if self.hides_errors { code_only(error) } else { error.to_owned() }
    }

    /// Rolls back, and has the received messages delivered again after `delay`, or after 365 days if that is longer.
    ///
    /// No failure is counted or reported. In a queue with order keys or strict order, the messages keep their position.
    pub async fn retry_after(self, delay: Duration) -> Result<(), RequestError> {
        self.rollback_with_causes(v1::Blame::postponed(delay)).await.map(drop)
    }

    pub(super) fn queue_work(&self) -> impl Iterator<Item = &QueueWork> {
        let others = self.branches.values().filter_map(|branch| match branch {
            Branch::Queues(branch) => Some(&branch.work),
            Branch::Database(_) | Branch::Joined(_) | Branch::Participant => None,
        });
        std::iter::once(&self.own).chain(others)
    }

    /// Whether the client has seen a reason for a rollback.
    fn is_explained(&self) -> bool {
        self.failure().is_some() || self.queue_work().any(|work| work.has_met_outage)
    }

    /// The blame for a drop of a transaction that has not failed.
    fn blame_of_drop(&self) -> Option<v1::Blame> {
        if self.failure().is_none() && self.is_explained() {
            return Some(v1::Blame::outage("the server has refused a request for the time being".to_owned()));
        }
        // The owner has no way to count a rollback that a dependent has made.
        if self.dependent().is_some() && !self.is_explained() {
            return Some(v1::Blame::unknown(String::new()));
        }
        self.queue_work().find_map(|work| work.received).filter(|_| !self.is_explained())?;
        if std::thread::panicking() {
            return Some(v1::Blame::unknown("the consumer panicked".to_owned()));
        }
        Some(if self.time_left().is_zero() { v1::Blame::unknown(String::new()) } else { v1::Blame::dropped() })
    }
}

/// Whether a join has failed because of the program's own call, so that no wait would help.
fn is_misuse_of_join(error: &(dyn Error + 'static)) -> bool {
    use EnlistError::{Attached, Joined, Kind, TransactionOpen};
    std::iter::successors(Some(error), |error| (*error).source()).any(|error| {
        matches!(error.downcast_ref(), Some(Kind { .. } | Joined { .. } | TransactionOpen { .. } | Attached { .. }))
    })
}

/// Ends the first line with the location, within the length that the server stores.
fn located(text: &str, location: Option<&Location<'_>>) -> String {
    let Some(location) = location else { return text.to_owned() };
    let file = location.file().rsplit(['/', '\\']).next().unwrap_or_default();
    let suffix = format!(" (at {file}:{})", location.line());
    let text = &text[..text.floor_char_boundary(ERROR_TEXT_BYTES_MAX.saturating_sub(suffix.len()))];
    let (first, rest) = text.split_at(text.find(['\r', '\n']).unwrap_or(text.len()));
    format!("{first}{suffix}{rest}")
}

impl Drop for Transaction {
    fn drop(&mut self) {
        self.stop_timers();
        // Without received messages, a prepared transaction has nothing to tell the server.
        if self.is_ended || self.is_prepared() && self.own.received.is_none() {
            return;
        }
        let runtime = self.own.session.runtime().clone();
        let unknown = self.blame_of_drop();
        let failure = self.failure();
        let is_doubtful = failure.as_ref().is_some_and(|failure| failure.pending_refusal().is_some());
        let blame = failure.as_ref().map(|failure| failure.blame.clone()).unwrap_or_default();
        let is_uncertain = self.joining.is_some() || is_doubtful;
        // Only the rollback at MariaDB or MySQL shows whether rows remain (P244).
        let may_leave_rows = self.branches.values().any(|branch| branch.kind().to_string().starts_with("mysql"));
        if self.commit_request.is_some()
            || self.has_early_marker
            || may_leave_rows
            || is_uncertain && blame != Blame::None
        {
            // It is not certain yet whether the database decides, or whether the messages are to blame.
            match unknown {
                Some(unknown) => drop(runtime.spawn(self.ending().abandon(unknown))),
                None => drop(runtime.spawn(self.ending().roll_back(blame))),
            }
            return;
        }
        let mut blame = unknown.unwrap_or_else(|| reported(&blame, failure.as_ref().filter(|_| self.counts_attempts)));
        if let Some(within) = &self.within {
            blame = within.blame(blame);
        }
        for branch in self.branches.values().filter(|_| self.within.is_none()) {
            if let Branch::Queues(branch) = branch {
                branch.abandon(blame.clone());
            }
        }
        self.own.session.tell(Ask::Rollback(v1::Rollback {
            gtrid: self.id.to_string(),
            blame: Some(blame),
            ahead: false,
            by_dependent: self.dependent().is_some(),
        }));
    }
}
