//! Queue journals: `orders+journal` retains the messages that were received from `orders`, and
//! `orders@berlin+journal` those that have reached berlin.

use handfast_mutants::{Mutant, is};
use handfast_protocol::{QueuePart, Settings, Timestamp, Xid};
use handfast_store::{Overlay, Store, StoreError};

use super::keys::Key;
use super::messages::RemovableMessage;
use super::{State, records};
use crate::limits::{DEFAULT_JOURNALS_LEVEL, JOURNALED_AT_ONCE_BYTES_MAX};
use crate::{Grouping, MessageKey, More, QueueId, StoredMessage, codec};

/// The commit that consumes messages.
pub(super) struct Consumer<'a> {
    xid: &'a Xid,
    /// Whether a database, a service or another coordinator takes part.
    has_resources: bool,
    /// The bytes that it has moved to default journals.
    journaled: u64,
    /// See [`State::inherit_mark`].
    pub batch: Option<u64>,
}

impl Consumer<'_> {
    pub fn new(xid: &Xid, has_resources: bool) -> Consumer<'_> {
        Consumer { xid, has_resources, journaled: 0, batch: None }
    }

    fn has_room_for(&mut self, message: &RemovableMessage) -> bool {
        self.journaled += message.inline_size();
        self.journaled <= JOURNALED_AT_ONCE_BYTES_MAX && !is(Mutant::KeepsNoDefaultJournal)
    }
}

impl State {
    /// Removes a message whose receive has committed, or moves it to the queue's journal. Returns its key in the
    /// journal.
    pub(super) fn consume(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        commit: &mut Consumer<'_>,
        message: &RemovableMessage,
    ) -> Result<Option<MessageKey>, StoreError> {
        let (key, xid, queue) = (&message.key, commit.xid, self.queues.received_from(message.key.queue));
        let is_journaled = queue.has_journal()
            || commit.has_resources && queue.has_default_journal(self.level) && commit.has_room_for(message);
        if message.is_replayed {
            self.end_replayed(overlay, key, commit.has_resources.then_some(xid))?;
        }
        // A source takes its forwarded orphans for held, so a consumed one must stay listed when its journal drops it.
        if let Some(mark) =
            message.held_with.filter(|mark| !is_journaled || mark.sender.is_remote() || commit.batch.is_some())
        {
            self.write_tombstone(overlay, now, (key.queue, message.id), mark, commit.batch)?;
        }
        if is_journaled || message.has_options {
            let stored = records::must_get(overlay, &Key::Message(*key), codec::decode_message)?;
            self.acknowledge_receive(overlay, now, key, &stored)?;
            if is_journaled {
                return self.journal(overlay, now, xid.to_string(), key, stored).map(Some);
            }
        }
        self.discard(overlay, message).map(|()| None)
    }

    /// Moves the message to the journal, so it exists in exactly one queue (Q9). It cannot expire or be dead-lettered
    /// there, and is never acknowledged again.
    pub(super) fn journal(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        transaction: String,
        key: &MessageKey,
        message: StoredMessage,
    ) -> Result<MessageKey, StoreError> {
        let journal = self.queues.part(overlay, now, key.queue, QueuePart::Journal);
        self.shift(overlay, key, message, journal, |message| {
            message.dead_letter = None;
            let more = message.more.get_or_insert_default();
            (more.received_at, more.transaction, more.grouping) = (Some(now), Some(transaction), Grouping::Numbers);
            more.options.ask_for_no_acknowledgments();
            (more.acknowledge_queue, more.options.trace_to, more.trace_queue) = (None, None, None);
            (more.replayed, more.left) = (None, None);
            more.discards_sends_in.take_if(|_| !is(Mutant::JournalsDiscarding));
        })
    }

    /// A mutant that copies messages to the journal when their transaction is prepared, while they are still in their
    /// queue.
    pub(super) fn journal_early(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        xid: &Xid,
        received: &[RemovableMessage],
    ) -> Result<(), StoreError> {
        if !is(Mutant::JournalsAtReceive) {
            return Ok(());
        }
        for RemovableMessage { key, .. } in received {
            if !self.queues.get(key.queue).is_some_and(|entry| entry.record.has_journal()) {
                continue;
            }
            let mut message = records::must_get(overlay, &Key::Message(*key), codec::decode_message)?;
            let journal = self.queues.part(overlay, now, key.queue, QueuePart::Journal);
            message.more =
                More { received_at: Some(now), transaction: Some(xid.to_string()), ..More::default() }.boxed();
            self.place(overlay, journal, &message)?;
        }
        Ok(())
    }

    /// Call this before the feature level rises to `level`. A journal that has messages but no period was turned off by
    /// its user. It stays off, because the default period would remove those messages.
    pub(super) fn keep_journals_off(&mut self, overlay: &mut Overlay<'_>, level: u16) {
        if self.level >= DEFAULT_JOURNALS_LEVEL {
            return;
        }
        let is_used = |journal: &QueueId| self.queues.open_for_use(*journal).is_some_and(|it| it.record.messages > 0);
        let queues = self.journals().filter(is_used).filter_map(|journal| self.queue(journal.whole()));
        let changed = queues.filter(|queue| queue.has_default_journal(level)).map(|it| (it.id, it.modified_at));
        let off = Settings::new().set("journal", "none").expect("it is a setting");
        for (queue, modified_at) in Vec::from_iter(changed) {
            self.queues.set(overlay, modified_at, queue, &off);
        }
    }

    /// Sets the time span of the commits that databases are reported to have lost. The host derives it from its state.
    pub fn set_lost_span(&mut self, span: Option<(Timestamp, Timestamp)>) {
        self.lost_span.0 = span;
    }

    pub fn lost_span(&self) -> Option<(Timestamp, Timestamp)> {
        self.lost_span.0
    }

    /// When the oldest message in the queue's journal was received.
    pub fn journaled_since(&self, store: &dyn Store, queue: QueueId) -> Result<Option<Timestamp>, StoreError> {
        let priority_level = MessageKey::priority_level_of(handfast_protocol::Priority::default());
        self.first_came_at(store, MessageKey { queue: queue.with(QueuePart::Journal), priority_level, sequence: 0 })
    }

    /// The journals that were ever used.
    pub fn journals(&self) -> impl Iterator<Item = QueueId> {
        let ids = self.queues.all().map(|entry| entry.record.id);
        ids.filter(|id| id.part() == Some(QueuePart::Journal))
    }
}
