//! Tells operators why a message is retried and when, and which queues keep failing (Q36).

use std::collections::BTreeMap;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{MessageId, QueuePart, Timestamp};
use handfast_store::{Overlay, StoreError};

use super::Manager;
use super::context::StepContext;
use super::limits::{
    DELIVERIES_UNREPORTED, FAILURES_REPORTED, FAILURES_REPORTED_FOR, RETRIES_EXAMINED_MAX, STALLED_AFTER,
};
use super::returned::History;
use crate::{GroupId, MessageKey, QueueId, Status};

const POSTPONED: &str = "the consumer has asked for this delay";

/// The state of a message that has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Retry {
    pub error: String,
    /// Includes the failures that count toward no limit, as far as this leader remembers them.
    pub failures: u32,
    /// `None` if the message waits for no time.
    pub next_try_at: Option<Timestamp>,
}

/// The leader's own reason to report a queue as stalled.
pub(super) struct Finding {
    /// `None` if the failed messages have left the queue.
    pub message: Option<(MessageId, MessageKey)>,
    pub error: String,
    pub since: Timestamp,
}

impl Manager {
    /// Returns `None` unless the message has failed or is postponed. The store has only the errors of counted failures.
    pub(super) fn retry_of(
        &self,
        now: Timestamp,
        (id, key): (MessageId, MessageKey),
        status: &Status,
    ) -> Option<Retry> {
        let history = self.returned.of_message(&key, id);
        let failures = history.failures.max(status.attempts.saturating_add(status.abandoned));
        let is_postponed = history.postponements > 0 && history.failing_since.is_none() && status.not_before > now;
        (failures > 0 || is_postponed).then(|| {
            let waits_until = self.failing.backoff(key.queue).max(self.schema_waits.next_try(&key));
            let next = status.not_before.max(waits_until.unwrap_or_default());
            let error = self.returned.error(history).unwrap_or(&status.error);
            let error = if is_postponed { POSTPONED } else { error }.to_owned();
            Retry { error, failures, next_try_at: (next > now).then_some(next) }
        })
    }

    /// Returns a message of the queue that has failed, preferably the first.
    pub(super) fn first_retry(
        &mut self,
        cx: &StepContext<'_>,
        queue: QueueId,
    ) -> Result<Option<(MessageId, Retry)>, StoreError> {
        let mut keys = Vec::from_iter(self.first_returned(cx, queue, |it| it.failures > 0)?.map(|(_, key)| key));
        for queue in [queue].into_iter().chain(queue.part().is_none().then(|| queue.with(QueuePart::Later))) {
            keys.extend(cx.state.next_failed(cx.store, queue, None, 1)?);
        }
        for key in keys {
            if let Some(message) = cx.state.message(cx.store, &key)?
                && let Some(retry) = self.retry_of(cx.now, (message.id, key), &cx.state.status(cx.store, &key)?)
            {
                return Ok(Some((message.id, retry)));
            }
        }
        Ok(None)
    }

    /// Finds a message that keeps failing or that others wait for, with the commonest such error, or else a streak.
    pub(super) fn find_stall(&mut self, cx: &StepContext<'_>, queue: QueueId) -> Result<Option<Finding>, StoreError> {
        if is(Mutant::BlocksSilently) {
            return Ok(None);
        }
        let has_lasted = |since: Timestamp| cx.now.since(since) >= STALLED_AFTER;
        let is_stalled = |history: &History| {
            let is_awaited = history.awaited_until.is_some_and(|until| until > cx.now || history.failures > 1);
            history.deliveries - history.postponements > DELIVERIES_UNREPORTED
                || history.failing_since.is_some_and(has_lasted)
                    && (history.failures >= FAILURES_REPORTED
                        || history.schema_waits > 0
                        || is_awaited
                        || history.has_timed_out)
        };
        let streak = self.failing.streak(queue).filter(|it| it.messages >= FAILURES_REPORTED && has_lasted(it.since));
        let streak = streak.cloned();
        let is_wanted = |it: &History| is_stalled(it) || streak.is_some() && it.failing_since.is_some();
        let commonest = self.commonest_error(cx, queue, is_wanted)?;
        let message = match self.find_returned(cx, queue, |it| is_wanted(it) && Some(it.error_group) == commonest)? {
            None => self.find_returned(cx, queue, is_wanted)?,
            found => found,
        };
        let Some((id, key)) = message else {
            let Some(streak) = streak.filter(|it| cx.now.since(it.last_at) < FAILURES_REPORTED_FOR) else {
                return Ok(self.find_holding_up(cx, queue)?.map(|(id, key, since)| {
                    let cause = match cx.state.holder(&key) {
                        Some(xid) => format!("its transaction {} is in doubt", super::senders::shown(xid)),
                        None if self.returned.of(&key).postponements > 0 => POSTPONED.to_owned(),
                        None => self.returned.error(self.returned.of(&key)).unwrap_or("it has returned").to_owned(),
                    };
                    Finding { message: Some((id, key)), error: format!("others wait for a message: {cause}"), since }
                }));
            };
            let error = format!("{} ({} messages since the last commit)", streak.error, streak.messages);
            return Ok(Some(Finding { message: None, error, since: streak.since }));
        };
        let (history, retry) =
            (self.returned.of_message(&key, id), self.retry_of(cx.now, (id, key), &cx.state.status(cx.store, &key)?));
        let cause = retry.as_ref().map_or("rolled back without a cause", |retry| &retry.error);
        let error = format!("{cause} (returned {} times)", history.deliveries);
        let since = history.failing_since.unwrap_or(history.first_returned_at);
        Ok(Some(Finding { message, error, since: streak.map_or(since, |streak| streak.since.min(since)) }))
    }

