//! Applies the work of transaction branches: single-record commit, prepare and phase two.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use handfast_mutants::{Mutant, is};
use handfast_protocol::{QueuePart, Timestamp, Xid};
use handfast_store::{Overlay, StoreError};

use super::State;
use super::branches::PreparedBranch;
use super::idempotency::remove_keys;
use super::journals::Consumer;
use super::keys::Key;
use super::messages::RemovableMessage;
use super::orphans::Origin;
use super::records;
use super::repeats::Repeated;
use super::staging::delete_body;
use crate::boundaries::mark_boundaries;
use crate::codec;
use crate::limits::PREPARED_INLINE_BYTES_MAX;
use crate::{Body, Done, MessageKey, OutgoingMessage, QueueId, Refused, StageId, Work};

/// A branch's work after validation: everything that it references exists, so it can be applied.
pub(super) struct ValidatedWork {
    /// The staged parts in order, which precede the remaining work.
    staged: Vec<Work>,
    /// The messages that the branch received and consumes.
    received: Vec<RemovableMessage>,
    /// Whether a replay has marked a message that the branch received (Q61).
    discards_sends: bool,
}

/// The received messages that the branch moves to other queues.
fn moved_by<'a>(parts: impl Iterator<Item = &'a Work>) -> BTreeSet<MessageKey> {
    parts.flat_map(|part| &part.sends).filter_map(|send| Some(send.moved.as_ref()?.from)).collect()
}

/// The received messages for which a database may have rows: all but rejected and cancelled ones.
fn processed_by<'a>(parts: impl Iterator<Item = &'a Work> + Clone) -> impl Iterator<Item = &'a MessageKey> {
    let moves = parts.clone().flat_map(|part| &part.sends).filter_map(|send| send.moved.as_ref());
    let rejected: BTreeSet<MessageKey> = moves.filter(|it| it.rejected.is_some()).map(|it| it.from).collect();
    let receives = parts.flat_map(|part| &part.receives);
    receives.filter(move |key| !rejected.contains(key) && key.queue.part() != Some(QueuePart::Later))
}

impl State {
    pub(super) fn validate_branch(
        &self,
        overlay: &Overlay<'_>,
        xid: &Xid,
        work: &Work,
    ) -> Result<Result<ValidatedWork, Refused>, StoreError> {
        if self.branches.get(xid).is_some() {
            return Ok(Err(Refused::DuplicateXid { xid: xid.clone() }));
        }
        let staged = match work.stage {
            Some(stage) if !self.staging.has_stage(stage) || self.is_owned(stage) => {
                return Ok(Err(Refused::StageGone));
            }
            Some(stage) => self.staging.work(overlay, stage)?,
            None => Vec::new(),
        };
        for part in staged.iter().chain([work]) {
            match self.validate_targets(&part.sends) {
                Ok(()) => {}
                Err(Refused::QueueGone { .. }) => return Ok(Err(Refused::Conflict)),
                Err(refused) => return Ok(Err(refused)),
            }
        }
        if let Err(refused) = self.staging.validate_bodies(&work.sends) {
            return Ok(Err(refused));
        }
        let receives: Vec<MessageKey> = staged.iter().chain([work]).flat_map(|part| &part.receives).copied().collect();
        let received = self.validate_receives(overlay, &receives, &moved_by(staged.iter().chain([work])))?;
        Ok(received.map(|(received, discards_sends)| ValidatedWork { staged, received, discards_sends }))
    }

    /// Counts the processed messages of each queue, including those of the staged parts.
    pub fn count_received(&self, overlay: &Overlay<'_>, work: &Work) -> Result<BTreeMap<QueueId, u32>, StoreError> {
        let stage = work.stage.filter(|stage| self.staging.has_stage(*stage));
        let staged = stage.map(|stage| self.staging.work(overlay, stage)).transpose()?.unwrap_or_default();
        let mut counts = BTreeMap::new();
        processed_by(staged.iter().chain([work])).for_each(|key| *counts.entry(key.queue).or_default() += 1);
        Ok(counts)
    }

