//! Verifies that each database still has the commits of its history (P111 to P114). The database itself stores how far
//! the verification has come, so one that returns to an earlier state is verified again from there.
//!
//! ```text
//! Check --all rows there--> the watermark advances
//!   |--rows missing--> Scan --> Recheck --the same rows missing--> log the loss --> loss rows --> Pass
//!   \--a watermark that no leader of this history wrote--> barrier --> Pass
//! ```
//!
//! Any other result ends the round, and the next one starts from the watermark that was read last.

use std::collections::BTreeSet;
use std::time::Duration;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{GlobalId, LostCommits, MarkerCheck, MarkersFound, ResourceName, Timestamp, Watermark};
use handfast_store::StoreError;

use super::attachment::AttachState;
use super::calls::ResourceCall;
use super::proposals::Pending;
use super::timer::Timer;
use super::{Action, Context, Coordinator};
use crate::limits::{
    BACKLOG_PARTS, RECHECK_AFTER, UNVERIFIED_REPORTED_AFTER, VERIFIED_AT_ONCE, VERIFIED_AT_ONCE_MAX, VERIFY_PERIOD,
};
use crate::state::{Commit, History, Loss, LossRow};
use crate::{CallFailed, CallId, Command, ResourceRequest, ResourceResponse};

/// The leader's state for one attached database.
#[derive(Debug, Clone)]
pub(super) struct Verification {
    /// The end of the history when the database was attached.
    start: Watermark,
    /// No leader of this history has written a watermark for more commits.
    ceiling: u64,
    /// The database's watermark, as last read or written.
    watermark: Option<Watermark>,
    /// Nothing is written before the first read, so that `ceiling` reveals a restore of this server (P114).
    has_read: bool,
    round: Option<Round>,
    awaited: Awaited,
    /// Whether the previous round has logged a loss.
    is_losing: bool,
    /// Since when rounds have failed, and why the last one did.
    failing: Option<(Timestamp, String)>,
    /// All commits that were recorded when this call started have been verified.
    pub complete_at: CallId,
    /// The next `complete_at`, and the number of commits that it needs. Under load, no round may reach the end.
    goal: Option<(CallId, u64)>,
}

/// The one event that continues the verification. Events of an earlier registration do not match it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Awaited {
    Time(Timestamp),
    Call(CallId),
    Barrier(u64),
    Proposal(u64),
}

#[derive(Debug, Clone)]
struct Round {
    step: Step,
    check: MarkerCheck,
    commits: Vec<Commit>,
    /// The watermark after `commits`.
    target: Watermark,
    reaches_end: bool,
    /// The commits between the watermark and `commits`, which the history no longer has.
    expired: Option<Loss>,
    missing: BTreeSet<GlobalId>,
    /// The rows that must be written before the watermark passes `missing` (P163).
    loss_rows: Vec<LossRow>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Check,
    Scan,
    Recheck,
    /// Writes the target although the check could not.
    Pass,
}

/// What follows the response to a call.
#[derive(Debug)]
enum Next {
    After(Duration),
    Barrier,
    Log { series: u64, loss: Loss },
}

impl Round {
    fn loss(&self) -> Option<Loss> {
        let lost = self.commits.iter().filter(|commit| self.missing.contains(&commit.id));
        let each = lost.map(|&Commit { number, from, to, .. }| Loss {
            commits: LostCommits { count: 1, from, to },
            numbers: number..number + 1,
            kept: Vec::new(),
        });
        self.expired.clone().into_iter().chain(each).reduce(Loss::merged)
    }

    fn passing(mut self) -> Round {
        self.check.ids.retain(|id| !self.missing.contains(id));
        self.check.next = Some(self.target);
        Round { step: Step::Pass, ..self }
    }
}

impl Verification {
    /// Describes a failure that has lasted too long to be an ordinary wait for a lock.
    pub fn problem(&self, now: Timestamp) -> Option<String> {
        let (since, cause) = self.failing.as_ref()?;
        (now.since(*since) >= UNVERIFIED_REPORTED_AFTER)
            .then(|| format!("the server has been unable to verify the database's commits since {since}: {cause}"))
    }

