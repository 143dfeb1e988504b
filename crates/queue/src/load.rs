//! A message count and a byte count, the two measures that quotas limit.

use std::collections::BTreeMap;
use std::ops::Add;

use crate::QueueId;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Load {
    pub messages: u64,
    pub bytes: u64,
}

impl Load {
    /// One message of this size.
    pub fn of(bytes: u64) -> Load {
        Load { messages: 1, bytes }
    }

    /// Returns this limit as it applies to an increase by `more`. A measure that does not increase is unlimited.
    #[must_use]
    pub fn for_growth_of(self, more: Load) -> Load {
        let limit = |limit, more| if more == 0 { u64::MAX } else { limit };
        Load { messages: limit(self.messages, more.messages), bytes: limit(self.bytes, more.bytes) }
    }

    pub fn is_nothing(self) -> bool {
        self == Load::default()
    }

    /// Subtracts `other`, saturating at zero.
    #[must_use]
    pub fn without(self, other: Load) -> Load {
        let messages = self.messages.saturating_sub(other.messages);
        Load { messages, bytes: self.bytes.saturating_sub(other.bytes) }
    }

    #[must_use]
    pub fn min(self, other: Load) -> Load {
        Load { messages: self.messages.min(other.messages), bytes: self.bytes.min(other.bytes) }
    }
}

impl Add for Load {
    type Output = Load;

    fn add(self, other: Load) -> Load {
        let messages = self.messages.saturating_add(other.messages);
        Load { messages, bytes: self.bytes.saturating_add(other.bytes) }
    }
}

/// The loads of several queues. Queues with no load are omitted.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Loads(BTreeMap<QueueId, Load>);

impl Loads {
    pub fn of(&self, queue: QueueId) -> Load {
        self.0.get(&queue).copied().unwrap_or_default()
    }

    pub fn add(&mut self, queue: QueueId, load: Load) {
        if !load.is_nothing() {
            let of_queue = self.0.entry(queue).or_default();
            *of_queue = *of_queue + load;
        }
    }

    /// Subtracts a load that was added earlier.
    pub fn take(&mut self, queue: QueueId, load: Load) {
        let left = self.of(queue).without(load);
        assert_eq!(left + load, self.of(queue), "only what was added to {queue:?} is taken away");
        if left.is_nothing() {
            self.0.remove(&queue);
        } else {
            self.0.insert(queue, left);
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (QueueId, Load)> {
        self.0.iter().map(|(queue, load)| (*queue, *load))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the sum over all queues.
    pub fn total(&self) -> Load {
        self.0.values().fold(Load::default(), |sum, load| sum + *load)
    }
}
