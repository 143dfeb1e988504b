//! Writes and decides the tombstones of marked messages (Q92), and the notices by which a remote holds those that were
//! forwarded (P231).

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use handfast_protocol::{MessageId, Properties, QueueName, ResourceName, Timestamp};
use handfast_store::{Overlay, Store, StoreError};
use uuid::Uuid;

use super::batches::lost_inputs;
use super::keys::Key;
use super::repeats::change_send;
use super::{State, records};
use crate::limits::{FORWARDED_ORPHANS_LEVEL, IDS_PER_NOTICE_MAX, TOMBSTONES_LEVEL};
use crate::orphans::{Decision, LostCommit, SendState, SenderId, SentBy};
use crate::tombstone::{
    NOTICE_MARK, NOTICES_QUEUE, Notice, REMOTE_COORDINATORS_END, Tombstone, TombstoneId, discarded_by_sources,
    held_by_sources, remote_sender,
};
use crate::{Body, MessageKey, More, OutgoingMessage, QueueId, StoredMessage, codec};

fn read(overlay: &Overlay<'_>, id: TombstoneId) -> Result<Option<Tombstone>, StoreError> {
    records::get(overlay, &Key::Tombstone(id), |bytes| codec::decode_tombstone(bytes))
}

fn save(overlay: &mut Overlay<'_>, id: TombstoneId, tombstone: &Tombstone) {
    records::put(overlay, &Key::Tombstone(id), codec::encode_tombstone(tombstone));
}

pub(super) fn of_senders(
    overlay: &Overlay<'_>,
    senders: &RangeInclusive<SenderId>,
    after: Option<TombstoneId>,
    limit: usize,
) -> Result<Vec<(TombstoneId, Tombstone)>, StoreError> {
    let id = |sender, manager, ordinal| TombstoneId { sender, message: MessageId { manager, ordinal } };
    let from = Key::Tombstone(after.unwrap_or(id(*senders.start(), Uuid::nil(), 0)));
    let end = Key::Tombstone(id(*senders.end(), Uuid::max(), u64::MAX));
    let decode = |(key, value): (Key, Bytes)| {
        let Key::Tombstone(id) = key else { unreachable!("the range holds only keys of its kind") };
        Ok((id, codec::decode_tombstone(&value).map_err(|cause| records::unreadable(&key, &cause))?))
    };
    let found = records::range(overlay, &from, &end, limit.saturating_add(1))?;
    found.into_iter().filter(|(key, _)| after.is_none() || *key != from).take(limit).map(decode).collect()
}

/// Records a decision, and returns the tombstone if there is one.
pub(super) fn decide(
    overlay: &mut Overlay<'_>,
    id: TombstoneId,
    decision: Decision,
) -> Result<Option<Tombstone>, StoreError> {
    let decided = read(overlay, id)?.map(|tombstone| Tombstone { decision: Some(decision), ..tombstone });
    decided.iter().for_each(|tombstone| save(overlay, id, tombstone));
    Ok(decided)
}

impl Tombstone {
    pub(crate) fn mark(&self, id: TombstoneId) -> SentBy {
        SentBy { sender: id.sender, sent: self.sent }
    }
}

impl OutgoingMessage {
    pub(super) fn is_notice(&self) -> bool {
        self.more.as_ref().is_some_and(|more| more.sent_by == Some(NOTICE_MARK))
    }
}

