//! Applies the ordered replay (Q62), and counts the messages that return from a journal to its queue (Q63).

use handfast_mutants::{Mutant, is};
use handfast_protocol::{GlobalId, QueuePart, Timestamp, Xid};
use handfast_store::{Overlay, Store, StoreError};

use super::keys::Key;
use super::repeats::change_send;
use super::{State, records};
use crate::limits::{ORDERED_REPLAYS_LEVEL, ORPHANS_LEVEL, REPLAYED_KEPT};
use crate::orphans::{LostCommit, SendState};
use crate::replay::{OrderedReplay, ReplayCommand, ReplayCounts, ReplayMark};
use crate::{Done, MessageKey, QueueId, StoredMessage, codec};

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Replays {
    /// The number of the next replayed message.
    count: u64,
    ordered: Option<OrderedReplay>,
    /// Set only while a command is applied.
    is_changed: bool,
}

impl Replays {
    pub(super) fn open(overlay: &Overlay<'_>) -> Result<Replays, StoreError> {
        let stored = records::get(overlay, &Key::Replays, |bytes| codec::decode_replays(bytes))?;
        let (count, ordered) = stored.unwrap_or_default();
        Ok(Replays { count, ordered, is_changed: false })
    }

    #[inline]
    pub(super) fn is_idle(&self) -> bool {
        self.ordered.is_none() && !self.is_changed
    }

    fn change_ordered(&mut self) -> Option<&mut OrderedReplay> {
        self.is_changed |= self.ordered.is_some();
        self.ordered.as_mut()
    }
}

fn read_counts(overlay: &Overlay<'_>, key: &Key) -> Result<Option<ReplayCounts>, StoreError> {
    records::get(overlay, key, |bytes| codec::decode_replay_counts(bytes))
}

/// Returns the position of the replay's first message, and drops the numbers before it.
fn next_in_order(overlay: &Overlay<'_>, replay: &mut OrderedReplay) -> Result<Option<MessageKey>, StoreError> {
    while let Some(range) = replay.numbers.first() {
        let found = records::range(overlay, &Key::ReplayOrder(range.start), &Key::ReplayOrder(range.end), 1)?.pop();
        if let Some((key @ Key::ReplayOrder(number), value)) = found {
            replay.numbers[0].start = number;
            return codec::decode_message_key(&value).map(Some).map_err(|cause| records::unreadable(&key, &cause));
        }
        if replay.is_filling(range) {
            break;
        }
        replay.numbers.remove(0);
    }
    Ok(None)
}

impl State {
    #[inline]
    pub fn ordered_replay(&self) -> Option<&OrderedReplay> {
        self.replays.ordered.as_ref()
    }

    /// Whether the queue delivers only the next message of the ordered replay.
    #[inline]
    pub fn is_replaying(&self, queue: QueueId) -> bool {
        self.ordered_replay().is_some_and(|replay| replay.queues.contains(&queue) && !is(Mutant::ReplaysBehindBacklog))
    }

    pub fn replay_counts(&self, store: &dyn Store, id: GlobalId, queue: QueueId) -> Result<ReplayCounts, StoreError> {
        self.counts_in(&Overlay::new(store), id, queue)
    }

    pub(super) fn counts_in(
        &self,
        overlay: &Overlay<'_>,
        id: GlobalId,
        queue: QueueId,
    ) -> Result<ReplayCounts, StoreError> {
        Ok(read_counts(overlay, &Key::ReplayCounts(id, queue))?.unwrap_or_default())
    }