    fn plan(&self, cx: &Context<'_>, name: &ResourceName, history: &History) -> Result<Round, StoreError> {
        let identity = cx.state.identity().expect("the epoch has begun");
        // Recreated tables have no watermark, and no marker rows from before the repair (P146).
        let recreated = cx.state.recreated(name).map(|found| found.start);
        let recreated = recreated.filter(|start| start.commits > 0 && self.watermark.is_none());
        let mut from = self.watermark.or(recreated).unwrap_or(Watermark { commits: 0, time: history.since });
        // A watermark from before this server's restore may count commits that the backup lacks (P114).
        let resumed = history.first_after_restore(cx.store, identity.incarnation)?;
        if let Some(first) = resumed.as_ref().filter(|first| from.time < first.from) {
            from.commits = from.commits.min(first.number);
        }
        let part = history.next.saturating_sub(from.commits) / BACKLOG_PARTS;
        let commits = history.commits(cx.store, from.commits, part.clamp(VERIFIED_AT_ONCE, VERIFIED_AT_ONCE_MAX))?;
        let end = commits.last().map_or(from.commits, |last| last.number + 1);
        let reaches_end = end == history.next;
        // A repeated insert keeps its key, so it conflicts with an abandoned one that still waits for a standby.
        let has_new_time = reaches_end && self.watermark.is_some();
        let mut target = if has_new_time { end_of_history(cx, name) } else { Watermark { commits: end, ..from } };
        if let Some(first) = resumed.filter(|first| target.commits > first.number) {
            target.time = target.time.max(first.from);
        }
        let expired = commits.first().filter(|oldest| oldest.number > from.commits).map(|oldest| Loss {
            commits: LostCommits { count: 0, from: from.time, to: oldest.to },
            numbers: from.commits..oldest.number,
            kept: Vec::new(),
        });
        let check = MarkerCheck {
            coordinator: identity.coordinator,
            series: history.series,
            ids: commits.iter().map(|commit| commit.id).collect(),
            expected: self.watermark,
            next: (self.has_read && (!commits.is_empty() || recreated.is_some()) && expired.is_none())
                .then_some(target),
        };
        Ok(Round {
            step: Step::Check,
            check,
            commits,
            target,
            reaches_end,
            expired,
            missing: BTreeSet::new(),
            loss_rows: Vec::new(),
        })
    }

    fn fail(&mut self, now: Timestamp, cause: String) -> Next {
        self.failing = Some((self.failing.take().map_or(now, |(since, _)| since), cause));
        self.is_losing = false;
        Next::After(VERIFY_PERIOD)
    }

    fn answered(&mut self, now: Timestamp, call: CallId, result: Result<ResourceResponse, CallFailed>) -> Next {
        let mut round = self.round.take().expect("the awaited call belongs to a round");
        match result {
            Ok(ResourceResponse::Checked(found)) if let Some(row) = round.loss_rows.pop() => {
                if row.is_unchanged(&found) {
                    return self.fail(now, "a write to its marker rows has no effect".to_owned());
                }
                round.loss_rows.extend(row.after(&found));
                self.round = Some(round);
                Next::After(Duration::ZERO)
            }
            Ok(ResourceResponse::Checked(found)) => self.checked(now, call, round, found),
            Ok(ResourceResponse::Scanned(prepared)) => {
                // The database has lost only the end of this branch, which the sweep repeats (P113).
                let mut ids = prepared.iter().filter_map(|xid| GlobalId::try_from(xid).ok());
                if let Some(id) = ids.find(|id| round.missing.contains(id) && !is(Mutant::ReportsPreparedAsLost)) {
                    return self.fail(now, format!("the committed transaction {id} is prepared there again"));
                }
                self.round = Some(Round { step: Step::Recheck, ..round });
                Next::After(Duration::ZERO)
            }
            Ok(other) => self.fail(now, format!("its response does not match the request: {other:?}")),
            Err(failure) => self.fail(now, failure.to_string()),
        }
    }

