//! Scans a queue backwards from a given position.

use handfast_store::{Overlay, Store, StoreError};

use super::keys::Key;
use super::messages::first_stored;
use super::{State, records};
use crate::{MessageKey, QueueId, StoredMessage, codec};

impl State {
    /// Returns at most `limit` messages that precede `before`, nearest first, including locked ones. The list is empty
    /// only at the start of the queue. `before` need not be the position of a message.
    pub fn scan_back(
        &self,
        store: &dyn Store,
        before: MessageKey,
        limit: usize,
    ) -> Result<Vec<(MessageKey, StoredMessage)>, StoreError> {
        let (overlay, MessageKey { queue, priority_level, sequence }) = (Overlay::new(store), before);
        let Some(last) = self.last_before(&overlay, before)? else { return Ok(Vec::new()) };
        let from = last.sequence.saturating_sub(limit.saturating_sub(1) as u64);
        debug_assert!(last.priority_level < priority_level || last.sequence < sequence, "it lies before");
        let at = |sequence| Key::Message(MessageKey { queue, priority_level: last.priority_level, sequence });
        let mut found = Vec::new();
        for (key, value) in records::range(&overlay, &at(from), &at(last.sequence + 1), limit)? {
            let message = codec::decode_message(&value).map_err(|cause| records::unreadable(&key, &cause))?;
            let Key::Message(key) = key else { unreachable!("the family holds only keys of its kind") };
            found.push((key, message));
        }
        found.reverse();
        Ok(found)
    }

    fn last_before(&self, overlay: &Overlay<'_>, before: MessageKey) -> Result<Option<MessageKey>, StoreError> {
        let Some(entry) = self.queues.get(before.queue) else { return Ok(None) };
        for priority_level in (0..=before.priority_level.min(super::empty_ranges::PRIORITY_LEVELS - 1)).rev() {
            let end = if priority_level == before.priority_level { before.sequence } else { u64::MAX };
            let Some(through) = end.checked_sub(1) else { continue };
            for range in entry.occupied(priority_level, 0, through).into_iter().rev() {
                if let Some(sequence) = last_in(overlay, before.queue, priority_level, range)? {
                    return Ok(Some(MessageKey { queue: before.queue, priority_level, sequence }));
                }
            }
        }
        Ok(None)
    }
}

/// Finds the last message in a range. The store can only seek forwards and messages may be sparse, so this doubles the
/// search window until it contains a message, then bisects.
fn last_in(
    overlay: &Overlay<'_>,
    queue: QueueId,
    priority_level: u8,
    (start, stop): (u64, u64),
) -> Result<Option<u64>, StoreError> {
    let first = |from, end| first_stored(overlay, queue, priority_level, &[(from, end)]);
    let (mut end, mut width) = (stop, 1_u64);
    while end > start {
        let from = end.saturating_sub(width).max(start);
        if let Some(mut last) = first(from, end)? {
            while last + 1 < end {
                let middle = last + 1 + (end - last - 1) / 2;
                match first(middle, end)? {
                    Some(later) => last = later,
                    None if middle == last + 1 => break,
                    None => end = middle,
                }
            }
            return Ok(Some(last));
        }
        (end, width) = (from, width.saturating_mul(2));
    }
    Ok(None)
}
