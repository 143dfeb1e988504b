//! The network, modelled as the set of all messages ever sent. Each may be delivered at any time, any number of times,
//! or never, which covers loss, duplication and reordering.
//!
//! Tracking which messages are still in flight would take thirty times as many states and allow exactly the same
//! deliveries.

use super::bits;
use super::message::{BranchMessage, Message, TransactionMessage};
use super::slot::Slot;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Network(u64);

impl Network {
    pub fn send(&mut self, message: Message) {
        self.0 |= 1 << message.bit();
    }

    pub fn send_branch(&mut self, kind: BranchMessage, slot: Slot) {
        self.send(Message::Of(kind, slot));
    }

    pub fn send_global(&mut self, kind: TransactionMessage) {
        self.send(Message::Whole(kind));
    }

    pub fn remove(&mut self, message: Message) {
        self.0 &= !(1 << message.bit());
    }

    pub fn has(&self, kind: BranchMessage, slot: Slot) -> bool {
        self.carries(Message::Of(kind, slot))
    }

    pub fn has_global(&self, kind: TransactionMessage) -> bool {
        self.carries(Message::Whole(kind))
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
