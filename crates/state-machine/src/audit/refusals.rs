//! Counts refused requests in the leader's memory, and decides when the counts are written (S21). A new refusal is
//! written at once, and its repetitions together after a delay.

use core::net::IpAddr;
use std::collections::{BTreeMap, VecDeque};

use handfast_protocol::{AuditAction, QueueName, Timestamp, UserId};

use super::{AuditCommand, Change};
use crate::limits::{REFUSAL_WINDOW, REFUSALS_COUNTED_MAX, REFUSALS_IN_FLIGHT_MAX, REPETITIONS_LINGER};

/// What makes a refusal the repetition of another.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Refused {
    pub user: UserId,
    pub address: Option<IpAddr>,
    /// The queue and the cause. `None` stands for the user's refusals beyond [`REFUSALS_COUNTED_MAX`].
    pub on: Option<(QueueName, String)>,
}

#[derive(Debug, Clone)]
struct Count {
    since: Timestamp,
    /// The position of its record, once that is applied.
    position: Option<u64>,
    /// Whether its record has been proposed. Until then, a command in flight belongs to the previous minute.
    is_proposed: bool,
    unwritten: u64,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Refusals {
    counts: BTreeMap<Refused, Count>,
    /// Those with an unwritten count, oldest first.
    waiting: VecDeque<Refused>,
    in_flight: usize,
    /// When the waiting counts are written, unless others are still in flight.
    due: Option<Timestamp>,
}

impl Count {
    fn has_ended(&self, now: Timestamp) -> bool {
        self.unwritten == 0 && now.since(self.since) >= REFUSAL_WINDOW
    }
}

impl Refusals {
    pub fn count(&mut self, now: Timestamp, mut refused: Refused) {
        if self.counts.len() >= REFUSALS_COUNTED_MAX && self.waiting.is_empty() {
            self.counts.retain(|_, count| !count.has_ended(now));
        }
        if self.counts.len() >= REFUSALS_COUNTED_MAX && !self.counts.contains_key(&refused) {
            refused = Refused { address: None, on: None, ..refused };
        }
        let new = Count { since: now, position: None, is_proposed: false, unwritten: 0 };
        let count = self.counts.entry(refused.clone()).or_insert_with(|| new.clone());
        if count.has_ended(now) {
            *count = new;
        }
        count.unwritten += 1;
        if count.unwritten == 1 {
            let due = if count.position.is_none() { now } else { now.after(REPETITIONS_LINGER) };
            self.due = Some(self.due.map_or(due, |earlier| earlier.min(due)));
            self.waiting.push_back(refused);
        }
    }

    #[inline]
    pub fn due(&self) -> Option<Timestamp> {
        self.due.filter(|_| self.in_flight == 0)
    }

    /// Returns the commands that write the oldest waiting counts. Each must be followed by [`Refusals::written`].
    pub fn take(&mut self, now: Timestamp, name_of: impl Fn(UserId) -> String) -> Vec<(Refused, AuditCommand)> {
        self.in_flight = self.waiting.len().min(REFUSALS_IN_FLIGHT_MAX);
        let command = |refused: Refused| {
            let counted = self.counts.get_mut(&refused).expect("a count stays until it is written");
            let count = std::mem::take(&mut counted.unwritten);
            counted.is_proposed = true;
            let command = match counted.position {
                Some(position) => AuditCommand::Repeat { position, count },
                None => {
                    AuditCommand::Refusal { entry: refused.change().by(name_of(refused.user), refused.address), count }
                }
            };
            (refused, command)
        };
        let commands = self.waiting.drain(..self.in_flight).map(command).collect();
        self.counts.retain(|_, count| !count.has_ended(now));
        self.due = (!self.waiting.is_empty()).then_some(now);
        commands
    }

    /// `position` is that of the record, if the command has written one.
    pub fn written(&mut self, refused: &Refused, position: Option<u64>) {
        self.in_flight -= 1;
        if let Some(count) = self.counts.get_mut(refused).filter(|count| count.is_proposed) {
            count.position = count.position.or(position);
        }
    }
}

impl Refused {
    fn change(&self) -> Change {
        match &self.on {
            Some((queue, cause)) => Change::of_queue(AuditAction::AccessRefused, queue, cause),
            None => Change::new(AuditAction::AccessRefused, &"", "too many different refusals to record each"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise a flood that never pauses would keep its first record, which a filter by time soon omits.
    #[test]
    fn s21_a_refusal_after_its_minute_gets_a_record_although_a_repetition_is_in_flight() {
        let refused = Refused { user: UserId::FIRST, address: None, on: None };
        let (mut refusals, later) = (Refusals::default(), Timestamp(0).after(REFUSAL_WINDOW));
        let take = |refusals: &mut Refusals, now| refusals.take(now, |_| String::new()).remove(0).1;
        refusals.count(Timestamp(0), refused.clone());
        take(&mut refusals, Timestamp(0));
        refusals.written(&refused, Some(7));

        refusals.count(Timestamp(1), refused.clone());
        assert_eq!(take(&mut refusals, later), AuditCommand::Repeat { position: 7, count: 1 });
        refusals.count(later, refused.clone());
        refusals.written(&refused, Some(7));
        assert!(matches!(take(&mut refusals, later), AuditCommand::Refusal { count: 1, .. }));
    }
}
