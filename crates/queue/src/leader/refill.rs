//! Extends a queue's window with the messages beyond its frontier. Where messages are listed, it reads the `First`
//! index, so that a search passes one entry for each held key and never a backlog.

use handfast_store::StoreError;

use super::Manager;
use super::context::StepContext;
use super::dispatch::Search;
use super::queues::scan;
use super::window::{Window, WindowEntry, predecessor};
use crate::{MessageKey, StoredMessage};

impl Manager {
    /// Returns `false` if the queue has no further messages, or the window is full.
    pub(super) fn refill(&mut self, cx: &mut StepContext<'_>, search: &mut Search) -> Result<bool, StoreError> {
        let queue = search.queue;
        let (is_complete, is_full, frontier) =
            self.ready.edit(queue, |window| (window.is_complete(), window.delays_full(), window.frontier()));
        if is_complete || is_full && (search.in_order || !self.may_set_aside(queue)) {
            return Ok(false);
        }
        let record = cx.state.queue(queue);
        for priority_level in frontier.map_or(0, |key| key.priority_level)..8 {
            let (Some(record), at) = (record, usize::from(priority_level)) else { break };
            let passed = frontier.filter(|key| key.priority_level == priority_level);
            let sequence = passed.map_or(0, |key| key.sequence.saturating_add(1)).max(record.head[at]);
            let end = record.next_sequence[at];
            let listed_from = cx.state.listed_from(queue, priority_level).unwrap_or(end);
            let place = |sequence| MessageKey { queue, priority_level, sequence };
            if sequence < listed_from.min(end)
                && self.refill_unlisted(cx, search, place(sequence), place(listed_from))?
                || listed_from < end && self.refill_listed(cx, search, place(sequence.max(listed_from)))?
            {
                return Ok(true);
            }
        }
        self.ready.edit(queue, Window::reach_end);
        Ok(false)
    }

    /// Returns whether `from..end` has messages.
    fn refill_unlisted(
        &mut self,
        cx: &StepContext<'_>,
        search: &mut Search,
        from: MessageKey,
        end: MessageKey,
    ) -> Result<bool, StoreError> {
        let limit = (end.sequence - from.sequence).min(self.sizes.ready_keys_max as u64) as usize;
        let mut found = scan(cx, from.queue, predecessor(from), limit)?;
        found.truncate(found.partition_point(|(place, _)| *place < end));
        let has_any = !found.is_empty();
        for (place, message) in found {
            let is_behind = cx.state.key_hash(&place, &message).is_some() && !cx.state.is_first(cx.store, &place)?;
            if is_behind || !self.is_free(cx, &place) {
                search.skipped += 1;
                self.ready.edit(place.queue, |window| window.pass(place));
            } else if !self.append(cx, search, place, message)? {
                break;
            }
        }
        Ok(has_any)
    }

    /// Returns whether the priority level of `from` has first messages from there on.
    fn refill_listed(
        &mut self,
        cx: &StepContext<'_>,
        search: &mut Search,
        from: MessageKey,
    ) -> Result<bool, StoreError> {
        let found = cx.state.scan_first(cx.store, from, self.sizes.ready_keys_max)?;
        let free: Vec<MessageKey> = found.iter().copied().filter(|place| self.is_free(cx, place)).collect();
        search.skipped += found.len() - free.len();
        let mut messages = scan_if_dense(cx, &free)?.into_iter().peekable();
        for place in free {
            while messages.next_if(|(other, _)| *other < place).is_some() {}
            match messages.next_if(|(other, _)| *other == place) {
                Some((_, message)) => {
                    if !self.append(cx, search, place, message)? {
                        return Ok(true);
                    }
                }
                None => self.ready.edit(place.queue, |window| window.append(place, WindowEntry::Unread)),
            }
        }
        if let Some(last) = found.last() {
            self.ready.edit(from.queue, |window| window.pass(*last));
        }
        Ok(!found.is_empty())
    }

    /// Moves the frontier past an unlocked first message. Returns `false` if the window has no room for its delay.
    fn append(
        &mut self,
        cx: &StepContext<'_>,
        search: &mut Search,
        place: MessageKey,
        message: StoredMessage,
    ) -> Result<bool, StoreError> {
        let status = cx.state.status(cx.store, &place)?;
        if status.not_before <= cx.now {
            let entry = self.ready.entry_for(message, status);
            self.ready.edit(place.queue, |window| window.append(place, entry));
            return Ok(true);
        }
        search.skipped += 1;
        let has_room = self.set_aside(cx, search, (place, message.id), &status)
            || self.ready.edit(place.queue, |window| window.delay(place, status.not_before));
        if has_room {
            self.ready.edit(place.queue, |window| window.pass(place));
        }
        Ok(has_room)
    }
}

/// Reads the messages from the first of `places` on, if at least half of those up to the last are wanted. One scan then
/// costs less than a lookup for each. It may end early, and it returns the messages between `places` too.
fn scan_if_dense(cx: &StepContext<'_>, places: &[MessageKey]) -> Result<Vec<(MessageKey, StoredMessage)>, StoreError> {
    let [first, .., last] = places else { return Ok(Vec::new()) };
    let span = last.sequence - first.sequence + 1;
    if span > 2 * places.len() as u64 {
        return Ok(Vec::new());
    }
    scan(cx, first.queue, predecessor(*first), span as usize)
}
