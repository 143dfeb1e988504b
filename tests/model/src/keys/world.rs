//! The state of the keyed queue and of its two transactions.

const MESSAGES: usize = 5;

/// The key of each message, in the order in which the sends commit.
pub const KEYS: [char; MESSAGES] = ['A', 'A', 'B', 'A', 'B'];

pub const TRANSACTIONS: [u8; 2] = [0, 1];

/// A message is dead-lettered after this many failed attempts.
pub const ATTEMPTS: u8 = 2;

/// Where the store has a message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Place {
    #[default]
    Unsent,
    /// In the index of first messages, from which any transaction may receive.
    First,
    /// In the index of messages that wait for a retry.
    Retrying,
    /// In the queue, and in neither index.
    Behind,
    /// Consumed, expired or dead-lettered.
    Gone,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct World {
    pub places: [Place; MESSAGES],
    /// The transaction that holds each message.
    pub holders: [Option<u8>; MESSAGES],
    pub attempts: [u8; MESSAGES],
    pub prepared: [bool; TRANSACTIONS.len()],
    /// The consumed messages, in commit order.
    pub consumed: Vec<usize>,
    pub has_new_leader: bool,
}

impl World {
    pub(super) fn next_to_send(&self) -> Option<usize> {
        self.places.iter().position(|place| *place == Place::Unsent)
    }

    pub(super) fn queued(&self) -> impl Iterator<Item = usize> {
        (0..MESSAGES).filter(|message| !matches!(self.places[*message], Place::Unsent | Place::Gone))
    }

    /// The queued messages of a key, in order.
    pub(super) fn of_key(&self, key: char) -> impl Iterator<Item = usize> {
        self.queued().filter(move |message| KEYS[*message] == key)
    }

    pub(super) fn held_by(&self, transaction: u8) -> impl Iterator<Item = usize> {
        (0..MESSAGES).filter(move |message| self.holders[*message] == Some(transaction))
    }

    pub(super) fn holds_any(&self, transaction: u8) -> bool {
        self.holders.contains(&Some(transaction))
    }

    pub(super) fn is_prepared(&self, transaction: u8) -> bool {
        self.prepared[usize::from(transaction)]
    }

    /// Ends a transaction and drops its locks.
    pub(super) fn release(&mut self, transaction: u8) {
        self.prepared[usize::from(transaction)] = false;
        self.holders = self.holders.map(|holder| holder.filter(|holder| *holder != transaction));
    }
}
