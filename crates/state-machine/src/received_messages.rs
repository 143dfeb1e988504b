//! Records the ids and queues of the messages that a transaction received. An operator needs them when a branch did not
//! complete as decided (G6). The decision removes the messages from their branch, so the ids are stored at that point
//! and kept as long as the coordinator's record of the transaction.

use std::fmt;

use handfast_protocol::{GlobalId, MessageId};
use handfast_queue::{self as queue, MessageKey};
use handfast_store::{Family, Overlay, StoreError};

use crate::codec::{decode_received_messages, encode_received_messages};
use crate::fatal::unreadable;
use crate::limits::MESSAGES_NAMED_MAX;

/// The key prefix. The gtrid follows.
const KEY: u8 = 0xF3;

/// The messages that one transaction has received.
#[derive(Debug, Clone)]
pub(crate) struct ReceivedMessages {
    /// Each id is stored with the queue's name, because the queue may be deleted.
    named: Vec<(MessageId, String)>,
    more: u64,
}

impl ReceivedMessages {
    /// The first feature level that stores these records.
    pub const LEVEL: u16 = 7;

    /// Collects the messages that a branch has received and still locks. Returns `None` if there are none.
    pub fn name(
        state: &queue::state::State,
        overlay: &Overlay<'_>,
        received: &[MessageKey],
    ) -> Result<Option<ReceivedMessages>, StoreError> {
        let mut named = Vec::new();
        for key in received.iter().take(MESSAGES_NAMED_MAX) {
            if let (Some(message), Some(queue)) = (state.message_id(overlay, key)?, state.queue(key.queue)) {
                named.push((message, queue.name.as_str().to_owned()));
            }
        }
        let more = (received.len() - named.len()) as u64;
        Ok((!named.is_empty()).then_some(ReceivedMessages { named, more }))
    }

    pub fn keep(self, overlay: &mut Overlay<'_>, id: GlobalId) {
        overlay.put(Family::State, key(id), encode_received_messages(self.named, self.more));
    }

    pub fn read(overlay: &Overlay<'_>, id: GlobalId) -> Result<Option<ReceivedMessages>, StoreError> {
        let key = key(id);
        let Some(bytes) = overlay.get(Family::State, &key)? else { return Ok(None) };
        let (named, more) =
            decode_received_messages(&bytes).map_err(|cause| unreadable("received messages", &key, &cause))?;
        Ok(Some(ReceivedMessages { named, more }))
    }

    pub fn forget(overlay: &mut Overlay<'_>, id: GlobalId) {
        overlay.delete(Family::State, key(id));
    }
}

/// `ID in queue orders, ID in queue orders and 7 more`
impl fmt::Display for ReceivedMessages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<String> =
            self.named.iter().map(|(message, queue)| format!("{message} in queue {queue}")).collect();
        f.write_str(&names.join(", "))?;
        if self.more > 0 { write!(f, " and {} more", self.more) } else { Ok(()) }
    }
}

fn key(id: GlobalId) -> Vec<u8> {
    [&[KEY], id.to_gtrid().as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn the_stored_form_stays() {
        let named = vec![(MessageId { manager: Uuid::from_bytes([7; 16]), ordinal: 9 }, "in".to_owned())];
        let bytes = encode_received_messages(named.clone(), 3);
        assert_eq!(bytes, [&[1, 1][..], &[7; 16], &[9, 2, b'i', b'n', 3]].concat());
        assert_eq!(decode_received_messages(&bytes), Ok((named, 3)));
    }
}