    /// Checks that every target queue accepts messages.
    pub(super) fn validate_targets(&self, sends: &[OutgoingMessage]) -> Result<(), Refused> {
        for send in sends {
            let is_rejected = send.moved.as_ref().is_some_and(|moved| moved.rejected.is_some());
            let is_undeliverable =
                || send.more.as_ref().is_some_and(|more| more.undeliverable.is_some() && more.addressee.is_some());
            if send.queue == QueueId::DEAD_LETTER && !is_rejected && !is_undeliverable() {
                return Err(Refused::DeadLetterQueue);
            }
            let may_be_gone = send.queue.is_temporary() && !is(Mutant::RefusesLateReplies);
            if self.queues.open_for_use(send.queue).is_none() && !may_be_gone {
                return Err(Refused::QueueGone { queue: send.queue });
            }
        }
        Ok(())
    }

    /// Checks that every received message exists, is listed once, has no other holder, and is in a queue that is not
    /// being deleted (P17). Returns the messages that are not being moved, and whether the sends are discarded.
    fn validate_receives(
        &self,
        overlay: &Overlay<'_>,
        keys: &[MessageKey],
        moved: &BTreeSet<MessageKey>,
    ) -> Result<Result<(Vec<RemovableMessage>, bool), Refused>, StoreError> {
        let mut named = keys.to_vec();
        named.sort_unstable();
        named.dedup();
        if named.len() < keys.len() {
            return Ok(Err(Refused::Conflict));
        }
        let (mut received, mut discards_sends) = (Vec::with_capacity(keys.len()), false);
        for key in keys {
            let free = self.branches.holder(key).is_none() && self.queues.open_for_use(key.queue).is_some();
            if !free {
                return Ok(Err(Refused::Conflict));
            }
            let Some(message) = self.read_removable(overlay, key)? else { return Ok(Err(Refused::Conflict)) };
            // The loss was logged after the message had been handed out (Q79).
            if self.holds_for(overlay, message.held_with)? {
                return Ok(Err(Refused::Conflict));
            }
            discards_sends |= message.discards_sends;
            if !moved.contains(key) {
                received.push(message);
            }
        }
        let all_received = moved.iter().all(|key| named.binary_search(key).is_ok());
        Ok(if all_received { Ok((received, discards_sends)) } else { Err(Refused::Conflict) })
    }

    pub(super) fn apply_commit(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        xid: &Xid,
        work: Work,
        hold: bool,
    ) -> Result<Result<Done, Refused>, StoreError> {
        let validated = match self.validate_branch(overlay, xid, &work)? {
            Ok(validated) => validated,
            Err(refused) => return Ok(Err(refused)),
        };
        let (mut journaled, mut consumer) = (Vec::new(), Consumer::new(xid, hold));
        let origin = if hold {
            self.hold_keys(overlay, xid, validated.staged.iter().chain([&work]).flat_map(|part| &part.receives))?;
            self.own_origin(overlay, xid, processed_by(validated.staged.iter().chain([&work])))?
        } else if work.sends.is_empty() && validated.staged.is_empty() {
            Origin::Inherited(None)
        } else {
            let (mark, batch) = self.inherit_mark(overlay, &validated.received)?;
            consumer.batch = batch;
            Origin::Inherited(mark)
        };
        for message in &validated.received {
            journaled.extend(self.consume(overlay, now, &mut consumer, message)?);
        }
        let stage = work.stage;
        let mut places =
            self.place_all(overlay, now, (xid, hold), (validated.staged, work), origin, validated.discards_sends)?;
        // Journal entries are held with the sends, so that a receive is not visible before the transaction's database
        // row (Q14).
        places.extend(journaled);
        self.settle_commit(overlay, xid, stage, &places, hold);
        Ok(Ok(Done::Committed(places)))
    }

    pub(super) fn apply_prepare(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        xid: &Xid,
        mut work: Work,
    ) -> Result<Result<Done, Refused>, StoreError> {
        let validated = match self.validate_branch(overlay, xid, &work)? {
            Ok(validated) => validated,
            Err(refused) => return Ok(Err(refused)),
        };
        for send in &mut work.sends {
            let body = std::mem::replace(&mut send.body, Body::Inline(Bytes::new()));
            send.body = self.staging.settle(overlay, send.id, body, PREPARED_INLINE_BYTES_MAX);
        }
        records::put(overlay, &Key::Branch(xid.clone()), codec::encode_branch(now, &work));
        self.journal_early(overlay, now, xid, &validated.received)?;
        let stage = work.stage;
        let mut all = validated.staged;
        all.push(work);
        self.note_prepared(overlay, xid, &all);
        self.branches.prepare(xid.clone(), PreparedBranch::new(now, stage, &all));
        self.hold_prepared_keys(overlay, xid)?;
        Ok(Ok(Done::Prepared))
    }

