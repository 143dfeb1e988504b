//! Keeps the messages of lost senders from receives (Q79), and finds them for the report of a loss.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use handfast_protocol::{GlobalId, MessageId, QueueName, QueuePart, ResourceName, Timestamp};
use handfast_store::{Overlay, StoreError};

use super::Manager;
use super::context::StepContext;
use super::limits::{SENDER_SEARCH_BYTES, SENDER_SEARCH_MESSAGES};
use super::moves::arrived_between;
use super::purge::full_range;
use super::window::predecessor;
use crate::codec::Receipt;
use crate::limits::ORPHANS_LEVEL;
use crate::orphans::{LostSender, SendState, Sent, SentBy};
use crate::state::State;
use crate::tombstone::TombstoneId;
use crate::{MessageKey, QueueId, StoredMessage};

/// A message that a lost commit has sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeldMessage {
    /// `None` if it was consumed without a journal, or has left for another server.
    pub place: Option<MessageKey>,
    pub id: MessageId,
    pub queue: QueueName,
    pub label: String,
    pub sent_at: Timestamp,
    pub sender: GlobalId,
    /// Whether it is in a journal, and the commit that has received it is lost too.
    pub is_consumer_lost: bool,
    /// Whether it has left a journal for a replay.
    pub is_returned: bool,
    pub sent: Sent,
    pub is_sender_replayed: bool,
    /// Whether that replay has sent a replacement (Q90).
    pub is_changed: bool,
    pub tombstone: Option<TombstoneId>,
    /// Whether it has left for a remote, which holds it, and reports it itself if it was consumed (P231).
    pub is_forwarded: bool,
}

impl HeldMessage {
    /// Whether it has been consumed, and that work exists.
    pub fn has_effect(&self) -> bool {
        let is_consumed = |place: MessageKey| place.queue.part() == Some(QueuePart::Journal) && !self.is_consumer_lost;
        !self.is_forwarded && self.place.is_none_or(is_consumed)
    }
}

/// The results of one step of a search through all queues.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HeldPage {
    pub messages: Vec<HeldMessage>,
    /// The position after which the search continues.
    pub next: Option<MessageKey>,
}

/// The results of one step of a search through the tombstones (Q92).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GonePage {
    /// Those that nobody has decided about.
    pub messages: Vec<HeldMessage>,
    /// Those of any resource whose remotes lack a notice.
    pub unnoticed: Vec<TombstoneId>,
    /// The tombstone after which the search continues.
    pub next: Option<TombstoneId>,
}

/// A lost commit, as the ring has it (Q78).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoggedCommit {
    pub id: GlobalId,
    pub at: Timestamp,
    /// The number of messages from each queue.
    pub received: BTreeMap<QueueId, u32>,
}

/// The results of one step of a search through the ring.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LoggedPage {
    pub commits: Vec<LoggedCommit>,
    /// The number of the record at which the search continues.
    pub next: Option<u64>,
    /// Whether the ring may have dropped records that the step was to read.
    pub has_gap: bool,
}

impl Manager {
    /// Whether a search must skip the message. It then starts anew when a sender has been repaired.
    #[inline]
    pub(super) fn skips_for_sender(
        &mut self,
        cx: &StepContext<'_>,
        place: MessageKey,
        message: &StoredMessage,
    ) -> Result<bool, StoreError> {
        let is_held = cx.state.is_held_for_sender(cx.store, &place, message)?;
        if is_held {
            self.skipped_for_senders.insert(place.queue);
            self.forget_returned(&place);
        }
        Ok(is_held)
    }

    #[cold]
    pub(super) fn senders_changed(&mut self, state: &State) {
        self.has_changed_senders = true;
        std::mem::take(&mut self.skipped_for_senders).into_iter().for_each(|queue| self.keys_reordered(queue));
        for queue in Vec::from_iter(self.peeks.iter().map(|(_, peek)| peek.queue)) {
            self.peeks.recheck(queue);
            self.dirty_queues.insert(queue);
        }
        let outgoing = state.queues_from(QueueId::outgoing(0)).take_while(|record| record.id.is_outgoing());
        self.dirty_queues.extend(outgoing.filter(|record| record.messages > 0).map(|record| record.id));
    }
}

