//! A cache of recently read messages. A message that is read is likely to be received, and the commit needs its
//! metadata again.

use std::cell::RefCell;
use std::collections::BTreeMap;

use super::messages::RemovableMessage;
use crate::MessageKey;
use crate::limits::RECENT_MESSAGES_MAX;

/// This is only a cache of the store, so it is ignored when states are compared.
#[derive(Debug, Clone, Default)]
pub(super) struct Recent(RefCell<Generations>);

/// The old generation is dropped when the young generation is full.
#[derive(Debug, Clone, Default)]
struct Generations {
    young: BTreeMap<MessageKey, RemovableMessage>,
    old: BTreeMap<MessageKey, RemovableMessage>,
}

impl Recent {
    /// Caches a message that was just read from the store.
    pub fn note(&self, message: RemovableMessage) {
        let Generations { young, old } = &mut *self.0.borrow_mut();
        if young.len() >= RECENT_MESSAGES_MAX / 2 {
            *old = std::mem::take(young);
        }
        young.insert(message.key, message);
    }

    pub fn get(&self, key: &MessageKey) -> Option<RemovableMessage> {
        let generations = self.0.borrow();
        generations.young.get(key).or_else(|| generations.old.get(key)).cloned()
    }

    /// Evicts a message that is removed from its queue.
    pub fn forget(&mut self, key: &MessageKey) {
        let Generations { young, old } = self.0.get_mut();
        young.remove(key);
        old.remove(key);
    }

    /// Returns all cached messages.
    pub fn all(&self) -> Vec<RemovableMessage> {
        let generations = self.0.borrow();
        generations.young.values().chain(generations.old.values()).cloned().collect()
    }
}

impl PartialEq for Recent {
    fn eq(&self, _: &Recent) -> bool {
        true
    }
}

impl Eq for Recent {}
