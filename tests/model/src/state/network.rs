//! The set of all messages that were ever sent. Each may arrive at any time, any number of times, or never. So the network can
//! lose, copy and reorder every message.
//!
//! A network that also knows which messages are still on their way would need thirty times as many states, and would show nothing
//! new. Every message that arrives from such a network was sent, so it can arrive from this one too. Every message that arrives
//! from this one could be a copy in such a network.

use super::bits;
use super::message::{Message, OfBranch, OfWhole};
use super::slot::Slot;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Network(u64);

impl Network {
    pub fn send(&mut self, message: Message) {
        self.0 |= 1 << message.bit();
    }

    pub fn tell(&mut self, word: OfBranch, slot: Slot) {
        self.send(Message::Of(word, slot));
    }

    pub fn say(&mut self, word: OfWhole) {
        self.send(Message::Whole(word));
    }

    pub fn remove(&mut self, message: Message) {
        self.0 &= !(1 << message.bit());
    }

    pub fn has(&self, word: OfBranch, slot: Slot) -> bool {
        self.carries(Message::Of(word, slot))
    }

    pub fn hears(&self, word: OfWhole) -> bool {
        self.carries(Message::Whole(word))
    }

    pub fn is_empty(&self) -> bool {
        self.0 == 0
    }

    pub fn iter(self) -> impl Iterator<Item = Message> {
        bits(self.0).map(Message::at)
    }

    fn carries(&self, message: Message) -> bool {
        self.0 & 1 << message.bit() != 0
    }
}
