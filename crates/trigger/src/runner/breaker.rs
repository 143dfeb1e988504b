//! The circuit breaker of outside actions, which tells a bad message from a failing destination (P122, P123). It does
//! no I/O and reads no clock.
//!
//! A message that would be dead-lettered is *held* instead: it stays in its queue while later messages are tried as
//! *probes*. A probe's success shows that the held messages are at fault. If five messages fail alike, the breaker
//! *trips*, and works in rounds with pauses between them: it retries the first held messages, and then probes.
//!
//! In strict order nothing is held or probed. Failures count until the breaker trips, and then the worker waits.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use handfast_client::QueuePosition;
use handfast_connector::limits::WAIT_MAX;
use handfast_protocol::MessageId;
use handfast_protocol::limits::STALLED_MESSAGES_MAX;
use serde::{Deserialize, Serialize};

use crate::runner::limits::{
    ALIKE, CAUSE_BYTES_MAX, EVIDENCE_LASTS, HISTORIES_MAX, PROBES_PER_ROUND, RETRY_AFTER_MAX, ROUND_PAUSE_MIN,
    STREAK_MAX,
};

/// One run of an action.
#[derive(Debug, Clone, Copy)]
pub struct Try {
    pub id: MessageId,
    pub place: QueuePosition,
    /// The index of the action's rule. A try says nothing about the actions of other rules.
    pub rule: usize,
    pub began: Instant,
    pub ended: Instant,
}

/// The [outcomes](handfast_connector::Outcome) of these names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Wait,
    Deferred,
    Failed,
    Refused,
}

#[derive(Debug, Clone)]
pub struct Setback {
    pub tried: Try,
    pub kind: Kind,
    /// Equal for failures that are alike.
    pub cause: String,
    /// The text that the server may see.
    pub error: String,
    pub retry_after: Duration,
    /// The queue's retry delay if this failure is counted. `None` if that would dead-letter the message.
    pub redelivery: Option<Duration>,
}

/// Returns the [`Setback::cause`] of an error: its text up to the first colon.
pub fn cause_of(error: &str) -> String {
    error[..error.floor_char_boundary(CAUSE_BYTES_MAX)].split(':').next().unwrap_or_default().to_owned()
}

/// What follows from a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// It counts against the message; a deferral does so in `abandoned`.
    Count,
    /// Nothing is counted, and the worker backs off.
    Wait,
    /// Nothing is counted, and [`Breaker::next`] leads past the message.
    Hold,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Receive,
    Pause(Duration),
    /// Dead-letter the messages of [`Breaker::blamed`].
    DeadLetter,
    Retry(MessageId, QueuePosition),
    /// Try the first message that is not held.
    Probe,
}

/// What a restart must not forget, or each run would dead-letter a few more good messages.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    streak: VecDeque<Mark>,
    failures: usize,
    deferrals: Vec<(String, usize)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Mark {
    rule: usize,
    cause: String,
    id: String,
}

#[derive(Debug)]
struct History {
    first_failed: Instant,
    deferrals: usize,
    may_be_in_progress: bool,
}

#[derive(Debug, Default)]
pub struct Breaker {
    /// Only the first message of the queue may be tried.
    is_strict: bool,
    histories: BTreeMap<MessageId, History>,
    /// For each rule, when the last message began that succeeded at its first try. A sign of an outage removes it.
    healthy_at: BTreeMap<usize, Instant>,
    /// The messages that have failed since the last success of their rule.
    streak: VecDeque<Mark>,
    /// The tries that have failed since the last success, and when the last of them ended.
    failures: usize,
    failed_at: Option<Instant>,
    /// In the order of their first tries.
    held: Vec<Setback>,
    blamed: Vec<Setback>,
    /// The last message with [`Verdict::Wait`].
    waiting: Option<Setback>,
    /// The message at which the trigger stops.
    stopped_at: Option<Setback>,
    /// The rest of this round, and the number of rounds before it.
    retries: Vec<MessageId>,
    probes: usize,
    rounds: usize,
    round_at: Option<Instant>,
    /// The end of the pause that the destination has asked for.
    asked_until: Option<Instant>,
}

impl Breaker {
    pub fn new(is_strict: bool) -> Breaker {
        Breaker { is_strict, ..Breaker::default() }
    }

    pub fn next(&mut self, now: Instant) -> Step {
        if !self.blamed.is_empty() {
            return Step::DeadLetter;
        }
        let round_at = self.round_at.filter(|_| !self.held.is_empty());
        if let Some(until) = round_at.max(self.asked_until).filter(|until| *until > now) {
            return Step::Pause(until - now);
        }
        if self.held.is_empty() {
            return Step::Receive;
        }
        if let Some(Setback { tried, .. }) = self.held.iter().find(|held| self.retries.contains(&held.tried.id)) {
            return Step::Retry(tried.id, tried.place);
        }
        if self.held.len() >= STALLED_MESSAGES_MAX || self.probes == 0 && self.suspects_outage() {
            self.back_off(now);
        } else if self.failed_at.is_some_and(|at| now > at + EVIDENCE_LASTS) {
            self.begin_round(now);
        } else {
            return Step::Probe;
        }
        self.next(now)
    }

