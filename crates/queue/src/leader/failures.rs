//! The failure policy (P130 to P135, P190, P191, Q35, Q38, Q73): what becomes of the messages of a rollback.
//! A message returns at once, or stays locked until one record has counted its failure or delayed it.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use handfast_mutants::{Mutant, is};
use handfast_protocol::settings::RetryDelays;
use handfast_protocol::{ConnectionId, Timestamp, UserId, Xid, duration_text};
use handfast_store::{Store, StoreError};

use super::completion::RespondTo;
use super::context::StepContext;
use super::in_flight::Continuation;
use super::limits::{
    CONFLICTS_UNCOUNTED_FOR, OUTAGE_DELAY, OUTAGES_IN_PLACE, RETURN_BATCH, SPREAD_ORIGINS_MAX, SPREAD_STEP_MAX,
    SPREAD_STEPS, STALLED_AFTER, UNBLOCKED_AFTER,
};
use super::locks::Owner;
use super::returned::{History, Origin};
use super::{Action, Manager, Response};
use crate::state::{State, blamed};
use crate::{Blame, Command, GroupId, MessageKey, QueueId, Status};

/// What the server knows about an outage that would explain a rollback (P131).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Outage {
    #[default]
    Unseen,
    /// The transaction may need resources, which the caller probes before a message becomes a dead letter.
    Possible,
    Seen,
}

/// Who has received the messages of a branch, and how.
#[derive(Debug, Clone, Copy)]
pub(super) struct Consumer {
    pub origin: Origin,
    pub connection: Option<ConnectionId>,
    pub in_order: bool,
    /// Whether one of its receives returned several messages.
    pub has_batch: bool,
    /// Whether it has received ahead, so that its work may not have begun (C7).
    pub is_ahead: bool,
    /// Whether its last send was refused for a reason that passes, such as a full queue.
    pub was_refused: bool,
    /// Whether it has asked for a queue or a resource that is missing (P227).
    pub has_met_missing: bool,
    pub outage: Outage,
}

impl Consumer {
    pub fn new(user: UserId) -> Consumer {
        Consumer {
            origin: (user, None),
            connection: None,
            in_order: false,
            has_batch: false,
            is_ahead: false,
            was_refused: false,
            has_met_missing: false,
            outage: Outage::Unseen,
        }
    }

    fn is_excused(self) -> bool {
        (self.was_refused || self.outage == Outage::Seen) && !is(Mutant::CountsInOutages)
    }
}

/// A rollback whose messages are still locked.
#[derive(Debug, Clone)]
pub(super) struct Failure {
    pub keys: Vec<MessageKey>,
    pub consumer: Consumer,
    pub blame: Option<Blame>,
    /// If the transaction has timed out, when it received its first message.
    pub timed_out_since: Option<Timestamp>,
}

impl Failure {
    fn is_of_schema(&self) -> bool {
        matches!(self.blame, Some(Blame::Schema { .. }))
    }
}

/// What the log records for a returned message. The default needs no record.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Fate {
    pub blame: Option<Blame>,
    /// In addition to the retry delay of `blame`.
    pub delay: Duration,
    /// Whether the consumer has asked for the delay (Q38).
    pub is_postponed: bool,
    /// Whether the rejection in `blame` is for holding up others (Q73).
    pub unblocks: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Failures {
    /// The address of the client whose request is being handled.
    pub host: Option<IpAddr>,
    /// The consumers of the branches that were prepared in this epoch and hold messages.
    pub prepared: BTreeMap<Xid, Consumer>,
    /// The messages of prepared branches whose consumer is gone (Q31). Some may have been released since.
    pub in_doubt: BTreeSet<MessageKey>,
    /// The rollbacks that wait for [`Manager::probed`].
    unprobed: BTreeMap<Xid, Failure>,
    /// The time of each consumer's last repeated timeout, and the steps by which that was delayed (P135).
    timeouts: BTreeMap<Origin, (Timestamp, u32)>,
    /// When `max-blocked` last made a dead letter in each queue.
    unblocked: BTreeMap<QueueId, Timestamp>,
}

