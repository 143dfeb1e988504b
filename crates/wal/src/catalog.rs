//! The in-memory index of the log. It maps each entry to its location in a segment, and caches the payloads of recent
//! and unwritten entries. The catalog does no I/O, so its lock is never held during I/O.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::disk::DiskFile;
use crate::error::LogError;
use crate::frame::{Salt, framed_bytes};
use crate::read::{ReadPlan, StoredEntry};
use crate::record::Record;
use crate::segment::Sequence;
use crate::summary::LogSummary;

/// The start of an entry's record in its segment, and the length of the payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EntryLocation {
    pub(crate) segment: Sequence,
    pub(crate) offset: u32,
    pub(crate) payload_bytes: u32,
}

/// A segment that can be read.
#[derive(Debug, Clone)]
pub(crate) struct ReadableSegment {
    pub(crate) sequence: Sequence,
    pub(crate) salt: Salt,
    pub(crate) file: Arc<dyn DiskFile>,
}

#[derive(Debug, Clone, Copy)]
struct Slot {
    /// Increases with every accepted entry. A truncation allows an index to be reused, but never a serial.
    serial: u64,
    /// Framed bytes of the entries before this one.
    bytes_before: u64,
    location: Option<EntryLocation>,
}

/// Invariants: `slots` holds the entries `first..summary.next_index`, with increasing serials. `cache` holds the
/// payloads of a suffix of these entries, which includes every entry that has no location yet.
#[derive(Debug, Clone)]
pub(crate) struct Catalog {
    summary: LogSummary,
    first: u64,
    slots: VecDeque<Slot>,
    cache: VecDeque<Bytes>,
    cached_bytes: usize,
    cache_bytes_max: usize,
    /// The framed size of all entries, including the last.
    bytes_end: u64,
    next_serial: u64,
    segments: BTreeMap<Sequence, ReadableSegment>,
}

impl Catalog {
    /// Creates the catalog of a log whose oldest segment starts at `next_index`.
    pub(crate) fn new(next_index: u64, cache_bytes_max: usize) -> Self {
        Catalog {
            summary: LogSummary::new(next_index),
            first: next_index,
            slots: VecDeque::new(),
            cache: VecDeque::new(),
            cached_bytes: 0,
            cache_bytes_max,
            bytes_end: 0,
            next_serial: 0,
            segments: BTreeMap::new(),
        }
    }

    pub(crate) fn summary(&self) -> &LogSummary {
        &self.summary
    }

    pub(crate) fn first_index(&self) -> u64 {
        self.first
    }

    pub(crate) fn last_index(&self) -> u64 {
        self.summary.next_index - 1
    }

    /// The total size of the cached payloads.
    pub(crate) fn cached_bytes(&self) -> usize {
        self.cached_bytes
    }

    /// Framed bytes of the entries above `index`.
    pub(crate) fn bytes_since(&self, index: u64) -> u64 {
        let after = (index.saturating_add(1)).saturating_sub(self.first);
        let from = usize::try_from(after).ok().and_then(|after| self.slots.get(after));
        from.map_or(0, |slot| self.bytes_end - slot.bytes_before)
    }

    /// Adds validated records, whose entries become readable immediately. Returns the serial of the first entry.
    pub(crate) fn admit(&mut self, records: &[Record]) -> u64 {
        let first_serial = self.next_serial;
        for record in records {
            match record {
                Record::Entry { index, payload } => {
                    self.push(*index, payload.len(), None);
                    self.cached_bytes += payload.len();
                    self.cache.push_back(payload.clone());
                }
                Record::State { payload } => self.replay_state(payload.clone()),
                Record::TruncateAfter { index } => self.replay_truncate_after(*index),
                Record::Purge { index, payload } => self.replay_purge(*index, payload.clone()),
            }
        }
        first_serial
    }

    /// Records where the entries from `first_serial` on were written. Skips entries that were truncated or purged in
    /// the meantime.
    pub(crate) fn set_locations(&mut self, first_serial: u64, locations: &[EntryLocation]) {
        let start = self.slots.partition_point(|slot| slot.serial < first_serial);
        for slot in self.slots.range_mut(start..) {
            match locations.get((slot.serial - first_serial) as usize) {
                Some(location) => slot.location = Some(*location),
                None => break,
            }
        }
        self.evict();
    }

    pub(crate) fn attach(&mut self, segment: ReadableSegment) {
        self.segments.insert(segment.sequence, segment);
    }

    /// Replaces the file handle of an attached segment.
    pub(crate) fn reattach(&mut self, sequence: Sequence, file: Arc<dyn DiskFile>) {
        if let Some(segment) = self.segments.get_mut(&sequence) {
            segment.file = file;
        }
    }

    /// The oldest segment that holds a live entry; `active` if no live entry is written yet.
    pub(crate) fn lowest_live(&self, active: Sequence) -> Sequence {
        self.slots.front().and_then(|slot| slot.location).map_or(active, |location| location.segment)
    }

    /// Drops the segments below `lowest`. A read that was planned earlier keeps its file.
    pub(crate) fn detach_below(&mut self, lowest: Sequence) {
        self.segments = self.segments.split_off(&lowest);
    }

