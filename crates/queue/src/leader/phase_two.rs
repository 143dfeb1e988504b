//! Finishes the commit or rollback of another coordinator's prepared branch, once its command is applied.

use std::collections::BTreeSet;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{ConnectionId, Outcome, RequestId, RollbackReason, UserId, Xid};
use handfast_store::Overlay;

use super::applied::ANY_DEAD_LETTER;
use super::branch::{LiveBranch, Phase};
use super::completion::RespondTo;
use super::context::StepContext;
use super::failures::{Consumer, Failure, Failures};
use super::locks::Owner;
use super::purge::full_range;
use super::window::WindowEntry;
use super::{Manager, RequestRefused, Response};
use crate::state::State;
use crate::{Blame, Done, MessageKey, Refused};

#[derive(Debug, Clone)]
pub(super) struct PhaseTwo {
    pub request: RequestId,
    pub xid: Xid,
    pub outcome: Outcome,
    /// The messages that the branch holds.
    pub receives: Vec<MessageKey>,
    /// What a rollback counts against these messages. A crash before the count loses it.
    pub blame: Option<Blame>,
    /// Whether an operator has decided (P104).
    pub is_forced: bool,
}

impl PhaseTwo {
    pub fn new(state: &State, request: RequestId, xid: &Xid, outcome: Outcome) -> PhaseTwo {
        let receives = state.branch(xid).into_iter().flat_map(|branch| &branch.receives).copied().collect();
        PhaseTwo { request, xid: xid.clone(), outcome, receives, blame: None, is_forced: false }
    }
}

impl Manager {
    pub(super) fn phase_two_applied(&mut self, cx: &mut StepContext<'_>, of: PhaseTwo, result: Result<Done, Refused>) {
        let PhaseTwo { request, xid, outcome, receives, blame, is_forced } = of;
        let keys = match result {
            Ok(Done::Committed(keys) | Done::RolledBack(keys)) => keys,
            Ok(other) => unreachable!("phase two answers Committed or RolledBack, not {other:?}"),
            Err(Refused::UnknownXid { .. }) => {
                return cx.respond(request, Err(RequestRefused::TransactionNotActive { xid }));
            }
            Err(refused) => return cx.respond(request, Err(refused.into())),
        };
        if outcome == Outcome::Committed {
            self.prepared_committed(cx, &xid, &receives, keys);
        } else {
            self.schedule_expiry_check(cx.now, &keys);
            // A rollback frees the capacity of all sends.
            self.dirty_queues.extend(self.capacity.wait_lists());
            // A pending purge may have dead-lettered one of the branch's messages.
            self.arrived_by(cx.state, ANY_DEAD_LETTER);
            let reason = if is_forced { RollbackReason::Operator } else { RollbackReason::Requested };
            self.branches.remember(xid.clone(), reason);
            if !is_forced {
                return self.give_back_prepared(cx, &xid, &keys, blame, RespondTo::Caller(request));
            }
            self.give_back_prepared(cx, &xid, &keys, blame, RespondTo::Nobody);
        }
        cx.respond(request, Ok(if is_forced { Response::Forced { xid, outcome } } else { Response::Done }));
    }

    /// Serves the requests that have waited for a prepared branch. `sent` are its messages that are visible now.
    pub(super) fn prepared_committed(
        &mut self,
        cx: &StepContext<'_>,
        xid: &Xid,
        receives: &[MessageKey],
        sent: Vec<MessageKey>,
    ) {
        self.schedule_expiry_check(cx.now, &sent);
        // A commit frees the capacity of the repeated sends (Q50).
        self.dirty_queues.extend(self.capacity.wait_lists());
        self.note_committed(xid, receives);
        self.dirty_queues.extend(receives.iter().map(|key| key.queue));
        sent.into_iter().for_each(|key| self.arrive(cx, key, WindowEntry::Fresh));
    }