impl Manager {
    /// Sets the client's address for the following requests.
    pub fn set_address(&mut self, address: Option<IpAddr>) {
        self.failures.host = address;
    }

    /// Tells the leader about the resources of a branch before its rollback. After [`Outage::Possible`], the caller
    /// must ask [`Manager::awaits_probe`].
    pub fn note_outage(&mut self, xid: &Xid, outage: Outage) {
        let live = self.branches.find(xid).map(|(id, _)| id).and_then(|id| self.branches.get_mut(id));
        if let Some(consumer) = live.map(|branch| &mut branch.consumer).or(self.failures.prepared.get_mut(xid)) {
            consumer.outage = consumer.outage.max(outage);
        }
    }

    /// Records that a request of the branch was refused because a queue or a resource is missing.
    pub fn note_missing(&mut self, xid: &Xid) {
        if let Ok((_, branch)) = self.branches.active(xid) {
            branch.consumer.has_met_missing = true;
        }
    }

    /// After such a refusal, makes an unknown cause an error of the schema (P227). Returns whether it has.
    pub fn blame_missing(&self, xid: &Xid, blame: &mut Option<Blame>) -> bool {
        let has_met_missing = self.branches.find(xid).is_some_and(|(_, branch)| branch.consumer.has_met_missing);
        let error = match blame.as_mut().filter(|_| has_met_missing) {
            Some(Blame::Unknown { error }) => std::mem::take(error),
            Some(Blame::Dropped) => "a queue or a resource of the transaction is missing".to_owned(),
            _ => return false,
        };
        *blame = Some(Blame::Schema { error });
        true
    }

    /// Whether the messages of this rolled-back branch stay locked until [`Manager::probed`].
    pub fn awaits_probe(&self, xid: &Xid) -> bool {
        self.failures.unprobed.contains_key(xid)
    }

    /// Completes a rollback whose resources were probed.
    pub fn probed(
        &mut self,
        (state, store, now): (&State, &dyn Store, Timestamp),
        xid: &Xid,
        is_down: bool,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let Some(mut failure) = self.failures.unprobed.remove(xid) else { return Ok(()) };
        failure.consumer.outage = if is_down { Outage::Seen } else { Outage::Unseen };
        let mut cx = StepContext { state, store, now, out };
        self.give_back(&mut cx, xid, failure, RespondTo::Nobody);
        self.finish_step(&mut cx)
    }

    /// Returns the messages of a rollback to their queues. `to` gets its response when they are back.
    pub(super) fn give_back(&mut self, cx: &mut StepContext<'_>, xid: &Xid, mut failure: Failure, to: RespondTo) {
        if failure.blame == Some(Blame::Dropped) {
            let error = "the consumer dropped its transaction without naming a cause".to_owned();
            failure.blame = self.returned.note_drop(&failure.keys).then_some(Blame::Unknown { error });
        }
        let blame = failure.blame.map(Blame::shortened);
        failure.blame = if failure.consumer.has_batch { blame.map(Blame::of_batch) } else { blame };
        if self.needs_probe(cx, &failure) {
            failure.keys.iter().for_each(|key| self.hold_returning(key));
            self.failures.unprobed.insert(xid.clone(), failure);
            return;
        }
        let spread = self.spread(cx, &failure);
        let mut records: Vec<(Fate, Vec<MessageKey>)> = Vec::new();
        let error: Option<Arc<str>> = failure.blame.as_ref().and_then(error_of).map(Arc::from);
        let error_group = error.as_deref().map(GroupId::of_error);
        let mut backs_off = BTreeSet::new();
        for &key in &failure.keys {
            let (mut history, mut fate) = self.judge(cx, &key, &failure);
            if let Some(since) = failure.timed_out_since.filter(|_| error.is_some()) {
                history.failing_since.get_or_insert(since);
                history.has_timed_out = true;
            }
            fate.delay += spread;
            history.error_group = error_group.unwrap_or(history.error_group);
            self.remember(cx, (key, history), &failure, &fate, error.as_ref());
            // A deployment ends many consumers at once, and they do not spin.
            if let Some(error) = error.as_ref().filter(|_| failure.blame != Some(Blame::Vanished)) {
                self.failing.extend_streak(key.queue, cx.now, error, history.failures == 0);
                let is_outage = history.is_suspect() || failure.consumer.is_excused();
                let is_delayed = fate != Fate::default() || self.schema_waits.contains(&key);
                backs_off.extend((is_outage && !is_delayed).then_some(key.queue));
            }
            match records.last_mut() {
                _ if fate == Fate::default() => self.requeue(cx, key),
                Some((last, keys)) if *last == fate && !fate.unblocks => keys.push(key),
                _ => records.push((fate, vec![key])),
            }
        }
        for queue in backs_off.into_iter().filter_map(|queue| cx.state.queue(queue)) {
            // After an error of the schema the consumer does not pause, and the queue's own delays may be zero.
            let retry = if failure.is_of_schema() { &RetryDelays::default() } else { &queue.settings.retry };
            self.failing.back_off(queue.id, cx.now, retry);
        }
        match (records.pop(), to) {
            (Some((fate, keys)), _) => {
                records.iter().for_each(|(fate, keys)| self.record_return(cx, keys, fate, RespondTo::Nobody));
                self.record_return(cx, &keys, &fate, to);
            }
            (None, RespondTo::Caller(request)) => cx.respond(request, Ok(Response::Done)),
            (None, RespondTo::Nobody) => {}
        }
    }

