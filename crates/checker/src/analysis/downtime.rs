//! Tracks the intervals in which each process was unavailable.

use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct Downtime<'h> {
    /// Start and end in microseconds. The end is `u64::MAX` for a process that never came back.
    intervals: BTreeMap<&'h str, Vec<(u64, u64)>>,
}

impl<'h> Downtime<'h> {
    pub(super) fn went_down(&mut self, process: &'h str, at: u64) {
        let intervals = self.intervals.entry(process).or_default();
        if intervals.last().is_none_or(|(_, until)| *until != u64::MAX) {
            intervals.push((at, u64::MAX));
        }
    }

    pub(super) fn came_back(&mut self, process: &str, at: u64) {
        if let Some((_, until)) = self.intervals.get_mut(process).and_then(|intervals| intervals.last_mut())
            && *until == u64::MAX
        {
            *until = at;
        }
    }

    /// Whether the process could not be reached at some time between `from` and `until`.
    pub fn overlaps(&self, process: &str, from: u64, until: u64) -> bool {
        let intervals = self.intervals.get(process).map(Vec::as_slice).unwrap_or_default();
        intervals.iter().any(|(gone, back)| *gone <= until && from <= *back)
    }

    /// Whether any process was unavailable at some time between `from` and `until`.
    pub fn overlaps_any(&self, from: u64, until: u64) -> bool {
        self.intervals.keys().any(|process| self.overlaps(process, from, until))
    }
}
