//! Isolates bad messages. A rollback cannot blame one message of a batch, so a batch that fails counts against none.
//! The messages that may have caused the failure are limited to smaller batches, until the bad one fails alone.

use std::collections::BTreeMap;

use handfast_protocol::MessageId;

use crate::runner::limits::SUSPECTS_MAX;

/// The largest batch that each suspected message may be part of.
#[derive(Debug, Default)]
pub struct Suspects(BTreeMap<MessageId, usize>);

impl Suspects {
    /// Notes a failure that one of these messages has caused. A single one must run alone, and several in halves.
    pub fn narrow(&mut self, messages: &[MessageId]) {
        if self.0.len() >= SUSPECTS_MAX {
            // Most of them have left the queue by other ways.
            self.0.clear();
        }
        self.0.extend(messages.iter().map(|message| (*message, messages.len().div_ceil(2))));
    }

    pub fn clear(&mut self, messages: &[MessageId]) {
        for message in messages {
            self.0.remove(message);
        }
    }

    pub fn has_any(&self, messages: &[MessageId]) -> bool {
        messages.iter().any(|message| self.0.contains_key(message))
    }

    /// How many of the first messages may share a batch: at least one, if there is one.
    pub fn fitting(&self, messages: &[MessageId]) -> usize {
        let mut most = usize::MAX;
        let fits = |(index, message): &(usize, &MessageId)| {
            most = self.0.get(message).map_or(most, |limit| most.min(*limit));
            *index < most
        };
        messages.iter().enumerate().take_while(fits).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(count: u64) -> Vec<MessageId> {
        (0..count).map(|ordinal| MessageId { manager: Default::default(), ordinal }).collect()
    }

    #[test]
    fn a_named_message_runs_alone_after_those_before_it() {
        let (ids, mut suspects) = (ids(10), Suspects::default());
        suspects.narrow(&ids[4..5]);
        assert_eq!([0, 4, 5].map(|first| suspects.fitting(&ids[first..])), [4, 1, 5]);
        suspects.clear(&ids[4..5]);
        assert_eq!(suspects.fitting(&ids), 10);
    }

    #[test]
    fn halving_finds_any_message_of_a_thousand_within_ten_failures() {
        let ids = ids(1000);
        for bad in [0, 1, 499, 500, 777, 999] {
            let (mut suspects, mut first, mut failures) = (Suspects::default(), 0, 0);
            loop {
                let batch = first..first + suspects.fitting(&ids[first..]);
                match (batch.contains(&bad), batch.len()) {
                    (false, length) => first += length,
                    (true, 1) => break,
                    (true, _) => {
                        suspects.narrow(&ids[batch]);
                        failures += 1;
                    }
                }
            }
            assert!(failures <= 10, "{bad}: {failures}");
        }
    }
}
