//! Early markers: the marker row is inserted before the work, so the application can commit it at any time. The
//! coordinator therefore takes no client's word for a rollback, and reads what became of the row (P125 to P129).
//! [`super::checks`] schedules these reads.

use handfast_mutants::{Mutant, is};
use handfast_protocol::marker::Anchor;
use handfast_protocol::{
    Caller, ConnectionId, CountedBlame, GlobalId, MarkerState, Outcome, RequestId, ResourceKind, ResourceName,
    RollbackReason, Timestamp,
};
use handfast_store::StoreError;

use super::absence::hides_absence;
use super::awaits::Blame;
use super::dependents::OWNER;
use super::timer::Timer;
use super::transaction::{LiveTransaction, Phase};
use super::{Action, Context, Coordinator};
use crate::limits::{BLAME_AWAITED_FOR, EARLY_MARKERS_MAX, OPEN_AWAITED_FOR, WAITING_FOR_ONE_MAX};
use crate::{CallFailed, EarlyMarker, KnownOutcome, Report, RequestRefused, Resource, Response, Within};

/// Frameworks read these characters as parameters, escapes or the end of a statement, even between quotes.
const SPECIAL_CHARACTERS: [char; 8] = ['?', '%', ':', '$', '@', '{', '\\', ';'];

/// The schema of an ODBC resource is checked when it is registered.
fn has_special_schema(resource: &Resource) -> bool {
    resource.kind != ResourceKind::OdbcMarker && resource.schema.contains(SPECIAL_CHARACTERS)
}

pub(super) const ENDED_EARLY: &str =
    "the database's transaction had ended before the prepare; rows that were written after its end may be stored";

#[derive(Debug, Clone)]
pub(super) struct Early {
    pub marker: EarlyMarker,
    /// The lowest number that no other early marker at the resource had, or 0 for one of an earlier epoch.
    pub number: u32,
    pub anchor: Option<Anchor>,
    pub enlisted_at: Timestamp,
    pub insert: Insert,
    pub owner: Owner,
    pub last_check: LastCheck,
    pub owners_check: OwnersCheck,
}

impl Early {
    pub fn new(marker: EarlyMarker, number: u32, anchor: Option<Anchor>, enlisted_at: Timestamp) -> Early {
        Early {
            marker,
            number,
            anchor,
            enlisted_at,
            insert: Insert::Possible,
            owner: Owner::Silent,
            last_check: LastCheck::Prepare,
            owners_check: OwnersCheck::NotAsked,
        }
    }
}

/// Whether the client can still insert the marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Insert {
    Possible,
    /// "Absent" is final without a fence (P128).
    Past,
}

/// The last check that can find the marker absent while the owner has messages to reject (P129).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LastCheck {
    Prepare,
    ClosingSql,
}

/// What the owner has said about the end of its database's transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    /// Nothing, or a dependent has replaced its blame.
    Silent,
    /// A rollback's messages stay locked for the owner, even if the marker is absent (P129).
    Awaited(Awaited),
    /// It has reported, or requested a rollback, since the prepare. In a held rollback, the blame is the owner's, and
    /// not that of a timeout or of another party.
    Reported,
}

/// Why a rollback waits for the owner's own request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Awaited {
    /// The prepare has found the marker absent, and the owner has yet to name the cause.
    Cause,
    /// Somebody else has caused it, and the owner has yet to find out whether all its work was in the transaction.
    EndOfBody,
}

/// The state of the checks that the owner requests without a prepare.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OwnersCheck {
    NotAsked,
    InFlight,
    Answered,
}

/// What the response to the owner's report or rollback waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wait {
    Nothing,
    /// A round of checks that starts at once.
    Round,
    /// The next scheduled round, while this session goes on (P157).
    SharedRound(ConnectionId),
}

impl LiveTransaction {
    pub fn is_within(&self) -> bool {
        self.early.as_ref().is_some_and(|early| early.marker == EarlyMarker::Within)
    }

    /// The reason for a rollback whose messages are still locked.
    pub fn held_for(&self) -> Option<RollbackReason> {
        self.phase.is_holding().then(|| self.reason.clone())
    }

    pub fn awaits_owner(&self) -> bool {
        self.phase.is_holding() && self.early.as_ref().is_none_or(|early| matches!(early.owner, Owner::Awaited(_)))
    }