    /// Plans a read of the entries in `range` that exist. The plan always includes the first entry, and further entries
    /// while their payloads fit in `max_bytes`.
    pub(crate) fn plan_read(&self, range: Range<u64>, max_bytes: usize) -> ReadPlan {
        let start = range.start.max(self.first);
        let end = range.end.min(self.summary.next_index);
        let mut plan = ReadPlan::default();
        let mut bytes = 0;
        for index in start..end {
            let position = (index - self.first) as usize;
            let payload_bytes = self.payload_bytes(position);
            if !plan.is_empty() && bytes + payload_bytes > max_bytes {
                break;
            }
            bytes += payload_bytes;
            self.plan_entry(&mut plan, index, position);
        }
        plan
    }

    pub(crate) fn replay_entry(&mut self, index: u64, location: EntryLocation) {
        assert!(self.cache.is_empty(), "a log is replayed before anything is appended");
        self.push(index, location.payload_bytes as usize, Some(location));
    }

    pub(crate) fn replay_state(&mut self, payload: Bytes) {
        self.summary.state = Some(payload);
    }

    pub(crate) fn replay_truncate_after(&mut self, index: u64) {
        self.summary.truncate_after(index);
        // A truncation may reach below the oldest segment. Then no entry is left, and the next one follows the truncation.
        self.first = self.first.min(self.summary.next_index);
        let retained = (self.summary.next_index - self.first) as usize;
        while self.slots.len() > retained {
            let slot = self.slots.pop_back().expect("the loop condition guarantees a slot");
            self.bytes_end = slot.bytes_before;
            if let Some(payload) = self.cache.pop_back() {
                self.cached_bytes -= payload.len();
            }
        }
    }

    pub(crate) fn replay_purge(&mut self, index: u64, payload: Bytes) {
        self.summary.purge(index, payload);
        let gone = ((index + 1).saturating_sub(self.first) as usize).min(self.slots.len());
        self.slots.drain(..gone);
        while self.cache.len() > self.slots.len() {
            let payload = self.cache.pop_front().expect("the loop condition guarantees a cached payload");
            self.cached_bytes -= payload.len();
        }
        self.first = self.first.max(index + 1);
    }

    /// Panics if an invariant of the catalog is broken.
    pub(crate) fn check_invariants(&self) {
        assert_eq!(self.slots.len() as u64, self.summary.next_index - self.first);
        assert!(self.summary.purged_index() < self.summary.next_index);
        assert!(self.cache.len() <= self.slots.len());
        assert_eq!(self.cached_bytes, self.cache.iter().map(Bytes::len).sum::<usize>());
        let uncached = self.slots.len() - self.cache.len();
        assert!(self.slots.iter().take(uncached).all(|slot| slot.location.is_some()), "an unwritten entry is cached");
        assert!(self.slots.iter().zip(self.slots.iter().skip(1)).all(|(one, next)| one.serial < next.serial));
    }

    /// A check reads every slot, so checking a long log at each append would take quadratic time.
    pub(crate) fn is_due_for_check(&self) -> bool {
        self.slots.len() < 1024 || self.slots.len().is_power_of_two()
    }

    fn push(&mut self, index: u64, payload_bytes: usize, location: Option<EntryLocation>) {
        self.summary.entry(index);
        self.slots.push_back(Slot { serial: self.next_serial, bytes_before: self.bytes_end, location });
        self.next_serial += 1;
        self.bytes_end += framed_bytes(payload_bytes as u64);
    }

    fn evict(&mut self) {
        while self.cached_bytes > self.cache_bytes_max {
            let oldest = self.slots.len() - self.cache.len();
            if self.slots.get(oldest).is_none_or(|slot| slot.location.is_none()) {
                return;
            }
            let payload = self.cache.pop_front().expect("bytes are cached");
            self.cached_bytes -= payload.len();
        }
    }

    fn cached(&self, position: usize) -> Option<&Bytes> {
        let uncached = self.slots.len() - self.cache.len();
        position.checked_sub(uncached).and_then(|position| self.cache.get(position))
    }

    fn payload_bytes(&self, position: usize) -> usize {
        match self.cached(position) {
            Some(payload) => payload.len(),
            None => self.location_at(position).payload_bytes as usize,
        }
    }

    fn location_at(&self, position: usize) -> EntryLocation {
        self.slots[position].location.expect("an entry that is not cached has a location")
    }

    fn plan_entry(&self, plan: &mut ReadPlan, index: u64, position: usize) {
        match self.cached(position) {
            Some(payload) => plan.push_cached(index, payload.clone()),
            None => {
                let location = self.location_at(position);
                let segment = self.segments.get(&location.segment).expect("a live entry's segment is attached");
                plan.push_stored(
                    segment,
                    StoredEntry {
                        index,
                        offset: u64::from(location.offset),
                        payload_bytes: u64::from(location.payload_bytes),
                    },
                );
            }
        }
    }
}

/// Refuses records that are too large for segments of this size.
pub(crate) fn check_sizes(records: &[Record], entry_bytes_max: u64, metadata_bytes_max: u64) -> Result<(), LogError> {
    for record in records {
        let bytes = record.payload().len() as u64;
        let limit = match record {
            Record::Entry { .. } => entry_bytes_max,
            Record::State { .. } | Record::Purge { .. } | Record::TruncateAfter { .. } => metadata_bytes_max,
        };
        if bytes > limit {
            return Err(LogError::TooLarge { bytes, limit });
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "catalog_test.rs"]
mod tests;