    pub(super) fn validate_prepared(&self, xid: &Xid) -> Result<(), Refused> {
        match self.branches.get(xid) {
            Some(_) => Ok(()),
            None => Err(Refused::UnknownXid { xid: xid.clone() }),
        }
    }

    /// The commit of a prepared branch cannot fail: its messages are locked, and the queues that it sends to cannot be
    /// deleted unless they are temporary.
    pub(super) fn apply_commit_prepared(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        xid: &Xid,
        hold: bool,
    ) -> Result<Result<Done, Refused>, StoreError> {
        if is(Mutant::RefusesPreparedWhenFull) && self.is_over_quota(xid) {
            return self.apply_rollback_prepared(overlay, now, xid);
        }
        let Some(branch) = self.branches.end(xid) else {
            return Ok(Err(Refused::UnknownXid { xid: xid.clone() }));
        };
        let work = self.take_branch_record(overlay, xid)?;
        let staged = branch.stage.map(|stage| self.staging.work(overlay, stage)).transpose()?.unwrap_or_default();
        let moved = moved_by(staged.iter().chain([&work]));
        if hold {
            self.hold_keys(overlay, xid, branch.receives.iter())?;
        }
        let origin = self.own_origin(overlay, xid, processed_by(staged.iter().chain([&work])))?;
        let (mut journaled, mut discards_sends, mut consumer) = (Vec::new(), false, Consumer::new(xid, true));
        for key in &branch.receives {
            let message = self.read_removable(overlay, key)?.ok_or_else(|| records::gone(&Key::Message(*key)))?;
            discards_sends |= message.discards_sends;
            if !moved.contains(key) {
                journaled.extend(self.consume(overlay, now, &mut consumer, &message)?);
            }
        }
        let mut places = self.place_all(overlay, now, (xid, hold), (staged, work), origin, discards_sends)?;
        places.extend(journaled);
        self.settle_commit(overlay, xid, branch.stage, &places, hold);
        Ok(Ok(Done::Committed(places)))
    }

    /// Whether one of the branch's target queues exceeds its quota. Phase two must not check this (Q1).
    fn is_over_quota(&self, xid: &Xid) -> bool {
        let queues = self.branches.get(xid).into_iter().flat_map(PreparedBranch::targets);
        let mut records = queues.filter_map(|queue| self.queue(queue));
        records.any(|record| record.settings.quota_messages.is_some_and(|quota| record.messages >= quota))
    }

    /// Rolls back a prepared branch. Its received messages never left their positions, so they need not be moved. A
    /// purge that was waiting for them completes here (P17).
    pub(super) fn apply_rollback_prepared(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        xid: &Xid,
    ) -> Result<Result<Done, Refused>, StoreError> {
        let Some(branch) = self.branches.end(xid) else {
            return Ok(Err(Refused::UnknownXid { xid: xid.clone() }));
        };
        let work = self.take_branch_record(overlay, xid)?;
        self.pending.end_branch(overlay, xid);
        if is(Mutant::RemembersRollbacks) {
            self.deduplicate(overlay, now, None, &mut work.sends.clone())?;
        }
        work.sends.iter().for_each(|send| delete_body(overlay, &send.body));
        if let Some(stage) = branch.stage {
            self.staging.drop_stage(overlay, stage)?;
        }
        Ok(Ok(Done::RolledBack(self.finish_pending_purges(overlay, now, branch.receives)?)))
    }

    pub(super) fn apply_release(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        xid: &Xid,
    ) -> Result<Done, StoreError> {
        self.release_keys(overlay, xid)?;
        if self.branches.get(xid).is_none() {
            self.pending.end_branch(overlay, xid);
        }
        let keys = self.branches.release(overlay, xid);
        Ok(Done::Released(self.finish_pending_purges(overlay, now, keys)?))
    }