    /// Proposes the fate of locked messages.
    pub(super) fn record_return(&mut self, cx: &mut StepContext<'_>, keys: &[MessageKey], fate: &Fate, to: RespondTo) {
        let batches = keys.chunks(RETURN_BATCH);
        let last = batches.len().saturating_sub(1);
        for (index, batch) in batches.enumerate() {
            batch.iter().for_each(|key| self.hold_returning(key));
            let reply = match to {
                RespondTo::Caller(request) if index == last => Some(request),
                RespondTo::Caller(_) | RespondTo::Nobody => None,
            };
            let command = match fate.clone() {
                Fate { blame: Some(Blame::Reject { error }), unblocks: true, .. } => {
                    Command::Unblock { message: batch[0], error }
                }
                Fate { blame: Some(blame), delay: Duration::ZERO, .. } => {
                    Command::Return { messages: batch.to_vec(), blame }
                }
                Fate { blame, delay, .. } => Command::ReturnDelayed { messages: batch.to_vec(), blame, delay },
            };
            let continuation =
                Continuation::Return { messages: batch.to_vec(), reply, is_postponed: fate.is_postponed };
            self.in_flight.propose(cx.out, command, continuation);
        }
    }

    fn hold_returning(&mut self, key: &MessageKey) {
        self.locks.pass_on(key, Owner::Command);
        self.locks.note_returning(*key);
    }

    /// Whether a message would be dead-lettered, although a resource may have failed since its last health check.
    fn needs_probe(&self, cx: &StepContext<'_>, failure: &Failure) -> bool {
        failure.consumer.outage == Outage::Possible
            && !matches!(failure.blame, Some(Blame::Reject { .. }))
            && !is(Mutant::DeadLettersUnprobed)
            && failure.keys.iter().any(|key| counted(cx, key, &self.judge(cx, key, failure).1).1)
    }

    /// Whether the messages of this failure can wait while others pass (P190).
    fn may_wait(&self, cx: &StepContext<'_>, queue: QueueId, failure: &Failure) -> bool {
        failure.is_of_schema()
            && !failure.consumer.has_batch
            && self.may_pass(cx, queue)
            && !cx.state.is_replaying(queue)
            && !is(Mutant::PassesNoOutage)
    }