pub(super) fn find_held(
    cx: &StepContext<'_>,
    resource: &ResourceName,
    since: Option<Timestamp>,
    after: Option<MessageKey>,
) -> Result<HeldPage, StoreError> {
    let (mut page, mut read, mut bytes) = (HeldPage::default(), Vec::new(), 0);
    let queues = cx.state.queues_from(after.map_or(QueueId(0), |after| after.queue));
    for record in queues.filter(|record| record.messages > 0).take_while(|_| cx.state.has_lost_senders()) {
        let since = since.filter(|_| record.id.part() == Some(QueuePart::Journal));
        let first = arrived_between(cx, record, since, None)?.front().map_or(full_range(record.id).1, |it| it.0);
        let after = after.filter(|after| after.queue == record.id).max(predecessor(first));
        cx.state.scan(cx.store, record.id, after, usize::MAX, usize::MAX, &mut |place, message| {
            bytes += message.properties.size() + message.body.inline_len() as u64;
            read.push((record, place, message));
            page.next = (read.len() >= SENDER_SEARCH_MESSAGES || bytes >= SENDER_SEARCH_BYTES).then_some(place);
            if page.next.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        if page.next.is_some() {
            break;
        }
    }
    let overlay = Overlay::new(cx.store);
    for (record, place, message) in read {
        let Some(mark) = message.sent_by() else { continue };
        let Some((lost, is_sender_replayed, state)) = lost_at(cx, &overlay, resource, mark)? else { continue };
        page.messages.push(HeldMessage {
            place: Some(place),
            id: message.id,
            queue: record.name.clone(),
            sent_at: message.sent_at,
            sender: lost.commit.id,
            is_consumer_lost: cx.state.is_consumer_lost(&overlay, &message)?,
            is_returned: message.more.as_ref().is_some_and(|more| more.replayed.is_some()),
            sent: mark.sent,
            is_sender_replayed,
            is_changed: state == SendState::Changed,
            tombstone: None,
            is_forwarded: place.queue.part() == Some(QueuePart::Journal) && place.queue.whole().is_outgoing(),
            label: message.properties.label,
        });
    }
    Ok(page)
}

/// The sends of these lost commits that nobody has repeated or decided about, wherever their messages are (Q78).
pub(super) fn find_sent(
    cx: &StepContext<'_>,
    resource: &ResourceName,
    transactions: &[GlobalId],
    span: (Option<Timestamp>, Option<Timestamp>),
) -> Result<HeldPage, StoreError> {
    let (mut page, overlay) = (HeldPage::default(), Overlay::new(cx.store));
    for receipt in cx.state.receipts(&overlay, transactions, span)? {
        for send in receipt.sends.iter().flatten() {
            let mark = SentBy { sender: receipt.transaction.into(), sent: send.sent() };
            if let Some((lost, is_sender_replayed, SendState::Open | SendState::Superseded)) =
                lost_at(cx, &overlay, resource, mark)?
                && let Some(record) = cx.state.queue(send.queue)
            {
                page.messages.push(HeldMessage {
                    place: None,
                    id: cx.state.own_id(send.ordinal),
                    queue: record.name.clone(),
                    label: String::new(),
                    sent_at: receipt.at,
                    sender: lost.commit.id,
                    is_consumer_lost: false,
                    is_returned: false,
                    sent: mark.sent,
                    is_sender_replayed,
                    is_changed: false,
                    tombstone: None,
                    is_forwarded: false,
                });
            }
        }
    }
    Ok(page)
}

pub(super) fn find_gone(
    cx: &StepContext<'_>,
    resource: &ResourceName,
    after: Option<TombstoneId>,
) -> Result<GonePage, StoreError> {
    let (mut page, overlay) = (GonePage::default(), Overlay::new(cx.store));
    let found = cx.state.tombstones(&overlay, after, SENDER_SEARCH_MESSAGES)?;
    page.next = found.last().map(|(id, _)| *id).filter(|_| found.len() == SENDER_SEARCH_MESSAGES);
    for (id, tombstone) in found {
        page.unnoticed.extend(cx.state.due_notice(&overlay, id, &tombstone)?.map(|_| id));
        if tombstone.decision.is_none()
            && let Some((lost, is_sender_replayed, state)) = lost_at(cx, &overlay, resource, tombstone.mark(id))?
            && let Some(record) = cx.state.queue(tombstone.queue)
        {
            page.messages.push(HeldMessage {
                place: None,
                id: id.message,
                queue: record.name.clone(),
                label: String::new(),
                sent_at: tombstone.at,
                sender: lost.commit.id,
                is_consumer_lost: false,
                is_returned: false,
                sent: tombstone.sent,
                is_sender_replayed,
                is_changed: state == SendState::Changed,
                tombstone: Some(id),
                is_forwarded: tombstone.queue.is_outgoing(),
            });
        }
    }
    Ok(page)
}

pub(super) fn find_lost(
    cx: &StepContext<'_>,
    resource: &ResourceName,
    since: Timestamp,
    first: Option<u64>,
) -> Result<LoggedPage, StoreError> {
    let (mut page, overlay, mut previous) = (LoggedPage::default(), Overlay::new(cx.store), None);
    let first = first.map_or_else(|| cx.state.first_receipt_since(&overlay, Some(since)), Ok)?;
    page.has_gap = (1..=cx.state.oldest_receipt()).contains(&first) || cx.state.level() < ORPHANS_LEVEL;
    for (read, receipt) in cx.state.receipts_from(&overlay, first).enumerate() {
        let Receipt { number, at, transaction: id, messages, .. } = receipt?;
        // The records of a commit are consecutive, and a page has all of them.
        if previous.replace(id) != Some(id) {
            if read >= SENDER_SEARCH_MESSAGES {
                page.next = Some(number);
                break;
            }
            let new = LoggedCommit { id, at, received: BTreeMap::new() };
            page.commits.extend(cx.state.has_lost(&overlay, resource, id)?.then_some(new));
        }
        if let Some(commit) = page.commits.last_mut().filter(|commit| commit.id == id) {
            messages.iter().for_each(|(queue, _)| *commit.received.entry(*queue).or_default() += 1);
        }
    }
    Ok(page)
}

/// The commit that the resource has lost and that holds a message with this mark, and what its replay has done.
fn lost_at(
    cx: &StepContext<'_>,
    overlay: &Overlay<'_>,
    resource: &ResourceName,
    mark: SentBy,
) -> Result<Option<(LostSender, bool, SendState)>, StoreError> {
    let Some(lost) = cx.state.lost_sender(overlay, Some(mark), Some(resource))? else { return Ok(None) };
    let (is_replayed, state) = cx.state.replay_of(overlay, &lost, mark.sent)?;
    Ok(Some((lost, is_replayed, state)))
}
