//! Counters of messages sent, received, delivered and dead-lettered.

use std::ops::AddAssign;

use handfast_protocol::DeadLetterReason;

/// Message counters for one queue or for all queues, since the start of the epoch. Retries that have no effect are not
/// counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Tally {
    pub sent: u64,
    /// Messages whose receive was committed.
    pub received: u64,
    /// Receives that failed because of the message itself (P22).
    pub failed_attempts: u64,
    /// Messages of an outgoing queue that its remote has accepted.
    pub delivered: u64,
    /// Messages that the server made, such as acknowledgments and copies, and discarded because no queue would take them.
    pub dropped: u64,
    /// Messages of a topic that no subscriber wanted.
    pub unmatched: u64,
    dead_lettered: [u64; DeadLetterReason::ALL.len()],
}

impl Tally {
    pub fn dead_lettered(&self, reason: DeadLetterReason) -> u64 {
        self.dead_lettered[reason as usize]
    }

    pub(crate) fn move_to_dead_letters(&mut self, reason: DeadLetterReason) {
        self.dead_lettered[reason as usize] += 1;
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Tally) {
        self.sent += other.sent;
        self.received += other.received;
        self.failed_attempts += other.failed_attempts;
        self.delivered += other.delivered;
        self.dropped += other.dropped;
        self.unmatched += other.unmatched;
        for (sum, count) in self.dead_lettered.iter_mut().zip(other.dead_lettered) {
            *sum += count;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_has_its_place() {
        for (place, reason) in DeadLetterReason::ALL.into_iter().enumerate() {
            assert_eq!(reason as usize, place);
        }
    }
}