    fn checked(&mut self, now: Timestamp, call: CallId, mut round: Round, found: MarkersFound) -> Next {
        if found.watermark.is_some_and(|found| found.commits > self.ceiling) && !is(Mutant::TrustsLaterWatermark) {
            // Either this server was restored, or it has been deposed and will not pass the barrier (P114).
            let check = MarkerCheck { ids: Vec::new(), expected: found.watermark, ..round.check };
            let time = found.watermark.map_or(self.start.time, |found| found.time.min(self.start.time));
            let target = Watermark { time, ..self.start };
            self.round = Some(Round { check, target, reaches_end: false, ..round }.passing());
            return Next::Barrier;
        }
        let commits = |watermark: Option<Watermark>| watermark.map_or(0, |watermark| watermark.commits);
        if is(Mutant::IgnoresEarlierWatermark) && commits(found.watermark) < commits(self.watermark) {
            return Next::After(VERIFY_PERIOD);
        }
        self.watermark = found.watermark;
        if !std::mem::replace(&mut self.has_read, true) {
            return Next::After(Duration::ZERO);
        }
        let is_unwritten = round.check.next.is_some() && found.watermark == round.check.expected;
        if commits(found.watermark) == round.target.commits && !is_unwritten {
            (self.failing, self.is_losing) = (None, round.loss().is_some() && !round.reaches_end);
            if round.reaches_end && round.step == Step::Check {
                (self.complete_at, self.goal) = (call, None);
                return Next::After(VERIFY_PERIOD);
            }
            if let Some((call, _)) = self.goal.take_if(|(_, end)| *end <= round.target.commits) {
                self.complete_at = call;
            }
            return Next::After(Duration::ZERO);
        }
        if found.watermark != round.check.expected {
            self.is_losing = false;
            return Next::After(RECHECK_AFTER);
        }
        let before = std::mem::replace(&mut round.missing, found.missing.into_iter().collect());
        match (round.step, round.loss()) {
            (Step::Check, Some(_)) => {
                self.round = Some(Round { step: Step::Scan, ..round });
                Next::After(if self.is_losing { Duration::ZERO } else { RECHECK_AFTER })
            }
            (Step::Recheck, Some(loss)) if before == round.missing => {
                let series = round.check.series;
                let lost = round.commits.iter().filter(|commit| round.missing.contains(&commit.id));
                round.loss_rows = LossRow::for_commits(&lost.map(|commit| commit.number).collect::<Vec<_>>());
                self.round = Some(round.passing());
                Next::Log { series, loss }
            }
            _ => self.fail(now, "its marker rows keep changing, or a write to them has no effect".to_owned()),
        }
    }
}

/// The watermark that covers all recorded commits. Transactions that wait for the database may be decided already.
fn end_of_history(cx: &Context<'_>, name: &ResourceName) -> Watermark {
    let waiting = cx.state.transactions().filter(|record| record.ended().is_none() && record.waits_for(name));
    Watermark {
        commits: cx.state.history(name).map_or(0, |history| history.next),
        time: waiting.map(|record| record.since).fold(cx.now, Timestamp::min),
    }
}

impl Coordinator {
    /// Starts to verify a resource that has just been attached, if it is a database.
    pub(super) fn start_verifying(&mut self, cx: &mut Context<'_>, name: &ResourceName) {
        if cx.state.history_owner(name).is_none() {
            return;
        }
        let start = end_of_history(cx, name);
        self.attachments.get_mut(name).expect("the caller found it").verification = Some(Verification {
            start,
            ceiling: start.commits,
            watermark: None,
            has_read: false,
            round: None,
            awaited: Awaited::Time(cx.now),
            is_losing: false,
            failing: None,
            complete_at: CallId(0),
            goal: None,
        });
        self.proceed(cx, name, Next::After(RECHECK_AFTER));
    }