    /// The error of the wanted messages that holds up most messages. Of equals, it is that of the first.
    fn commonest_error(
        &self,
        cx: &StepContext<'_>,
        queue: QueueId,
        is_wanted: impl Fn(&History) -> bool,
    ) -> Result<Option<GroupId>, StoreError> {
        let in_place = self.returned.in_queue(queue).map(|(key, history)| (Some(key), history));
        let all = in_place.chain(self.returned.set_aside_from(queue).map(|(_, history)| (None, history)));
        let (mut errors, mut counts) = (Vec::new(), BTreeMap::<GroupId, u64>::new());
        for (place, history) in all.filter(|(_, history)| is_wanted(history)) {
            let mut held_up = 1;
            if let Some(place) = place.filter(|_| errors.len() < RETRIES_EXAMINED_MAX)
                && let Some((key, _)) = cx.state.key_of(&Overlay::new(cx.store), place)?
            {
                held_up = cx.state.key_front(cx.store, key)?.map_or(1, |front| front.messages);
            }
            *counts.entry(history.error_group).or_default() += held_up;
            errors.push(history.error_group);
        }
        Ok(errors.into_iter().rev().max_by_key(|error| counts[error]))
    }

    fn find_returned(
        &mut self,
        cx: &StepContext<'_>,
        queue: QueueId,
        is_wanted: impl Fn(&History) -> bool,
    ) -> Result<Option<(MessageId, MessageKey)>, StoreError> {
        match self.first_returned(cx, queue, &is_wanted)? {
            None => self.find_set_aside(cx, queue, is_wanted),
            in_place => Ok(in_place),
        }
    }

    /// Returns the latest stalled message, if it still waits for its retry in `+later` (Q11).
    fn find_set_aside(
        &self,
        cx: &StepContext<'_>,
        queue: QueueId,
        is_stalled: impl Fn(&History) -> bool,
    ) -> Result<Option<(MessageId, MessageKey)>, StoreError> {
        let stalled = self.returned.set_aside_from(queue).filter(|(_, history)| is_stalled(history));
        let later = queue.whole().with(QueuePart::Later);
        if cx.state.queue(later).is_some_and(|later| later.messages > 0)
            && let Some((id, _)) = stalled.max_by_key(|(_, history)| history.number)
            && let Some(key) = cx.state.places_of(cx.store, id)?.into_iter().find(|key| key.queue == later)
        {
            return Ok(Some((id, key)));
        }
        Ok(None)
    }

    /// Returns the first remembered message that is wanted, and forgets those before it that were purged or moved.
    fn first_returned(
        &mut self,
        cx: &StepContext<'_>,
        queue: QueueId,
        is_wanted: impl Fn(&History) -> bool,
    ) -> Result<Option<(MessageId, MessageKey)>, StoreError> {
        let wanted = self.returned.in_queue(queue).filter(|(_, history)| is_wanted(history));
        for key in wanted.map(|(key, _)| *key).take(RETRIES_EXAMINED_MAX).collect::<Vec<_>>() {
            if let Some(message) = cx.state.message(cx.store, &key)? {
                return Ok(Some((message.id, key)));
            }
            self.forget_returned(&key);
        }
        Ok(None)
    }
}