    /// Whether it has an early marker whose owner is [`Owner::Reported`].
    pub fn has_reported(&self) -> bool {
        self.early.as_ref().is_some_and(|early| early.owner == Owner::Reported)
    }

    /// Whether it has an early marker whose owner is connected, and has yet to report.
    fn expects_report(&self) -> bool {
        self.connection.is_some() && self.early.is_some() && !self.has_reported()
    }

    /// Whether the owner can still reject the messages of a rollback that begins now (P129). A join has checked its
    /// savepoint before its commit request, and requests no rollback after an outcome.
    fn may_reject_after(&self, reason: &RollbackReason) -> bool {
        use RollbackReason::{Conflict, NoSpace, Operator, Refused, Unfinished};
        let is_waiting = self.expects_report();
        match reason {
            Refused { .. } | Operator => is_waiting && (self.phase == Phase::Active || self.is_within()),
            Unfinished { .. } | NoSpace | Conflict => is_waiting && self.is_within(),
            _ => false,
        }
    }

    pub(super) fn early_mut(&mut self) -> &mut Early {
        self.early.as_mut().expect("the caller found an early marker")
    }
}

impl Coordinator {
    pub(super) fn enlist_early(
        &mut self,
        cx: &mut Context<'_>,
        caller: &Caller,
        (id, party): (GlobalId, u32),
        name: &ResourceName,
        (marker, anchor): (EarlyMarker, Option<Anchor>),
    ) -> Result<(), StoreError> {
        // A client does not know the kind before its first enlist. PostgreSQL's joins insert their marker last.
        let kind = self.attachments.get(name).map(|attachment| attachment.resource.kind);
        let joins_early =
            party == OWNER && matches!(kind, Some(ResourceKind::MysqlMarker | ResourceKind::SqliteMarker));
        if !self.is_active(id) || marker == EarlyMarker::Joined && !joins_early {
            self.note_join(cx, id);
            return self.enlist(cx, caller, (id, party), name);
        }
        if let Err(refused) = self.may_enlist_early(caller, (id, party), name, marker) {
            self.respond(cx, caller.request, Err(refused));
            return Ok(());
        }
        self.join(id, name);
        let transaction = self.transactions.get_mut(&id).expect("it is active");
        if transaction.early.is_none() {
            let numbers = &mut self.attachments.get_mut(name).expect("it has joined").checks.numbers;
            let number = (1..).find(|number| numbers.insert(*number)).expect("the early markers are limited");
            transaction.early = Some(Early::new(marker, number, anchor, cx.now));
            cx.out.push(Action::HoldLocal { id });
            if kind != Some(ResourceKind::PostgresMarker) {
                cx.out.push(Action::LogLocks { id, resource: name.clone() });
            }
        }
        match marker {
            EarlyMarker::Joined => self.respond_enlisted(cx, caller.request, id, name),
            EarlyMarker::Within => self.respond(cx, caller.request, Ok(Response::Opening(self.within(id)))),
        }
        Ok(())
    }

    fn may_enlist_early(
        &self,
        caller: &Caller,
        (id, party): (GlobalId, u32),
        name: &ResourceName,
        marker: EarlyMarker,
    ) -> Result<(), RequestRefused> {
        let (transaction, name) = (&self.transactions[&id], name.clone());
        if party != OWNER {
            return Err(RequestRefused::WithinOfDependent { name });
        }
        if !transaction.is_led_by(caller.connection) {
            return Err(self.not_owner(id, caller.connection));
        }
        if marker == EarlyMarker::Within && self.is_chained(id) {
            return Err(RequestRefused::NotInChain { id });
        }
        if transaction.last.as_ref() == Some(&name) {
            let joined = transaction.early.as_ref().map_or(EarlyMarker::Joined, |early| early.marker);
            return if joined == marker { Ok(()) } else { Err(RequestRefused::JoinedAndWithin { name }) };
        }
        let Some(attachment) = self.attachments.get(&name) else {
            return Err(RequestRefused::UnknownResource { name });
        };
        if !attachment.resource.kind.is_last_resource() {
            return Err(RequestRefused::NotForWithin { name, kind: attachment.resource.kind });
        }
        if marker == EarlyMarker::Within && has_special_schema(&attachment.resource) {
            return Err(RequestRefused::SchemaNotForWithin { name });
        }
        if attachment.checks.numbers.len() >= EARLY_MARKERS_MAX {
            return Err(RequestRefused::TooManyMarkers { name, limit: EARLY_MARKERS_MAX });
        }
        self.may_join(id, &name).map(drop)
    }