    /// Returns the message's history after this failure, and its fate.
    fn judge(&self, cx: &StepContext<'_>, key: &MessageKey, failure: &Failure) -> (History, Fate) {
        let (mut history, fate) = self.judge_blame(cx, key, failure);
        let Some(blame) = &failure.blame else { return (history, fate) };
        let is_own =
            matches!(blame, Blame::Message { .. } | Blame::Unknown { .. } | Blame::Vanished | Blame::Conflict { .. });
        if !is_own || matches!(fate.blame, None | Some(Blame::Reject { .. })) || failure.consumer.has_batch {
            return (History { counted: 0, ..history }, fate);
        }
        if history.counted == 0 {
            history.counted_since = cx.now;
        }
        history.counted = history.counted.saturating_add(1);
        if counted(cx, key, &fate).1 || !self.unblocks(cx, *key, history, blame) {
            return (history, fate);
        }
        let (limit, error) = (duration_text(UNBLOCKED_AFTER), error_of(blame).unwrap_or_default());
        let blame = Blame::Reject { error: format!("held up its queue for {limit}: {error}") }.shortened();
        (history, Fate { blame: Some(blame), unblocks: true, ..Fate::default() })
    }

    fn judge_blame(&self, cx: &StepContext<'_>, key: &MessageKey, failure: &Failure) -> (History, Fate) {
        let (mut history, consumer) = (self.returned.of(key), failure.consumer);
        // The rollback's own rejection may say that rows were stored (P128), so its error is kept.
        if let Some(blame) = self.returned.rejection(key)
            && !matches!(failure.blame, Some(Blame::Reject { .. }))
        {
            return (history, Fate { blame: Some(blame.clone()), ..Fate::default() });
        }
        if let Some(blame) = &failure.blame {
            let is_conflict = matches!(blame, Blame::Conflict { .. }) && !consumer.is_excused();
            history.conflicts_since = is_conflict.then(|| history.conflicts_since.unwrap_or(cx.now));
        }
        let outages = history.outages.saturating_add(1);
        let is_down = consumer.outage == Outage::Seen && consumer.is_excused();
        let in_place = History { blocks_since: None, outages: if is_down { 0 } else { history.outages }, ..history };
        let may_restart = is_down && !self.failing.is_passing(key.queue, cx.now);
        match &failure.blame {
            &Some(Blame::Postponed { delay }) if !delay.is_zero() => {
                (history.postponed(cx.now, delay), Fate { delay, is_postponed: true, ..Fate::default() })
            }
            None | Some(Blame::Postponed { .. }) => (history, Fate::default()),
            Some(Blame::Vanished | Blame::Outage { .. } | Blame::Schema { .. } | Blame::Conflict { .. })
                if consumer.is_excused() =>
            {
                (in_place, Fate::default())
            }
            Some(Blame::Unknown { .. }) if may_restart => (in_place, Fate::default()),
            // The consumer does not know of the outage, and relies on the retry delay.
            Some(Blame::Message { .. } | Blame::Unknown { .. }) if consumer.is_excused() => {
                let Status { attempts, abandoned, .. } = status(cx, key);
                let next = attempts.max(abandoned).saturating_add(1);
                let retry = cx.state.queue(key.queue).map(|queue| queue.settings.retry.after(next));
                let delay = retry.unwrap_or_default().max(OUTAGE_DELAY);
                (History { outages, blocks_since: None, ..history }, Fate { delay, ..Fate::default() })
            }
            Some(Blame::Outage { error } | Blame::Schema { error } | Blame::Conflict { error }) => {
                let blocks = !consumer.has_batch && self.holds_up_others(cx, key, consumer);
                let blocks_since = blocks.then(|| history.blocks_since.unwrap_or(cx.now));
                let mut history = History { outages, blocks_since, ..history };
                history.has_failed_in_batch |= consumer.has_batch && failure.is_of_schema();
                if outages < OUTAGES_IN_PLACE || consumer.has_batch {
                    return (history, Fate::default());
                }
                let fate = self.judge_suspect(cx, key, history, consumer, error);
                if self.may_wait(cx, key.queue, failure) {
                    without_delay(cx, key, history, fate)
                } else {
                    (history, fate)
                }
            }
            Some(Blame::Vanished | Blame::Unknown { .. })
                if !history.has_failed_in_batch && would_dead_letter_batch(cx, key, failure) =>
            {
                (History { has_failed_in_batch: true, ..history }, Fate::default())
            }
            blame => (history, Fate { blame: blame.clone(), ..Fate::default() }),
        }
    }