impl State {
    /// Records a marked message that is consumed without a journal, or enters an outgoing queue. The copies of a topic's
    /// message stand for it, and a temporary queue is gone before a repair.
    pub(super) fn write_tombstone(
        &mut self,
        overlay: &mut Overlay<'_>,
        at: Timestamp,
        (queue, message): (QueueId, MessageId),
        SentBy { sender, sent }: SentBy,
        batch: Option<u64>,
    ) -> Result<(), StoreError> {
        let is_passing = match self.outgoing(queue) {
            Some(outgoing) => outgoing.name.is_all_temporary() && self.level < FORWARDED_ORPHANS_LEVEL,
            None => batch.is_none() && (queue.is_temporary() || self.topics().contains(&queue)),
        };
        if self.level < TOMBSTONES_LEVEL || is_passing || sender == SenderId::UNKNOWN {
            return Ok(());
        }
        let id = TombstoneId { sender, message };
        if let Some((_, Key::Tombstone(oldest))) = self.tombstones.push(overlay, at, &Key::Tombstone(id))?
            && !self.is_needed(overlay, oldest)?
        {
            records::delete(overlay, &Key::Tombstone(oldest));
        }
        // A dead letter that returns to its outgoing queue may have had a notice.
        let earlier = if self.lost_senders.may_include(sender) { read(overlay, id)? } else { None };
        let notice = earlier.filter(|it| it.queue == queue).map_or(Notice::Release, |it| it.notice);
        save(overlay, id, &Tombstone { at, queue, sent, decision: None, notice, batch });
        Ok(())
    }

    /// Whether a repair may still read the tombstone.
    fn is_needed(&self, overlay: &Overlay<'_>, id: TombstoneId) -> Result<bool, StoreError> {
        Ok(self.lost_senders.may_include(id.sender)
            && (self.lost_senders.get(overlay, id.sender)?.is_some()
                || id.sender.is_batch() && !lost_inputs(overlay, id.sender)?.is_empty()
                || read(overlay, id)?.is_some_and(|it| it.notice == Notice::Hold)))
    }

    /// At most `limit` tombstones whose senders may be lost.
    pub(crate) fn tombstones(
        &self,
        overlay: &Overlay<'_>,
        after: Option<TombstoneId>,
        limit: usize,
    ) -> Result<Vec<(TombstoneId, Tombstone)>, StoreError> {
        self.lost_senders.span().map_or(Ok(Vec::new()), |span| of_senders(overlay, span, after, limit))
    }

    pub(super) fn apply_decide_gone(
        &mut self,
        overlay: &mut Overlay<'_>,
        resource: &ResourceName,
        id: TombstoneId,
        decision: Decision,
    ) -> Result<(), StoreError> {
        let mark = read(overlay, id)?.map(|tombstone| tombstone.mark(id));
        if self.lost_sender(overlay, mark, Some(resource))?.is_some()
            && let Some(Tombstone { queue, sent, .. }) = decide(overlay, id, decision)?
            && let Some(send) = sent.id()
        {
            let is_undone = decision == Decision::Discard && queue.is_outgoing();
            let state = if is_undone { SendState::Discarded } else { SendState::Accepted };
            change_send(overlay, send, |record| record.state = state)?;
        }
        Ok(())
    }

    /// The notice that the remote of a forwarded message lacks.
    pub(crate) fn due_notice(
        &self,
        overlay: &Overlay<'_>,
        id: TombstoneId,
        tombstone: &Tombstone,
    ) -> Result<Option<Notice>, StoreError> {
        let notice = match tombstone.decision {
            _ if self.outgoing(tombstone.queue).is_none() => return Ok(None),
            Some(Decision::Discard) => Notice::Discard,
            None if self.holds_for(overlay, Some(tombstone.mark(id)))? => Notice::Hold,
            Some(Decision::Deliver) | None => Notice::Release,
        };
        Ok((notice != tombstone.notice).then_some(notice))
    }

    /// The name of the outgoing queue for the notices about this message. It is not the message's own queue, in which a
    /// held message would hold them up (P43).
    pub(crate) fn notices_queue(
        &self,
        overlay: &Overlay<'_>,
        id: TombstoneId,
    ) -> Result<Option<QueueName>, StoreError> {
        let outgoing = read(overlay, id)?.and_then(|tombstone| self.outgoing(tombstone.queue));
        Ok(outgoing.and_then(|outgoing| QueueName::new(NOTICES_QUEUE).ok()?.at(&outgoing.remote)))
    }

