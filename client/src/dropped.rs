//! Remembers the messages of recently dropped transactions, so that repeated drops count against a message.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Mutex, PoisonError};

use handfast_protocol::MessageId;

use crate::limits::DROPPED_MESSAGES_MAX;

#[derive(Debug, Default)]
pub struct DroppedMessages(Mutex<(BTreeSet<MessageId>, VecDeque<MessageId>)>);

impl DroppedMessages {
    /// Remembers the message, and returns whether it was dropped before.
    pub fn is_again(&self, id: MessageId) -> bool {
        let (ids, oldest_first) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !ids.insert(id) {
            return true;
        }
        oldest_first.push_back(id);
        if oldest_first.len() > DROPPED_MESSAGES_MAX
            && let Some(oldest) = oldest_first.pop_front()
        {
            ids.remove(&oldest);
        }
        false
    }
}