    /// Decides about a message whose consumers keep reporting an outage that the server does not see (P133, P134).
    fn judge_suspect(
        &self,
        cx: &StepContext<'_>,
        key: &MessageKey,
        history: History,
        consumer: Consumer,
        error: &str,
    ) -> Fate {
        let has_lasted = |since: &Timestamp, limit: Duration| cx.now.since(*since) >= limit;
        let is_over = |limit: &Duration| {
            history.blocks_since.is_some_and(|since| has_lasted(&since, *limit))
                && self.failures.unblocked.get(&key.queue).is_none_or(|last| has_lasted(last, *limit))
        };
        if let Some(limit) = cx.state.queue(key.queue).and_then(|queue| queue.settings.max_blocked).filter(is_over) {
            let error = format!("blocked its queue for {}: {error}", duration_text(limit));
            return Fate { blame: Some(Blame::Reject { error }.shortened()), ..Fate::default() };
        }
        // The commits of others cause a conflict, so they say nothing against its message (P191).
        let counts = match history.conflicts_since {
            Some(since) => has_lasted(&since, CONFLICTS_UNCOUNTED_FOR),
            None => self.returned.has_committed_since(key, consumer.origin),
        } || is(Mutant::CountsUnseenOutages);
        // A rejection without `on_return` succeeds only while no consumer holds the message.
        let delay = if is_stalled(history, cx.now) { OUTAGE_DELAY } else { Duration::ZERO };
        Fate { blame: counts.then(|| Blame::Unknown { error: error.to_owned() }), delay, ..Fate::default() }
    }

    /// Updates the leader's memory for a message that returns with this fate.
    fn remember(
        &mut self,
        cx: &mut StepContext<'_>,
        (key, mut history): (MessageKey, History),
        failure: &Failure,
        fate: &Fate,
        error: Option<&Arc<str>>,
    ) {
        let consumer = failure.consumer;
        let is_outage = history.outages > self.returned.of(&key).outages;
        if self.returned.make_room(cx.now) {
            self.end_all_passing();
        }
        if error.is_some() || fate.is_postponed {
            history.awaited_until = self.holds_up_others(cx, &key, consumer).then(|| counted(cx, &key, fate).0);
        }
        let lets_others_pass = is_outage && history.is_suspect() && !consumer.has_batch;
        let waits = (lets_others_pass || is_outage && self.failing.is_passing(key.queue, cx.now))
            && self.may_wait(cx, key.queue, failure);
        if waits {
            self.begin_schema_wait(cx, key, &mut history);
            self.log_schema_wait(cx, key, &status(cx, &key), history.error_group);
            self.failing.note_passing(key.queue, cx.now);
        } else if let Some(
            Blame::Message { .. } | Blame::Reject { .. } | Blame::Unknown { .. } | Blame::Postponed { .. },
        ) = failure.blame
        {
            // The message may have got past the error for which others still wait.
            self.release_beside(key.queue, self.returned.of(&key));
            (history.schema_waits, history.waited_in) = (0, None);
        }
        self.returned.record(cx.now, key, history, error);
        self.failing.note_return(key.queue, cx.now, error.is_some());
        if is_outage {
            self.returned.watch(key.queue, consumer.origin);
        }
        if is_outage && matches!(fate.blame, Some(Blame::Reject { .. })) {
            self.failures.unblocked.retain(|queue, _| cx.state.queue(*queue).is_some());
            self.failures.unblocked.insert(key.queue, cx.now);
            return;
        }
        if lets_others_pass && !waits {
            self.let_others_pass(cx, key);
        }
    }

    /// The delay that separates a transaction's messages from those that have timed out beside them before (P135).
    fn spread(&mut self, cx: &StepContext<'_>, failure: &Failure) -> Duration {
        let Failure { keys, consumer, blame, timed_out_since } = failure;
        let is_repeated = || keys.iter().any(|key| status(cx, key).abandoned > 0);
        let counts = blame.is_some() && !consumer.is_excused() && !is(Mutant::RedeliversTogether);
        let Some(since) = timed_out_since.filter(|_| counts && is_repeated()) else { return Duration::ZERO };
        let timeouts = &mut self.failures.timeouts;
        let beside = timeouts.remove(&consumer.origin).filter(|(at, _)| *at > since);
        let steps = beside.map_or(0, |(_, steps)| (steps + 1) % SPREAD_STEPS);
        if timeouts.len() >= SPREAD_ORIGINS_MAX {
            timeouts.clear();
        }
        timeouts.insert(consumer.origin, (cx.now, steps));
        (cx.now.since(since) * 2).min(SPREAD_STEP_MAX) * steps
    }