    pub(super) fn apply_notify(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        ids: &[TombstoneId],
    ) -> Result<(), StoreError> {
        let mut due = BTreeMap::<_, Vec<MessageId>>::new();
        for id in ids.iter().copied() {
            if let Some(tombstone) = read(overlay, id)?
                && let Some(notice) = self.due_notice(overlay, id, &tombstone)?
                && let Some(queue) = self.notices_queue(overlay, id)?.and_then(|name| self.queues.named(&name))
                && let Some(outgoing) = self.outgoing(tombstone.queue)
            {
                due.entry((queue, outgoing.name.to_string(), notice)).or_default().push(id.message);
                save(overlay, id, &Tombstone { notice, ..tombstone });
            }
        }
        for ((queue, label, notice), ids) in due {
            for ids in ids.chunks(IDS_PER_NOTICE_MAX) {
                let message = StoredMessage {
                    id: self.generated_id(),
                    properties: Properties { label: label.clone(), ..Properties::default() },
                    body: Body::Inline(notice.body(ids).into()),
                    sent_at: now,
                    arrived_at: now,
                    dead_letter: None,
                    dead_attempts: 0,
                    dead_abandoned: 0,
                    more: More { sent_by: Some(NOTICE_MARK), ..More::default() }.boxed(),
                };
                self.generate(queue, message);
            }
        }
        Ok(())
    }

    /// Records what a remote holds, after it has accepted this message.
    pub(super) fn notice_accepted(&mut self, overlay: &mut Overlay<'_>, message: &StoredMessage) {
        if message.sent_by() == Some(NOTICE_MARK)
            && self.level >= FORWARDED_ORPHANS_LEVEL
            && let Body::Inline(body) = &message.body
            && let Some((notice, ids)) = Notice::parse(body)
        {
            for key in ids.into_iter().map(Key::HeldAtRemote) {
                match notice {
                    Notice::Hold => records::put(overlay, &key, codec::presence()),
                    Notice::Release | Notice::Discard => records::delete(overlay, &key),
                }
            }
            self.promoted.has_changed_senders = true;
        }
    }

    /// Whether a message of an outgoing queue is held, and its remote does not know that yet.
    pub(super) fn awaits_notice(
        &self,
        store: &dyn Store,
        place: &MessageKey,
        message: &StoredMessage,
    ) -> Result<bool, StoreError> {
        Ok(self.is_held_for_sender(store, place, message)?
            && records::get(&Overlay::new(store), &Key::HeldAtRemote(message.id), |_| Ok(()))?.is_none())
    }

    /// Applies a notice that has arrived from `source`.
    pub(super) fn take_notice(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        source: Uuid,
        body: &[u8],
    ) -> Result<(), StoreError> {
        let Some((notice, ids)) = Notice::parse(body) else { return Ok(()) };
        let senders = Vec::from_iter(ids.into_iter().map(|id| remote_sender(source, id)));
        let applies =
            [(held_by_sources(), notice != Notice::Release), (discarded_by_sources(), notice == Notice::Discard)];
        for (resource, is_lost) in applies {
            let (lost, kept) = if is_lost { (&senders[..], &[][..]) } else { (&[][..], &senders[..]) };
            let lost = lost.iter().map(|id| LostCommit::new(*id, None)).collect();
            self.apply_senders(overlay, now, &resource, (lost, kept))?;
        }
        Ok(())
    }

    /// Whether a source has given notice of a lost sender.
    pub(crate) fn has_notices(&self, overlay: &Overlay<'_>) -> Result<bool, StoreError> {
        let end = Key::LostSender(SenderId { coordinator: REMOTE_COORDINATORS_END, epoch: 0, sequence: 0 });
        Ok(!records::range(overlay, &Key::LostSender(SenderId::UNKNOWN), &end, 1)?.is_empty())
    }
}