    pub fn is_within(&self, id: GlobalId) -> bool {
        self.transactions.get(&id).is_some_and(LiveTransaction::is_within)
    }

    /// Whether the transaction has been prepared at the end of `within`, and is undecided.
    pub fn is_prepared_within(&self, id: GlobalId) -> bool {
        let is_prepared = |found: &LiveTransaction| matches!(found.phase, Phase::Delegated(_) | Phase::InDoubt(_));
        self.transactions.get(&id).is_some_and(|found| found.is_within() && is_prepared(found))
    }

    /// Precedes a commit request. `has_received` tells whether the host's own branch holds messages.
    pub fn note_receives(&mut self, id: GlobalId, has_received: impl FnOnce() -> bool) {
        let is_unprepared = |found: &&mut LiveTransaction| found.is_within() && found.phase == Phase::Active;
        let Some(transaction) = self.transactions.get_mut(&id).filter(is_unprepared) else { return };
        let kind = transaction.last.as_ref().map(|name| self.attachments[name].resource.kind);
        let has_service = transaction.branches.values().any(|branch| branch.kind == ResourceKind::Service);
        let may_reject_late = kind.is_some_and(hides_absence) && (has_service || has_received());
        transaction.early_mut().last_check = if may_reject_late { LastCheck::ClosingSql } else { LastCheck::Prepare };
    }

    pub(super) fn within(&self, id: GlobalId) -> Box<Within> {
        let transaction = &self.transactions[&id];
        let (name, early) = transaction.last.as_ref().zip(transaction.early.as_ref()).expect("it has an early marker");
        Box::new(Within {
            id,
            resource: self.attachments[name].resource.clone(),
            number: early.number,
            anchor: early.anchor,
            probes_first: early.anchor.is_none() && self.attachments[name].copies.are_suspected(),
            required_row: self.required_row(id, name),
            check: self.default_database_check(id, name),
        })
    }

    pub(super) fn list_anchors(&mut self, cx: &mut Context<'_>, request: RequestId) {
        let fits = |found: &&Resource| found.kind.is_last_resource() && !has_special_schema(found);
        let resources = cx.state.resources().filter(fits).cloned().collect();
        self.respond(cx, request, Ok(Response::Anchors(resources)));
    }

    /// The row that must be open at the prepare, besides the marker (P137). PostgreSQL's opening SQL tests the anchor.
    pub(super) fn anchor_row(&self, transaction: &LiveTransaction) -> Option<GlobalId> {
        let anchor = transaction.early.as_ref()?.anchor?;
        let kind = self.attachments.get(transaction.last.as_ref()?)?.resource.kind;
        (kind != ResourceKind::PostgresMarker).then(|| Anchor::row(anchor.token))
    }

    /// Handles the check that a prepare has waited for (P126).
    pub(super) fn checked_for_prepare(&mut self, cx: &mut Context<'_>, id: GlobalId, found: MarkerState) {
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        transaction.early_mut().insert = Insert::Past;
        match found {
            MarkerState::Open => {
                if !self.roll_back_if_unfinished(cx, id) {
                    self.request_votes(cx, id);
                }
            }
            _ if is(Mutant::PreparesUnchecked) => self.request_votes(cx, id),
            MarkerState::Stored => self.release(cx, id, Outcome::Committed),
            MarkerState::Absent => {
                let name = transaction.last.clone().expect("it has an early marker");
                let committers = std::mem::take(&mut transaction.committers);
                transaction.early_mut().owner = Owner::Awaited(Awaited::Cause);
                self.respond_all(cx, committers, &Err(RequestRefused::MarkerAbsent { id, name }));
                self.hold(cx, id, RollbackReason::Fenced, None);
            }
        }
    }

    /// Rolls back, but keeps the messages locked until a check shows whether the rows were stored (P128).
    pub(super) fn hold(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        reason: RollbackReason,
        blame: Option<CountedBlame>,
    ) {
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        if transaction.may_reject_after(&reason) {
            transaction.early_mut().owner = Owner::Awaited(Awaited::EndOfBody);
        }
        self.enter_holding(cx, id, &reason, blame);
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        let (awaits_owner, deadline) = (transaction.awaits_owner(), transaction.deadline);
        // A prepare does not wait for the check, because its client keeps the marker open until the response.
        let committers = std::mem::take(&mut transaction.committers);
        self.respond_all(cx, committers, &Ok(Response::Outcome(KnownOutcome::RolledBack(reason))));
        if awaits_owner {
            self.timers.set(deadline, Timer::Deadline(id));
        } else {
            self.check_now(cx, id);
        }
    }

