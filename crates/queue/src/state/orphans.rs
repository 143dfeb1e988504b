//! Marks messages with their senders, and holds those whose sender's commit is lost (Q79 to Q81). The lost commits are
//! recorded, and not their messages, so logging a loss reads no queue.

use std::ops::RangeInclusive;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{GlobalId, MessageId, OUTBOX_ROW_HEADER, QueuePart, ResourceName, RowDigest, Timestamp, Xid};
use handfast_store::{Overlay, Store, StoreError};

use super::keys::Key;
use super::repeats::{change_send, checksum, is_listed, read_send};
use super::{State, records, tombstones};
use crate::command::RemovalFate;
use crate::limits::ORPHANS_LEVEL;
use crate::orphans::{
    Decision, ListedSend, LostCommit, LostSender, SendId, SendRecord, SendState, SenderId, Sent, SentBy,
};
use crate::tombstone::TombstoneId;
use crate::{MessageKey, OutgoingMessage, QueueId, StoredMessage, codec};

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct LostSenders {
    /// Includes every sender that has a record, so that the messages of later ones cost no read.
    span: Option<RangeInclusive<SenderId>>,
    /// The branches that have repeated a lost commit, until their databases have committed (P10).
    committing: Vec<Xid>,
    /// No lost sender has committed after this time.
    pub logged_at: Timestamp,
}

impl LostSenders {
    pub(super) fn open(overlay: &Overlay<'_>) -> Result<LostSenders, StoreError> {
        let stored = records::get(overlay, &Key::LostSenders, |bytes| codec::decode_lost_senders(bytes))?;
        Ok(stored.map_or_else(LostSenders::default, |(span, committing, logged_at)| LostSenders {
            span: Some(span),
            committing,
            logged_at,
        }))
    }

    pub(super) fn save(&self, overlay: &mut Overlay<'_>) {
        if let Some(span) = &self.span {
            records::put(
                overlay,
                &Key::LostSenders,
                codec::encode_lost_senders(span, &self.committing, self.logged_at),
            );
        }
    }

    pub(super) fn is_committing(&self, xid: &Xid) -> bool {
        self.committing.contains(xid)
    }

    pub(super) fn await_commit(&mut self, xid: &Xid) {
        if self.span.is_some() && !self.is_committing(xid) {
            self.committing.push(xid.clone());
        }
    }

    fn has_committed(&self, id: SenderId) -> bool {
        self.committing.iter().all(|xid| sender_of(xid) != Some(id))
    }

    pub(super) fn span(&self) -> Option<&RangeInclusive<SenderId>> {
        self.span.as_ref()
    }

    pub(super) fn include(&mut self, id: SenderId) {
        let (first, last) = self.span.take().map_or((id, id), RangeInclusive::into_inner);
        self.span = Some(first.min(id)..=last.max(id));
    }

    pub(super) fn may_include(&self, id: SenderId) -> bool {
        self.span().is_some_and(|span| span.contains(&id))
    }

    pub(super) fn get(&self, overlay: &Overlay<'_>, id: SenderId) -> Result<Option<LostSender>, StoreError> {
        match self.may_include(id) {
            true => records::get(overlay, &Key::LostSender(id), |bytes| codec::decode_lost_sender(bytes)),
            false => Ok(None),
        }
    }
}

fn sender_of(xid: &Xid) -> Option<SenderId> {
    GlobalId::try_from(xid).ok().map(SenderId::from)
}

fn save(overlay: &mut Overlay<'_>, lost: &LostSender) {
    records::put(overlay, &Key::LostSender(lost.commit.id.into()), codec::encode_lost_sender(lost));
}

/// A commit with other resources, under a coordinator of Handfast.
#[derive(Debug, Clone)]
pub(super) struct OwnCommit<'a> {
    pub xid: &'a Xid,
    pub id: GlobalId,
    pub received: Vec<(QueueId, MessageId)>,
    /// The lost commit whose message it receives again, and the first record of that commit's sends (Q90).
    pub replays: Option<(SenderId, u64)>,
}

/// The commit at a database on which the sends of a branch depend.
#[derive(Debug, Clone)]
pub(super) enum Origin<'a> {
    Own(OwnCommit<'a>),
    /// The branch has no other resources, and passes on a mark of its received messages.
    Inherited(Option<SentBy>),
}

impl<'a> Origin<'a> {
    pub(super) fn own(&self) -> Option<&OwnCommit<'a>> {
        if let Origin::Own(commit) = self { Some(commit) } else { None }
    }
}

