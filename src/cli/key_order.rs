//! Puts peeked messages into the order of their delivery. A peek lists them by priority, which never applies within a
//! key (Q70).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{self, Excluded, Unbounded};

/// `P` is a position. Positions sort as the listing does.
#[derive(Debug)]
pub struct KeyOrder<P, M> {
    /// The messages that wait, with their positions, each under the position of the one before it in its key.
    waiting: BTreeMap<P, (P, M)>,
    /// The positions of these messages.
    places: BTreeSet<P>,
    listed: Bound<P>,
}

impl<P: Ord + Copy, M> KeyOrder<P, M> {
    pub fn new() -> KeyOrder<P, M> {
        KeyOrder { waiting: BTreeMap::new(), places: BTreeSet::new(), listed: Unbounded }
    }

    /// Takes the next message of the listing, and returns those whose turn has come.
    pub fn push(&mut self, place: P, follows: Option<P>, message: M) -> Vec<M> {
        let mut due = self.skip_to(Excluded(place));
        let first = match follows.filter(|before| *before > place || self.places.contains(before)) {
            Some(before) => {
                self.places.insert(place);
                // Two messages follow the same one if the key has changed during the listing.
                self.waiting.insert(before, (place, message))
            }
            None => Some((place, message)),
        };
        self.release(first, &mut due);
        due
    }

    pub fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub fn finish(&mut self) -> Vec<M> {
        self.skip_to(Unbounded)
    }

    /// Returns the messages behind those that the listing has omitted, such as locked ones.
    fn skip_to(&mut self, end: Bound<P>) -> Vec<M> {
        let mut due = Vec::new();
        while let Some((&omitted, _)) = self.waiting.range((self.listed, end)).next() {
            let first = self.waiting.remove(&omitted);
            self.release(first, &mut due);
        }
        self.listed = end;
        due
    }

    fn release(&mut self, mut next: Option<(P, M)>, due: &mut Vec<M>) {
        while let Some((place, message)) = next {
            self.places.remove(&place);
            due.push(message);
            next = self.waiting.remove(&place);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// A message is a key, a priority level and its number. The first of each key may be locked.
        #[test]
        fn the_result_is_what_a_consumer_receives(sent in prop::collection::vec((0..3, 0..3), 0..20), locks: bool) {
            let sent = sent.into_iter().enumerate().map(|(number, (key, level))| ((level, number), key));
            let sent = Vec::from_iter(sent);
            let follows =
                |(place, key): ((i32, usize), i32)| sent[..place.1].iter().rfind(|it| it.1 == key).map(|it| it.0);
            let mut left = BTreeMap::from_iter(sent.iter().map(|message| (message.0, follows(*message))));
            let is_shown = |follows: Option<_>| follows.is_some() || !locks;

            let (mut order, mut printed) = (KeyOrder::new(), Vec::new());
            for (place, follows) in left.iter().filter(|(_, follows)| is_shown(**follows)) {
                printed.extend(order.push(*place, *follows, *place));
            }
            printed.extend(order.finish());

            let mut received = Vec::new();
            while let Some((&place, &follows)) =
                left.iter().find(|(_, it)| it.is_none_or(|it| !left.contains_key(&it)))
            {
                left.remove(&place);
                received.extend(is_shown(follows).then_some(place));
            }
            prop_assert_eq!(printed, received);
        }
    }
}