    /// Whether the workers may take messages as the queue delivers them.
    pub fn is_closed(&self, now: Instant) -> bool {
        self.held.is_empty() && self.blamed.is_empty() && self.asked_pause(now).is_zero()
    }

    /// Whether it knows of no failure on which a success would have a bearing.
    pub fn is_at_rest(&self) -> bool {
        self.failures == 0 && self.streak.is_empty()
    }

    /// Makes this message the stalled one, so that an operator can reject it after the trigger has stopped.
    pub fn stop_at(&mut self, setback: Setback) {
        self.stopped_at.get_or_insert(setback);
    }

    pub fn succeeded(&mut self, Try { id, rule, began, .. }: Try) {
        if self.histories.remove(&id).is_none() {
            self.healthy_at.entry(rule).and_modify(|at| *at = began.max(*at)).or_insert(began);
        }
        let waited = self.waiting.take_if(|waiting| waiting.tried.rule == rule);
        let own = self.position(id);
        let mut of_rule = self.held.iter().filter(|held| held.tried.rule == rule).peekable();
        // A try that began before the failures may have been the last one that the destination took.
        if own.is_none() && of_rule.peek().is_some() && of_rule.all(|held| held.tried.ended > began) {
            return;
        }
        let has_recovered = own.is_some() || self.suspects_outage();
        for held in self.held.extract_if(.., |held| held.tried.rule == rule) {
            let is_blamed = !has_recovered && held.redelivery.is_none() && held.tried.ended <= began;
            self.blamed.extend(is_blamed.then_some(held));
        }
        // A rolling quota may have had room for just this message.
        if own.is_none() && !waited.is_some_and(|waited| waited.tried.id == id && self.has_tripped(&waited)) {
            self.streak.retain(|mark| mark.rule != rule);
        }
        if self.held.is_empty() && self.waiting.is_none() {
            self.failures = 0;
        }
    }

    pub fn failed(&mut self, setback: Setback) -> Verdict {
        let Try { id, ended, .. } = setback.tried;
        (self.failures, self.failed_at) = (self.failures.saturating_add(1), Some(ended));
        self.retries.retain(|other| *other != id);
        self.waiting.take_if(|waiting| waiting.tried.id == id);
        let verdict = self.judge(&setback);
        if verdict == Verdict::Hold {
            self.hold(setback);
            return verdict;
        }
        match self.position(id) {
            Some(index) => drop(self.held.remove(index)),
            // Retries of the held messages could use up a rate limit, so that no probe would ever get an answer.
            None if verdict == Verdict::Wait => self.blame_unless_outage(),
            None => {}
        }
        match (verdict, setback.redelivery) {
            (Verdict::Wait, _) => {
                self.waiting = Some(setback);
                self.back_off(ended);
            }
            (_, None) => self.forget(id),
            (_, Some(_)) => {}
        }
        verdict
    }

    fn judge(&mut self, setback: &Setback) -> Verdict {
        let Try { id, rule, ended, .. } = setback.tried;
        if setback.kind == Kind::Wait {
            return Verdict::Wait;
        }
        if self.histories.len() >= HISTORIES_MAX {
            self.histories.pop_first();
        }
        let new = History { first_failed: ended, deferrals: 0, may_be_in_progress: false };
        let history = self.histories.entry(id).or_insert(new);
        history.may_be_in_progress |= setback.kind != Kind::Refused;
        history.deferrals = if setback.kind == Kind::Deferred { history.deferrals.saturating_add(1) } else { 0 };
        let (first_failed, deferrals) = (history.first_failed, history.deferrals);
        // A probe ignores the retry delay of its message, so it must not use up the attempts.
        if self.suspects_outage() {
            return Verdict::Hold;
        }
        if (1..ALIKE).contains(&deferrals) {
            return Verdict::Wait;
        }
        if !self.is_strict && self.healthy_at.get(&rule).is_some_and(|at| *at >= first_failed) {
            return Verdict::Count;
        }
        let mark = Mark { rule, cause: setback.cause.clone(), id: id.to_string() };
        if !self.looks_like_outage(setback) && !self.streak.contains(&mark) {
            self.streak.truncate(STREAK_MAX - 1);
            self.streak.push_front(mark);
        }
        if self.looks_like_outage(setback) {
            self.healthy_at.remove(&rule);
            return if self.is_strict { Verdict::Wait } else { Verdict::Hold };
        }
        if self.is_strict || setback.redelivery.is_some() { Verdict::Count } else { Verdict::Hold }
    }