    /// Returns the positions of the messages that it has added.
    pub(super) fn apply_replay(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        command: ReplayCommand,
    ) -> Result<Done, StoreError> {
        let mut places = Vec::new();
        self.replays.is_changed = true;
        match command {
            ReplayCommand::Begin { resource, queues } => {
                let replay = self.replays.ordered.get_or_insert_default();
                replay.begin(resource, self.replays.count);
                let is_ordinary = |queue: &QueueId| queue.part().is_none() && !queue.is_temporary();
                replay.queues.extend(queues.into_iter().filter(is_ordinary));
            }
            ReplayCommand::Add { messages } => {
                for key in &messages {
                    places.extend(self.add_to_replay(overlay, now, key)?);
                }
            }
            ReplayCommand::Seal { resource } => {
                let sealed = self.replays.ordered.as_mut().and_then(|replay| replay.resources.get_mut(&resource));
                sealed.into_iter().for_each(|is_sealed| *is_sealed = true);
            }
            ReplayCommand::Cancel => self.replays.ordered = None,
            ReplayCommand::Senders { resource, lost, kept } => {
                self.apply_senders(overlay, now, &resource, (lost, &kept))?;
            }
            ReplayCommand::Decide { resource, messages, decision } => {
                messages
                    .iter()
                    .try_for_each(|place| self.apply_decision(overlay, now, (&resource, place), decision))?;
            }
            ReplayCommand::Locate { messages } => messages.into_iter().try_for_each(|key| self.locate(overlay, key))?,
            ReplayCommand::Accept { sends, .. } => {
                let accept = |id| change_send(overlay, id, |record| record.state = SendState::Accepted);
                sends.into_iter().try_for_each(accept)?;
            }
            ReplayCommand::DecideGone { resource, messages, decision } => {
                messages.into_iter().try_for_each(|id| self.apply_decide_gone(overlay, &resource, id, decision))?;
            }
            ReplayCommand::Notify { messages } => self.apply_notify(overlay, now, &messages)?,
        }
        Ok(Done::Committed(places))
    }

    fn add_to_replay(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        key: &MessageKey,
    ) -> Result<Option<MessageKey>, StoreError> {
        let (queue, number) = (key.queue.whole(), self.replays.count);
        let is_free = key.queue.part() == Some(QueuePart::Journal) && self.branches.holder(key).is_none();
        let is_open = self.queues.open_for_use(queue).is_some() && !queue.is_outgoing();
        let message = self.read_message(overlay, key)?.filter(|message| message.journaled_by().is_some());
        let replay = self.replays.ordered.as_mut().filter(|replay| is_free && is_open && !replay.is_sealed());
        let (Some(mut message), Some(replay)) = (message, replay) else { return Ok(None) };
        replay.waiting += 1;
        replay.queues.insert(queue);
        self.compare_replay(overlay, &message)?;
        message.more.get_or_insert_default().discards_sends_in = Some(queue);
        let place = self.shift_as_new(overlay, now, key, message, queue)?;
        records::put(overlay, &Key::ReplayOrder(number), codec::encode_message_key(&place));
        Ok(Some(place))
    }

    /// Marks and counts a message that moves from `from` to `queue`, if that takes it from a journal to its own queue.
    pub(super) fn note_replayed(
        &mut self,
        overlay: &mut Overlay<'_>,
        (from, queue): (QueueId, QueueId),
        message: &mut StoredMessage,
    ) -> Result<(), StoreError> {
        let returns = from == queue.with(QueuePart::Journal) && self.level >= ORDERED_REPLAYS_LEVEL;
        let Some(transaction) = returns.then(|| message.journaled_by()).flatten() else { return Ok(()) };
        let number = self.replays.count;
        (self.replays.count, self.replays.is_changed) = (number + 1, true);
        let slot = Key::ReplaySlot(number % REPLAYED_KEPT);
        if number >= REPLAYED_KEPT {
            let (oldest, its_queue) = records::must_get(overlay, &slot, |bytes| codec::decode_replay_slot(bytes))?;
            records::delete(overlay, &Key::ReplayCounts(oldest, its_queue));
        }
        records::put(overlay, &slot, codec::encode_replay_slot(transaction, queue));
        let key = Key::ReplayCounts(transaction, queue);
        let counts = read_counts(overlay, &key)?.unwrap_or_default();
        let counts = ReplayCounts { returned: counts.returned + 1, ..counts };
        records::put(overlay, &key, codec::encode_replay_counts(counts));
        message.more.get_or_insert_default().replayed = Some(Box::new(ReplayMark { transaction, queue, number }));
        Ok(())
    }