    /// Records that a consumer has committed the receive of this message.
    pub(super) fn note_consumed(&mut self, key: &MessageKey, origin: Origin) {
        self.returned.note_commit(key.queue, origin);
        self.failing.end_streak(key.queue);
        self.awaited.remove(key);
        if let Some(history) = self.returned.forget(key).filter(|history| history.is_suspect()) {
            // The outage was real, and is over.
            self.end_passing(key.queue);
            self.release_beside(key.queue, history);
        }
    }

    /// Releases the messages that wait with the error with which this one has waited.
    fn release_beside(&mut self, queue: QueueId, history: History) {
        if history.waited_in.is_some() {
            self.release_schema_waits(queue, history.waited_in);
        }
    }
}

/// Keeps delays out of the log, where they would outlast the migration. The message is tried during the retry delay of
/// a count instead, but no such try counts (P190).
fn without_delay(cx: &StepContext<'_>, key: &MessageKey, history: History, fate: Fate) -> (History, Fate) {
    let fate = Fate { delay: Duration::ZERO, ..fate };
    match fate.blame {
        Some(Blame::Unknown { .. }) if cx.now < history.uncounted_until => (history, Fate::default()),
        Some(Blame::Unknown { .. }) => {
            let (uncounted_until, is_last) = counted(cx, key, &fate);
            // This blame counts in `abandoned` too, but has no delay, and leaves the stored error as it is.
            let blame = if is_last || uncounted_until == cx.now { fate.blame } else { Some(Blame::Vanished) };
            (History { uncounted_until, ..history }, Fate { blame, ..Fate::default() })
        }
        _ => (history, fate),
    }
}

fn error_of(blame: &Blame) -> Option<&str> {
    match blame {
        Blame::Message { error }
        | Blame::Reject { error }
        | Blame::Unknown { error }
        | Blame::Outage { error }
        | Blame::Schema { error }
        | Blame::Conflict { error } => Some(error),
        Blame::Vanished => Some("the consumer disconnected"),
        Blame::Postponed { .. } | Blame::Dropped => None,
    }
}

/// Returns until when a fate delays its message, and whether it makes a dead letter.
fn counted(cx: &StepContext<'_>, key: &MessageKey, fate: &Fate) -> (Timestamp, bool) {
    let mut status = status(cx, key);
    let counted = fate.blame.as_ref().zip(cx.state.queue(key.queue));
    let reason = counted.and_then(|(blame, queue)| blamed(&mut status, cx.now, &queue.settings, blame));
    (status.not_before.max(cx.now).after(fate.delay), reason.is_some())
}

/// Whether a count would dead-letter a message for a failure that another one of its batch may have caused (Q30). Under
/// a higher limit, the first count ensures that the message comes alone.
fn would_dead_letter_batch(cx: &StepContext<'_>, key: &MessageKey, Failure { keys, consumer, .. }: &Failure) -> bool {
    // The consumer of an earlier epoch has no connection, and it is unknown how it received its messages.
    let may_have_batch = consumer.has_batch || consumer.connection.is_none() && keys.len() > 1;
    may_have_batch
        && cx.state.queue(key.queue).is_some_and(|queue| queue.settings.max_abandoned <= 1)
        && !is(Mutant::DeadLettersBatch)
}

fn is_stalled(history: History, now: Timestamp) -> bool {
    history.is_suspect() && history.blocks_since.is_some_and(|since| now.since(since) >= STALLED_AFTER)
}

/// An error of the store is fatal when the message is next read, by apply or by a receive.
fn status(cx: &StepContext<'_>, key: &MessageKey) -> Status {
    cx.state.status(cx.store, key).unwrap_or_default()
}