    /// Ends the wait for the owner, if there is one (P129). The death of a client makes its marker absent too, so the
    /// messages of a client that names no cause return. Only a rejection replaces the blame of a party that has failed.
    pub(super) fn end_wait_for_owner(&mut self, cx: &mut Context<'_>, id: GlobalId, blame: Option<CountedBlame>) {
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        let Some(early) = &mut transaction.early else { return self.release_join(cx, id, blame) };
        let Owner::Awaited(awaited) = early.owner else { return };
        early.owner = Owner::Silent;
        if awaited == Awaited::Cause || matches!(blame, Some(CountedBlame::Reject { .. })) {
            transaction.blame = blame;
        }
        self.check_now(cx, id);
    }

    /// Ends a rollback once the fate of its marker is known.
    pub(super) fn release(&mut self, cx: &mut Context<'_>, id: GlobalId, marker: Outcome) {
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        let (mut reason, mut blame) = (transaction.reason.clone(), transaction.blame.take());
        if marker == Outcome::Committed && !is(Mutant::ReturnsStored) {
            let resource = transaction.last.clone().expect("it has an early marker");
            let markers = &mut self.attachments.get_mut(&resource).expect("it is in use").markers;
            // No request may have named its send rows (P253).
            (markers.due, markers.last_with_rows) = (true, markers.last_with_rows.max(Some(id)));
            reason = RollbackReason::RowsStored { resource: resource.to_string() };
            blame = Some(CountedBlame::Reject { error: reason.to_string() });
        }
        self.discard(cx, id, reason, blame);
    }

    /// Handles the owner's request for a rollback, which is only its blame. Unless the request is `ahead`, the response
    /// waits for the check.
    pub(super) fn rollback_early(
        &mut self,
        cx: &mut Context<'_>,
        (request, id): (RequestId, GlobalId),
        blame: Option<CountedBlame>,
        is_ahead: bool,
    ) {
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        let Early { owner, owners_check, .. } = *transaction.early_mut();
        let may_withdraw = owner == Owner::Reported && owners_check != OwnersCheck::NotAsked;
        let [rejects, was_rejected] =
            [&blame, &transaction.blame].map(|it| matches!(it, Some(CountedBlame::Reject { .. })));
        let is_owners_blame = match transaction.phase {
            Phase::Holding(_) => rejects && !was_rejected,
            Phase::Concluding { .. } | Phase::Ending { .. } => false,
            _ => true,
        };
        match transaction.phase {
            Phase::Active | Phase::Preparing => {
                transaction.early_mut().insert = Insert::Past;
                self.hold(cx, id, RollbackReason::Requested, blame);
            }
            // A client that has seen no failure has gone on, and its later statements may have committed by themselves.
            Phase::Holding(_) if owner == Owner::Awaited(Awaited::Cause) => {
                let rejection = || Some(CountedBlame::Reject { error: ENDED_EARLY.to_owned() });
                self.end_wait_for_owner(cx, id, blame.filter(|it| *it != CountedBlame::Dropped).or_else(rejection));
            }
            Phase::Holding(_) if matches!(owner, Owner::Awaited(_)) => self.end_wait_for_owner(cx, id, blame),
            // An owner that has had a check may withdraw the rejection with which it has kept its deadline.
            Phase::Holding(_) if may_withdraw || rejects => transaction.blame = blame,
            Phase::Deciding | Phase::Delegating | Phase::Delegated(_) | Phase::InDoubt(_) => transaction.blame = blame,
            Phase::Holding(_) | Phase::Concluding { .. } | Phase::Ending { .. } => {}
        }
        if is_owners_blame {
            self.transactions.get_mut(&id).expect("only a check ends a held rollback").early_mut().owner =
                Owner::Reported;
        }
        self.await_outcome(cx, request, id, if is_ahead { Wait::Nothing } else { Wait::Round });
    }

    /// Handles the owner's report at the end of `within`, which only asks for the outcome (P127).
    pub(super) fn report_within(&mut self, cx: &mut Context<'_>, caller: &Caller, id: GlobalId, report: Report) {
        self.assume_blame(cx, id);
        let wait = if report == Report::CommittedAhead { Wait::SharedRound(caller.connection) } else { Wait::Round };
        self.await_outcome(cx, caller.request, id, wait);
    }