    fn verification(&mut self, name: &ResourceName) -> Option<&mut Verification> {
        self.attachments
            .get_mut(name)
            .filter(|found| found.attach_state == AttachState::Attached)?
            .verification
            .as_mut()
    }

    /// Ends the pause that follows a complete verification.
    pub fn verify_soon(&mut self, now: Timestamp, name: &ResourceName) {
        if let Some(verification) = self.verification(name).filter(|found| found.goal.is_none())
            && let Awaited::Time(at) = &mut verification.awaited
            && verification.complete_at > CallId(0)
        {
            *at = now;
            self.timers.set(now, Timer::Verify(name.clone()));
        }
    }

    /// Starts a round, or makes the next call of the current one.
    pub(super) fn verify(&mut self, cx: &mut Context<'_>, name: &ResourceName) -> Result<(), StoreError> {
        let call = CallId(self.last_call + 1);
        let is_due = |found: &&mut Verification| matches!(found.awaited, Awaited::Time(at) if at <= cx.now);
        let Some(verification) = self.verification(name).filter(is_due) else { return Ok(()) };
        let round = match (verification.round.take(), cx.state.history(name)) {
            (Some(round), _) => round,
            (None, Some(history)) => {
                verification.goal.get_or_insert((call, history.next));
                verification.plan(cx, name, history)?
            }
            (None, None) => {
                self.proceed(cx, name, Next::After(VERIFY_PERIOD));
                return Ok(());
            }
        };
        let request = match round.step {
            Step::Scan => ResourceRequest::Scan { coordinator: round.check.coordinator },
            Step::Pass if let Some(row) = round.loss_rows.last() => {
                ResourceRequest::CheckMarkers(Box::new(row.write(round.check.coordinator, round.check.series)))
            }
            Step::Check | Step::Recheck | Step::Pass => ResourceRequest::CheckMarkers(Box::new(round.check.clone())),
        };
        verification.ceiling = verification.ceiling.max(round.check.next.map_or(0, |next| next.commits));
        (verification.round, verification.awaited) = (Some(round), Awaited::Call(call));
        self.call(cx.out, name, ResourceCall::Verify(request));
        Ok(())
    }

    pub(super) fn verified(
        &mut self,
        cx: &mut Context<'_>,
        name: &ResourceName,
        call: CallId,
        result: Result<ResourceResponse, CallFailed>,
    ) {
        if let Some(verification) = self.verification(name).filter(|found| found.awaited == Awaited::Call(call)) {
            let lacks_markers = matches!(&result, Ok(ResourceResponse::Checked(found)) if !found.missing.is_empty());
            let next = verification.answered(cx.now, call, result);
            if lacks_markers {
                self.recheck_sessions(name);
            }
            self.proceed(cx, name, next);
            self.clear_verified(cx, name);
        }
    }

    fn proceed(&mut self, cx: &mut Context<'_>, name: &ResourceName, next: Next) {
        let awaited = match next {
            Next::After(pause) => {
                self.timers.set(cx.now.after(pause), Timer::Verify(name.clone()));
                Awaited::Time(cx.now.after(pause))
            }
            Next::Barrier => {
                let barrier = self.next_barrier();
                cx.out.push(Action::Barrier { barrier });
                Awaited::Barrier(barrier)
            }
            Next::Log { series, loss } => {
                self.propose(cx.out, Command::CommitsLost { series, loss }, Pending::CommitsLost);
                Awaited::Proposal(self.last_proposal)
            }
        };
        if let Some(verification) = self.verification(name) {
            verification.awaited = awaited;
        }
    }

    pub(super) fn resume_verification(&mut self, cx: &mut Context<'_>, event: Awaited) {
        let awaits = |found: &Verification| found.awaited == event;
        let found = self.attachments.values().find(|found| found.verification.as_ref().is_some_and(awaits));
        if let Some(name) = found.map(|attachment| attachment.resource.name.clone()) {
            self.proceed(cx, &name, Next::After(Duration::ZERO));
        }
    }
}