    /// Completes the purges that were waiting for these messages, and returns the messages that remain.
    fn finish_pending_purges(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        keys: Vec<MessageKey>,
    ) -> Result<Vec<MessageKey>, StoreError> {
        let mut staying = Vec::with_capacity(keys.len());
        for key in keys {
            if !self.end_purge(overlay, now, &key)? {
                staying.push(key);
            }
        }
        Ok(staying)
    }

    fn take_branch_record(&mut self, overlay: &mut Overlay<'_>, xid: &Xid) -> Result<Work, StoreError> {
        let key = Key::Branch(xid.clone());
        let record = records::must_get(overlay, &key, codec::decode_branch)?;
        records::delete(overlay, &key);
        self.foreign.remove(overlay, xid);
        self.release_prepared_keys(overlay, xid)?;
        Ok(record.work)
    }

    /// Enqueues the staged sends first and then the rest, so that one transaction's messages to a queue stay together
    /// and in order (G4).
    fn place_all(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        branch: (&Xid, bool),
        (staged, work): (Vec<Work>, Work),
        origin: Origin<'_>,
        discards_sends: bool,
    ) -> Result<Vec<MessageKey>, StoreError> {
        let source = staged.iter().chain([&work]).find_map(|part| part.receives.first()).map(|place| place.queue);
        let mut sends: Vec<OutgoingMessage> = work.sends;
        if !staged.is_empty() {
            sends = staged.into_iter().flat_map(|part| part.sends).chain(sends).collect();
        }
        self.drop_undone(overlay, &mut sends);
        // A branch that moves a replayed message has not repeated its commit, and that can still follow.
        let compared = origin.own().filter(|_| sends.iter().all(|send| send.moved.is_none()));
        let repeated = match compared.and_then(|commit| Some((commit, commit.replays?))) {
            _ if !discards_sends || is(Mutant::SendsInReplay) => Some(Repeated::default()),
            Some((commit, lost)) => Some(self.compare_sends(overlay, commit, lost, &mut sends)?),
            None => {
                // A move stays, because its message would otherwise be lost (Q61).
                let discarded = sends.extract_if(.., |send| send.moved.is_none());
                discarded.for_each(|send| self.staging.discard(overlay, &send.body));
                None
            }
        };
        let (repeated, mut moves) = repeated.map_or_else(Default::default, |it| (Some(it.sends), it.moves));
        self.deduplicate(overlay, now, origin.own(), &mut sends)?;
        self.deduplicate_rows(overlay, now, origin.own(), &mut sends)?;
        mark_boundaries(&mut sends);
        let sent_by = self.mark_sends(overlay, now, origin, (&mut sends, repeated))?;
        remove_keys(&mut sends);
        if is(Mutant::SendsBackwards) {
            sends.reverse();
        }
        self.hold_back(overlay, now, Some(branch), source, &mut sends);
        self.outgoing.begin_bundles();
        let mut places = Vec::with_capacity(sends.len());
        for mut send in sends {
            while let Some((_, place)) = moves.pop_front_if(|(ordinal, _)| *ordinal < send.id.ordinal) {
                places.push(self.move_to_end(overlay, now, place)?);
            }
            places.extend(match send.moved.take() {
                None => {
                    self.acknowledge_send(now, &send);
                    self.place_or_drop(overlay, now, send)?
                }
                Some(moved) => self.place_moved(overlay, now, send.queue, (*moved, sent_by))?,
            });
        }
        for (_, place) in moves {
            places.push(self.move_to_end(overlay, now, place)?);
        }
        self.outgoing.end_bundles();
        // Acknowledgments are held with the sends (P45).
        if self.generated.has_pending() {
            places.extend(self.place_generated(overlay)?);
        }
        Ok(places)
    }

    fn settle_commit(
        &mut self,
        overlay: &mut Overlay<'_>,
        xid: &Xid,
        stage: Option<StageId>,
        places: &[MessageKey],
        hold: bool,
    ) {
        if let Some(stage) = stage {
            self.staging.forget_stage(overlay, stage);
        }
        // A branch whose sends all wait outside their queues, or repeat those of a lost commit, needs its release too.
        if hold && (!places.is_empty() || self.pending.has_branch(xid) || self.lost_senders.is_committing(xid)) {
            self.branches.hold(overlay, xid, places);
        }
    }
}