    /// Sets the blame for a database's rollback that the client has not explained.
    fn assume_blame(&mut self, cx: &Context<'_>, id: GlobalId) {
        let has_outage = self.has_outage(cx.now, id);
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        if std::mem::replace(&mut transaction.early_mut().owner, Owner::Reported) != Owner::Reported && !has_outage {
            let error = "the database's transaction did not commit after the prepare".to_owned();
            transaction.blame = Some(CountedBlame::Unknown { error });
        }
    }

    fn await_outcome(&mut self, cx: &mut Context<'_>, request: RequestId, id: GlobalId, wait: Wait) {
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        let phase = transaction.phase;
        let undecided = KnownOutcome::Undecided(transaction.state());
        if wait == Wait::Nothing || transaction.committers.len() >= WAITING_FOR_ONE_MAX {
            let known = transaction.held_for().map_or(undecided, KnownOutcome::RolledBack);
            self.respond(cx, request, Ok(Response::Outcome(known)));
        } else {
            transaction.committers.push(request);
            self.timers.set(cx.now.after(OPEN_AWAITED_FOR), Timer::Open(id));
        }
        match phase {
            _ if phase.is_fenced() => self.conclude_rolled_back(cx, id),
            Phase::Delegated(_) | Phase::InDoubt(_) if is(Mutant::BelievesRollback) && wait != Wait::Nothing => {
                self.conclude(cx, id, Outcome::RolledBack);
            }
            Phase::Delegated(_) | Phase::InDoubt(_) | Phase::Holding(_) => match wait {
                Wait::SharedRound(connection) => self.check_soon(cx.now, id, connection),
                Wait::Nothing | Wait::Round => self.check_now(cx, id),
            },
            _ => {}
        }
    }

    /// Answers the requests that have waited too long for the end of the database's transaction. The application may be
    /// waiting for this answer before it ends that transaction.
    pub(super) fn open_is_late(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let Some(transaction) = self.transactions.get_mut(&id).filter(|found| !found.committers.is_empty()) else {
            return;
        };
        let resource = transaction.last.clone().expect("it has an early marker");
        let response = match (transaction.held_for(), transaction.phase.is_open()) {
            (rolled_back, true) => Response::DatabaseOpen { resource, rolled_back },
            (Some(reason), false) => Response::Outcome(KnownOutcome::RolledBack(reason)),
            _ => return self.timers.set(cx.now.after(OPEN_AWAITED_FOR), Timer::Open(id)),
        };
        let committers = std::mem::take(&mut transaction.committers);
        self.respond_all(cx, committers, &Ok(response));
    }

    /// Tells those who wait for a held rollback that it has rolled back, because its database cannot be checked now.
    pub(super) fn hold_is_stuck(&mut self, cx: &mut Context<'_>, id: GlobalId, failure: &CallFailed) {
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        let reason = transaction.reason.clone();
        let requests = transaction.committers.drain(..).chain(transaction.watchers.drain(..)).collect();
        self.respond_all(cx, requests, &Ok(Response::Outcome(KnownOutcome::RolledBack(reason))));
        self.database_unavailable(cx, id, failure);
    }

    /// Handles a fence that has rolled back. Returns whether the conclusion waits for the blame of the client (P127).
    pub(super) fn awaits_blame(&mut self, cx: &mut Context<'_>, id: GlobalId) -> bool {
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        let is_awaited = transaction.expects_report();
        if is_awaited {
            transaction.phase.await_blame(Blame::FromOwner);
            self.timers.set(cx.now.after(BLAME_AWAITED_FOR), Timer::Blame(id));
        }
        is_awaited
    }

    pub(super) fn blame_is_late(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let Some(transaction) = self.transactions.get(&id).filter(|found| found.phase.is_fenced()) else {
            return;
        };
        if transaction.connection.is_some() {
            let may_reject = transaction.early.as_ref().is_some_and(|early| early.last_check == LastCheck::ClosingSql)
                && !transaction.has_reported();
            if may_reject && cx.now < transaction.deadline && transaction.resolvers.is_empty() {
                return self.timers.set(cx.now.after(BLAME_AWAITED_FOR), Timer::Blame(id));
            }
            self.assume_blame(cx, id);
        }
        self.conclude_rolled_back(cx, id);
    }
}