impl State {
    /// The origin of a branch with other resources. Call this while the `processed` messages are still in their queues.
    pub(super) fn own_origin<'a, 'b>(
        &self,
        overlay: &Overlay<'_>,
        xid: &'a Xid,
        processed: impl Iterator<Item = &'b MessageKey>,
    ) -> Result<Origin<'a>, StoreError> {
        let id = GlobalId::try_from(xid).ok().filter(|_| self.level >= ORPHANS_LEVEL);
        let Some(id) = id else { return Ok(Origin::Inherited(None)) };
        let mut commit = OwnCommit { xid, id, received: Vec::new(), replays: None };
        for key in processed {
            let Some(message) = self.read_removable(overlay, key)? else { continue };
            commit.received.push((key.queue, message.id));
            if message.discards_sends {
                commit.replays = self.replayed_commit(overlay, key)?;
            }
        }
        Ok(Origin::Own(commit))
    }

    /// See [`OwnCommit::replays`].
    pub(super) fn replayed_commit(
        &self,
        overlay: &Overlay<'_>,
        received: &MessageKey,
    ) -> Result<Option<(SenderId, u64)>, StoreError> {
        let Some(id) = self.replay_mark(overlay, received)?.map(|mark| mark.transaction.into()) else {
            return Ok(None);
        };
        Ok(self.lost_senders.get(overlay, id)?.and_then(|lost| Some((id, lost.receipt?))))
    }

    /// Marks the sends of a branch, lists them in the record of its commit, and returns the new mark for its moves.
    /// `repeated` are the sends that it has made again, or `None` if they were discarded unseen.
    pub(super) fn mark_sends(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        origin: Origin<'_>,
        (sends, mut repeated): (&mut [OutgoingMessage], Option<Vec<ListedSend>>),
    ) -> Result<Option<SentBy>, StoreError> {
        let commit = match origin {
            Origin::Own(commit) => commit,
            Origin::Inherited(sent_by) => {
                for send in sends.iter_mut().filter(|send| sent_by.is_some() && send.moved.is_none()) {
                    send.more.get_or_insert_default().sent_by = sent_by;
                }
                return Ok(None);
            }
        };
        let sender = commit.id.into();
        for send in sends.iter_mut().filter(|send| send.moved.is_none()) {
            let headers = send.properties.extension.extract_if(.., |(name, _)| name == OUTBOX_ROW_HEADER);
            let row = headers.last().and_then(|(_, digest)| Some(RowDigest(digest[..].try_into().ok()?)));
            let mut sent = row.map_or(Sent::Unlisted, Sent::Row);
            if is_listed(send) {
                let checksum = if commit.received.is_empty() { None } else { checksum(overlay, send)? };
                let listed = ListedSend { queue: send.queue, ordinal: send.id.ordinal, row, checksum };
                repeated.iter_mut().for_each(|all| all.push(listed));
                sent = listed.sent();
            }
            send.more.get_or_insert_default().sent_by.get_or_insert(SentBy { sender, sent });
        }
        self.write_receipts(overlay, now, &commit, repeated.as_deref());
        Ok(Some(SentBy { sender, sent: Sent::Unlisted }))
    }

    /// Has the replay of a lost commit compared with its sends, if their record is still there (Q90).
    pub(super) fn compare_replay(&self, overlay: &mut Overlay<'_>, message: &StoredMessage) -> Result<(), StoreError> {
        let at = message.more.as_ref().and_then(|more| more.received_at);
        let Some((id, at)) = message.journaled_by().zip(at) else { return Ok(()) };
        let lost = self.lost_senders.get(overlay, id.into())?.filter(|_| !is(Mutant::AssumesSameSends));
        if let Some(lost) = lost.filter(|lost| lost.receipt.is_none()) {
            let receipt = self.first_receipt(overlay, id, at)?;
            save(overlay, &LostSender { receipt, ..lost });
        }
        Ok(())
    }

    /// Whether the lost commit's replay has committed, and whether it has sent another version of this send.
    pub(crate) fn replay_of(
        &self,
        overlay: &Overlay<'_>,
        lost: &LostSender,
        sent: Sent,
    ) -> Result<(bool, SendState), StoreError> {
        let state = sent.id().map(|id| read_send(overlay, id)).transpose()?.unwrap_or_default().state;
        Ok((lost.repeated_by.is_some_and(|by| self.lost_senders.has_committed(by)), state))
    }

    /// Whether any commit was ever recorded as lost.
    pub fn has_lost_senders(&self) -> bool {
        self.lost_senders.span.is_some()
    }

    /// Whether the message may not be delivered, because its sender's commit is lost.
    #[inline]
    pub fn is_held_for_sender(
        &self,
        store: &dyn Store,
        place: &MessageKey,
        message: &StoredMessage,
    ) -> Result<bool, StoreError> {
        Ok(self.has_lost_senders() && self.holds_for(&Overlay::new(store), message.held_with(place.queue))?)
    }

    pub(super) fn holds_for(&self, overlay: &Overlay<'_>, sent_by: Option<SentBy>) -> Result<bool, StoreError> {
        Ok(self.lost_sender(overlay, sent_by, None)?.is_some() && !is(Mutant::DeliversOrphans))
    }

    /// The lost commit on which a message depends: that of its sender, or of the last one that has repeated its send (Q80).
    /// With a `resource`, only a commit that this has lost counts.
    pub(crate) fn lost_sender(
        &self,
        overlay: &Overlay<'_>,
        sent_by: Option<SentBy>,
        resource: Option<&ResourceName>,
    ) -> Result<Option<LostSender>, StoreError> {
        let (Some(SentBy { sender, sent }), senders) = (sent_by, &self.lost_senders) else { return Ok(None) };
        if sender.is_batch() && senders.may_include(sender) {
            return self.lost_input(overlay, sender, resource);
        }
        let mut lost = senders.get(overlay, sender)?;
        // A replacement turns out to be an additional send if a later message of the batch repeats the first one.
        let id = if let Sent::Replacement { of, .. } = sent { of.map(SendId::Message) } else { sent.id() };
        if lost.is_some()
            && let Some(id) = id.filter(|id| !(is(Mutant::HoldsReturnedRows) && matches!(id, SendId::Row(_))))
            && let Some(by) = read_send(overlay, id)?.repeated_by.filter(|by| senders.has_committed(*by))
        {
            lost = senders.get(overlay, by)?;
        }
        // A replay that compares repeats only the sends that it makes again.
        let repeats_all =
            |lost: &&LostSender| lost.receipt.is_none() || !matches!(sent, Sent::Message(_) | Sent::Replacement { .. });
        while let Some(by) = lost.as_ref().filter(repeats_all).and_then(|lost| lost.repeated_by)
            && senders.has_committed(by)
        {
            lost = senders.get(overlay, by)?;
        }
        Ok(lost.filter(|lost| resource.is_none_or(|name| lost.resources.contains(name))))
    }

    pub(crate) fn has_lost(
        &self,
        overlay: &Overlay<'_>,
        resource: &ResourceName,
        id: GlobalId,
    ) -> Result<bool, StoreError> {
        Ok(self.lost_senders.get(overlay, id.into())?.is_some_and(|lost| lost.resources.contains(resource)))
    }

    /// Whether the commit that has received a journaled message is lost.
    pub(crate) fn is_consumer_lost(&self, overlay: &Overlay<'_>, message: &StoredMessage) -> Result<bool, StoreError> {
        let Some(id) = message.journaled_by() else { return Ok(false) };
        Ok(self.lost_senders.get(overlay, id.into())?.is_some())
    }

    pub(super) fn apply_senders(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        resource: &ResourceName,
        (lost, kept): (Vec<LostCommit>, &[GlobalId]),
    ) -> Result<(), StoreError> {
        let mut recorded = Vec::new();
        for commit in lost {
            let id = SenderId::from(commit.id);
            let mut record = match self.lost_senders.get(overlay, id)? {
                // Another coordinator reports its commits without their messages (P230).
                Some(record) if commit.received.is_empty() || !record.commit.received.is_empty() => record,
                // An operator has replayed its time span before the messages were counted.
                Some(record) if self.is_repeated(overlay, &commit)? => {
                    LostSender { commit, repeated_by: Some(SenderId::UNKNOWN), ..record }
                }
                Some(record) => LostSender { commit, ..record },
                None if self.is_repeated(overlay, &commit)? => continue,
                None => LostSender { commit, resources: [].into(), repeated_by: None, receipt: None },
            };
            record.resources.insert(resource.clone());
            save(overlay, &record);
            self.lost_senders.include(id);
            self.lost_senders.logged_at = now;
            recorded.push(id);
        }
        self.follow_batches(overlay, recorded)?;
        for id in kept.iter().copied().map(SenderId::from) {
            let Some(mut record) = self.lost_senders.get(overlay, id)? else { continue };
            record.resources.remove(resource);
            match record.resources.is_empty() {
                true => records::delete(overlay, &Key::LostSender(id)),
                false => save(overlay, &record),
            }
        }
        self.promoted.has_changed_senders = true;
        self.lost_senders.save(overlay);
        Ok(())
    }

    /// Whether all messages that the commit had received have been consumed again (Q63).
    fn is_repeated(&self, overlay: &Overlay<'_>, LostCommit { id, received }: &LostCommit) -> Result<bool, StoreError> {
        for (queue, count) in received {
            if self.counts_in(overlay, *id, *queue)?.consumed < u64::from(*count) {
                return Ok(false);
            }
        }
        Ok(!received.is_empty())
    }

    /// The branch `by` has consumed a message of the transaction `id` again.
    pub(super) fn note_repeated(
        &mut self,
        overlay: &mut Overlay<'_>,
        id: GlobalId,
        by: &Xid,
    ) -> Result<(), StoreError> {
        let lost = self.lost_senders.get(overlay, id.into())?.filter(|_| !is(Mutant::HoldsAfterReplay));
        if let Some(lost) = lost.filter(|lost| lost.repeated_by.is_none())
            && self.is_repeated(overlay, &lost.commit)?
        {
            match sender_of(by) {
                None => records::delete(overlay, &Key::LostSender(id.into())),
                repeated_by => save(overlay, &LostSender { repeated_by, ..lost }),
            }
            self.lost_senders.await_commit(by);
        }
        Ok(())
    }

    /// Follows every command, and releases the messages of the commits whose replay has reached its databases.
    #[inline]
    pub(super) fn release_repeated(&mut self, overlay: &mut Overlay<'_>) {
        let before = self.lost_senders.committing.len();
        if before > 0 {
            self.lost_senders.committing.retain(|xid| self.branches.holds(xid));
            self.promoted.has_changed_senders |= self.lost_senders.committing.len() < before;
            self.lost_senders.save(overlay);
        }
    }

    /// A batch has deleted an outbox row that had been sent before, and counts as its sender from now on (P217).
    pub fn note_returned_row(&mut self, overlay: &mut Overlay<'_>, row: RowDigest, batch: GlobalId) {
        let record = SendRecord { repeated_by: Some(batch.into()), ..SendRecord::default() };
        records::put(overlay, &Key::Send(SendId::Row(row)), codec::encode_send_record(&record));
        self.promoted.has_changed_senders = true;
    }

    /// Whether an operator has discarded the message of this outbox row, so that it is sent again if it comes back.
    pub fn is_row_discarded(&self, store: &dyn Store, row: RowDigest) -> Result<bool, StoreError> {
        Ok(read_send(&Overlay::new(store), SendId::Row(row))?.state == SendState::Discarded)
    }

    pub(super) fn apply_decision(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        (resource, place): (&ResourceName, &MessageKey),
        decision: Decision,
    ) -> Result<(), StoreError> {
        let message = self.read_message(overlay, place)?.filter(|_| self.branches.holder(place).is_none());
        let Some(mut message) = message else { return Ok(()) };
        if self.lost_sender(overlay, message.sent_by(), Some(resource))?.is_none() {
            return Ok(());
        }
        // A notice reaches a message that has arrived at its remote (P231).
        let id = message.sent_by().map(|mark| TombstoneId { sender: mark.sender, message: message.id });
        let tombstone = id.map(|id| tombstones::decide(overlay, id, decision)).transpose()?.flatten();
        if decision == Decision::Discard && self.is_in_flight(place) && tombstone.is_none() {
            return Ok(());
        }
        let (is_journaled, sent) =
            (place.queue.part() == Some(QueuePart::Journal), message.sent_by().map(|it| it.sent));
        if let Some(id) = sent.and_then(Sent::id) {
            let is_undone = decision == Decision::Discard
                && !matches!(sent, Some(Sent::Replacement { .. }))
                && (!is_journaled
                    || tombstone.is_some_and(|it| it.queue.is_outgoing())
                    || self.is_consumer_lost(overlay, &message)?);
            let state = if is_undone { SendState::Discarded } else { SendState::Accepted };
            change_send(overlay, id, |record| record.state = state)?;
        }
        if decision == Decision::Deliver {
            message.change_more(|more| more.sent_by = None);
            self.recent.forget(place);
            records::put(overlay, &Key::Message(*place), codec::encode_message(&message));
            return Ok(());
        }
        let consumer = match is_journaled {
            true => message.journaled_by().map(|id| (id, place.queue.whole())),
            // The removal of a dead letter counts it (Q63).
            false if message.dead_letter.is_some() => None,
            false => message.more.as_ref().and_then(|more| more.replayed.as_ref()).map(|it| (it.transaction, it.queue)),
        };
        if let Some((id, queue)) = consumer {
            let mut counts = self.counts_in(overlay, id, queue)?;
            counts.discarded += 1;
            records::put(overlay, &Key::ReplayCounts(id, queue), codec::encode_replay_counts(counts));
        }
        self.remove_swept(overlay, now, place, message, RemovalFate::Discard)
    }
}
