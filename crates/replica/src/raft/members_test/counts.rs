//! Counts events across runs, so that the test fails if an important rare state was never reached.

use std::collections::BTreeMap;

#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) struct Counts {
    seen: BTreeMap<&'static str, u64>,
}

impl Counts {
    pub fn add(&mut self, what: &'static str, times: u64) {
        if times > 0 {
            *self.seen.entry(what).or_default() += times;
        }
    }

    pub fn merge(&mut self, other: &Counts) {
        other.seen.iter().for_each(|(what, times)| self.add(what, *times));
    }

    /// The expected events that never happened.
    pub fn missing(&self, expected: &[&'static str]) -> Vec<&'static str> {
        expected.iter().filter(|what| !self.seen.contains_key(*what)).copied().collect()
    }
}