    fn hold(&mut self, setback: Setback) {
        if self.held.is_empty() {
            // A tripped breaker pauses before it probes.
            self.probes = if setback.kind == Kind::Deferred { PROBES_PER_ROUND } else { 0 };
            (self.round_at, self.rounds) = (None, 0);
        }
        match self.position(setback.tried.id) {
            Some(index) => self.held[index] = setback,
            None => {
                self.probes = self.probes.saturating_sub(1);
                self.held.push(setback);
            }
        }
    }

    /// Notes that there is no message to probe with.
    pub fn found_no_probe(&mut self, now: Instant) {
        self.blame_unless_outage();
        self.back_off(now);
    }

    /// Gives up on further evidence: a few failures are more likely the fault of their messages.
    pub fn blame_unless_outage(&mut self) {
        if !self.suspects_outage() {
            self.blamed.extend(self.held.drain(..).filter(|held| held.redelivery.is_none()));
        }
    }

    /// Notes that a message has left the queue.
    pub fn forget(&mut self, id: MessageId) {
        self.histories.remove(&id);
        self.held.retain(|held| held.tried.id != id);
        self.blamed.retain(|blamed| blamed.tried.id != id);
        self.waiting.take_if(|waiting| waiting.tried.id == id);
    }

    fn back_off(&mut self, now: Instant) {
        if !self.held.is_empty() {
            self.begin_round(now + WAIT_MAX.min(ROUND_PAUSE_MIN * (1 << self.rounds.min(16))));
            self.rounds += 1;
        }
    }

    /// A second message is retried because the first may be bad although the destination has recovered.
    fn begin_round(&mut self, at: Instant) {
        let second = 1 + self.rounds % self.held.len().saturating_sub(1).max(1);
        self.retries = [0, second].iter().filter_map(|index| self.held.get(*index)).map(|held| held.tried.id).collect();
        (self.round_at, self.probes) = (Some(at), PROBES_PER_ROUND);
    }

    fn has_tripped(&self, Setback { tried, cause, .. }: &Setback) -> bool {
        self.streak.iter().filter(|mark| mark.rule == tried.rule && mark.cause == *cause).count() >= ALIKE
    }

    fn looks_like_outage(&self, setback: &Setback) -> bool {
        setback.kind == Kind::Deferred || self.has_tripped(setback)
    }

    /// Whether only a success or an operator can blame the held messages.
    pub fn suspects_outage(&self) -> bool {
        self.held.iter().any(|held| self.looks_like_outage(held))
    }

    fn position(&self, id: MessageId) -> Option<usize> {
        self.held.iter().position(|held| held.tried.id == id)
    }

    pub fn held(&self) -> &[Setback] {
        &self.held
    }

    pub fn blamed(&self) -> &[Setback] {
        &self.blamed
    }

    /// The messages that an operator must be told about.
    pub fn stalled(&self) -> &[Setback] {
        let lasts = |Setback { tried, retry_after, .. }: &Setback| {
            let first_failed = self.histories.get(&tried.id).map_or(tried.ended, |history| history.first_failed);
            // The first try is taken to have been as slow as the last.
            *retry_after >= WAIT_MAX || (tried.ended - first_failed) + (tried.ended - tried.began) >= WAIT_MAX
        };
        match self.held.len() {
            _ if self.stopped_at.is_some() => self.stopped_at.as_slice(),
            0 if self.failures >= ALIKE || self.waiting.as_ref().is_some_and(lasts) => self.waiting.as_slice(),
            held if self.suspects_outage() || self.failures >= ALIKE && self.streak.len() > 1 => {
                &self.held[..held.min(STALLED_MESSAGES_MAX)]
            }
            _ => &[],
        }
    }

    pub fn may_be_in_progress(&self, id: MessageId) -> bool {
        self.histories.get(&id).is_some_and(|history| history.may_be_in_progress)
    }

    pub fn pause_for(&mut self, asked: Duration, now: Instant) {
        self.asked_until = self.asked_until.max(Some(now + asked.min(RETRY_AFTER_MAX)));
    }

    /// The rest of the pause that the destination has asked for.
    pub fn asked_pause(&self, now: Instant) -> Duration {
        self.asked_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(now))
    }

    pub fn checkpoint(&self) -> Checkpoint {
        let deferred = self.waiting.iter().chain(&self.held).filter(|setback| setback.kind == Kind::Deferred);
        let count =
            |Setback { tried, .. }: &Setback| Some((tried.id.to_string(), self.histories.get(&tried.id)?.deferrals));
        Checkpoint {
            streak: self.streak.clone(),
            failures: self.failures,
            deferrals: deferred.filter_map(count).collect(),
        }
    }

    pub fn restore(&mut self, Checkpoint { streak, failures, deferrals }: Checkpoint, now: Instant) {
        (self.streak, self.failures) = (streak, failures);
        let history = |deferrals| History { first_failed: now, deferrals, may_be_in_progress: true };
        self.histories.extend(deferrals.into_iter().filter_map(|(id, count)| Some((id.parse().ok()?, history(count)))));
    }
}