    /// Counts a marked message that is consumed or destroyed. `by` is its branch, if that has other resources.
    pub(super) fn end_replayed(
        &mut self,
        overlay: &mut Overlay<'_>,
        place: &MessageKey,
        by: Option<&Xid>,
    ) -> Result<(), StoreError> {
        let Some(message) = self.read_message(overlay, place)? else { return Ok(()) };
        let Some(mark) = message.more.and_then(|more| more.replayed) else { return Ok(()) };
        let key = Key::ReplayCounts(mark.transaction, mark.queue);
        if let Some(mut counts) = read_counts(overlay, &key)? {
            match by {
                Some(_) if mark.queue == place.queue => counts.consumed += 1,
                _ => {
                    counts.returned = counts.returned.saturating_sub(1);
                    // Its handler has refused it, and the operator agrees, so it is not missing.
                    counts.discarded += u64::from(message.dead_letter.is_some() && self.level >= ORPHANS_LEVEL);
                }
            }
            records::put(overlay, &key, codec::encode_replay_counts(counts));
            by.into_iter().try_for_each(|by| self.note_repeated(overlay, mark.transaction, by))?;
        }
        if let Some(replay) = self.replays.change_ordered().filter(|replay| replay.next == Some(*place)) {
            replay.committing = by.cloned().filter(|_| !is(Mutant::ReplaysPastUncommitted));
        }
        Ok(())
    }

    /// Takes a marked message out of the order, because it leaves its queue for any reason.
    pub(super) fn leave_replay(&mut self, overlay: &mut Overlay<'_>, place: &MessageKey) -> Result<(), StoreError> {
        let Some(ReplayMark { number, .. }) = self.replay_mark(overlay, place)? else { return Ok(()) };
        if records::get(overlay, &Key::ReplayOrder(number), |_| Ok(()))?.is_some() {
            records::delete(overlay, &Key::ReplayOrder(number));
            let is_its = |replay: &&mut OrderedReplay| replay.numbers.iter().any(|range| range.contains(&number));
            if let Some(replay) = self.replays.change_ordered().filter(is_its) {
                replay.waiting -= 1;
            }
        }
        Ok(())
    }

    pub(super) fn replay_mark(
        &self,
        overlay: &Overlay<'_>,
        place: &MessageKey,
    ) -> Result<Option<ReplayMark>, StoreError> {
        Ok(self.read_message(overlay, place)?.and_then(|message| message.more?.replayed).map(|mark| *mark))
    }

    /// Whether the message is held although its sender has had its replay (Q80). If a second restore has lost the
    /// sender, the message keeps its turn until that is replayed too.
    fn gives_up_turn(&self, overlay: &Overlay<'_>, place: &MessageKey) -> Result<bool, StoreError> {
        let mark = self.read_removable(overlay, place)?.and_then(|message| message.held_with);
        let lost = self.lost_sender(overlay, mark, None)?.filter(|_| !is(Mutant::DeliversOrphans));
        let Some(LostCommit { id, received }) = lost.map(|lost| lost.commit) else { return Ok(false) };
        for (queue, _) in &received {
            if read_counts(overlay, &Key::ReplayCounts(id, *queue))?.is_some() {
                return Ok(true);
            }
        }
        Ok(received.is_empty())
    }

    /// Finds the next message after a command, or ends the ordered replay, and stores what has changed.
    pub(super) fn advance_replay(&mut self, overlay: &mut Overlay<'_>) -> Result<(), StoreError> {
        let Replays { ordered, is_changed, .. } = &mut self.replays;
        let released = ordered.as_mut().and_then(|replay| replay.committing.take_if(|xid| !self.branches.holds(xid)));
        if !std::mem::take(is_changed) && released.is_none() {
            return Ok(());
        }
        while let Some(replay) = &mut self.replays.ordered {
            replay.next = next_in_order(overlay, replay)?;
            let Some(next) = replay.next.filter(|_| replay.committing.is_none()) else { break };
            if !self.gives_up_turn(overlay, &next)? {
                break;
            }
            self.leave_replay(overlay, &next)?;
        }
        let Replays { count, ordered, is_changed } = &mut self.replays;
        *is_changed = false;
        ordered.take_if(|replay| replay.is_sealed() && replay.next.is_none() && replay.committing.is_none());
        records::put(overlay, &Key::Replays, codec::encode_replays(*count, ordered.as_ref()));
        Ok(())
    }
}