    /// Records the commit of a prepared branch for the failure policy.
    pub(super) fn note_committed(&mut self, xid: &Xid, receives: &[MessageKey]) {
        if let Some(consumer) = self.failures.prepared.remove(xid) {
            receives.iter().for_each(|key| self.note_consumed(key, consumer.origin));
        }
        for key in receives {
            if self.failures.in_doubt.remove(key) {
                self.dirty_queues.insert(key.queue);
            }
        }
    }

    /// Makes receives in order wait for the messages that a lost connection has prepared, or has left to be prepared.
    /// Without a connection, for those of all prepared branches, as a new leader finds them.
    pub(super) fn note_in_doubt(&mut self, state: &State, lost: Option<ConnectionId>) {
        // The application of an XA manager may close its connection, and go on in the transaction with another.
        let is_finished = |branch: &LiveBranch| match branch.phase {
            Phase::Ended | Phase::Deciding => true,
            Phase::Idle => branch.xid.format_id == Xid::FORMAT_HANDFAST,
            Phase::Active | Phase::Held => false,
        };
        let is_left = |branch: &&LiveBranch| branch.consumer.connection == lost && is_finished(branch);
        let left = self.branches.iter().map(|(_, branch)| branch).filter(is_left);
        left.flat_map(LiveBranch::locked).for_each(|key| self.locks.note_returning(key));
        let Failures { prepared, in_doubt, .. } = &mut self.failures;
        let xids: Vec<&Xid> = match lost {
            Some(_) => prepared.iter().filter(|(_, it)| it.connection == lost).map(|(xid, _)| xid).collect(),
            None => state.branches().collect(),
        };
        if !xids.is_empty() {
            in_doubt.retain(|key| state.holder(key).is_some());
            in_doubt.extend(xids.into_iter().filter_map(|xid| state.branch(xid)).flat_map(|branch| &branch.receives));
        }
    }

    /// Makes receives in order wait for the messages of a prepared branch whose database cannot be reached (Q34).
    pub fn await_database(&mut self, state: &State, xid: &Xid) {
        let prepared = state.branch(xid).into_iter().flat_map(|branch| &branch.receives);
        self.failures.in_doubt.extend(prepared.filter(|_| !is(Mutant::PassesInRestart)));
    }

    /// The queue's messages before `key` that are locked, but may return although no consumer works on them.
    pub(super) fn returning_before(&self, state: &State, key: MessageKey) -> impl Iterator<Item = MessageKey> {
        let in_doubt = self.failures.in_doubt.range(full_range(key.queue).0..key).copied();
        let rolled_back = self.locks.returning(key.queue).take_while(move |other| *other < key);
        rolled_back.chain(in_doubt.filter(|other| state.holder(other).is_some()))
    }

    /// Applies the failure policy to the messages that a prepared branch has returned.
    pub(super) fn give_back_prepared(
        &mut self,
        cx: &mut StepContext<'_>,
        xid: &Xid,
        keys: &[MessageKey],
        blame: Option<Blame>,
        to: RespondTo,
    ) {
        self.dirty_queues.extend(keys.iter().map(|key| key.queue));
        let keys = Vec::from_iter(keys.iter().copied().filter(|key| self.is_free(cx, key)).collect::<BTreeSet<_>>());
        for key in &keys {
            self.ready.touch(key.queue, |window| window.forget(key));
            self.locks.lock(*key, Owner::Command);
            // An error of the store is fatal when the message is next read.
            if let Ok(Some(of)) = cx.state.key_of(&Overlay::new(cx.store), key) {
                self.locks.lock_key(key, None, of);
            }
        }
        // The consumer of an earlier epoch is unknown.
        let consumer = self.failures.prepared.remove(xid).unwrap_or(Consumer::new(UserId::ADMINISTRATOR));
        self.give_back(cx, xid, Failure { keys, consumer, blame, timed_out_since: None }, to);
    }
}
