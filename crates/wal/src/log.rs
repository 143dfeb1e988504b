//! The log with a single owner: synchronous, deterministic, and without background work.
//!
//! `append` writes records to the file, where they survive a crash of the process but not a power loss. `sync` fsyncs
//! them. A change must not be acknowledged before `sync` has returned.

use std::ops::Range;

use bytes::Bytes;

use handfast_mutants::{Mutant, is};

use crate::catalog::{Catalog, check_sizes};
use crate::disk::{Disk, DiskError};
use crate::error::{LogError, OpenError};
use crate::free_space::FreeSpace;
use crate::options::LogOptions;
use crate::position::Position;
use crate::record::Record;
use crate::recovery;
use crate::segment::{entry_bytes_max, metadata_bytes_max};
use crate::segment_chain::SegmentChain;

/// A write-ahead log on `D`. After a failed write or fsync the log is poisoned: `failure` is set, and the segments are
/// never touched again (D12).
#[derive(derive_more::Debug)]
#[debug("Log({:?}, {:?}, {:?}, {failure:?})", self.first_index(), self.last_index(), chain.position())]
pub struct Log<D: Disk> {
    chain: SegmentChain<D>,
    catalog: Catalog,
    was_torn: bool,
    failure: Option<DiskError>,
}

impl<D: Disk> Log<D> {
    /// Opens or creates the log and runs crash recovery. Every record in the opened log is durable, including a
    /// recovered tail (P28).
    pub fn open(disk: D, options: LogOptions) -> Result<Self, OpenError> {
        let (mut chain, mut catalog, was_torn) = recovery::open(disk, options)?;
        release(&mut chain, &mut catalog)?;
        ensure_spare(&mut chain)?;
        Ok(Log { chain, catalog, was_torn, failure: None })
    }

    /// Clones the log onto a copy of its disk. The two logs are independent, so a simulation can explore several
    /// continuations of one state.
    pub fn fork_onto(&self, disk: D) -> Result<Self, DiskError> {
        let mut catalog = self.catalog.clone();
        let chain = self.chain.fork_onto(disk, &mut catalog)?;
        Ok(Log { chain, catalog, was_torn: self.was_torn, failure: self.failure.clone() })
    }

    /// Writes the records without an fsync. They form one batch, or several if they overflow the segment or the write
    /// buffer.
    pub fn append(&mut self, records: &[Record]) -> Result<Position, LogError> {
        self.check_alive()?;
        check(&self.catalog, records, self.chain.segment_bytes())?;
        self.ensure_space(records)?;
        let first_serial = self.catalog.admit(records);
        let mut locations = Vec::new();
        let written = self.chain.append(records, &mut locations);
        self.poison_on(written)?;
        for segment in self.chain.take_new_segments() {
            self.catalog.attach(segment);
        }
        self.catalog.set_locations(first_serial, &locations);
        debug_assert_invariants(&self.catalog);
        Ok(self.chain.position())
    }

    /// Fsyncs all appended records. Then releases purged segments, and allocates a spare if there is none.
    pub fn sync(&mut self) -> Result<Position, LogError> {
        self.check_alive()?;
        let synced = self.chain.sync();
        self.poison_on(synced)?;
        let position = self.chain.position();
        let maintained = release(&mut self.chain, &mut self.catalog).and_then(|()| ensure_spare(&mut self.chain));
        self.poison_on(maintained)?;
        Ok(position)
    }

    /// Records the synced position in a sync marker, which an idle log needs (P28). Does nothing if the position is
    /// already recorded.
    pub fn mark_synced(&mut self) -> Result<Position, LogError> {
        self.check_alive()?;
        let marked = self.chain.mark_synced();
        self.poison_on(marked)?;
        Ok(self.chain.position())
    }

    /// Reads the entries in `range` that exist, in order. Always returns the first entry, and further entries while
    /// their payloads fit in `max_bytes`.
    pub fn read(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<(u64, Bytes)>, LogError> {
        self.check_alive()?;
        self.catalog.plan_read(range, max_bytes).fetch()
    }

    /// The lowest index present, or the next one if there is none.
    pub fn first_index(&self) -> u64 {
        self.catalog.first_index()
    }

    /// The highest index present; in an empty log the purge point, 0 if nothing was ever purged.
    pub fn last_index(&self) -> u64 {
        self.catalog.last_index()
    }

    /// Whether recovery discarded an incomplete last batch (P28).
    pub fn was_torn(&self) -> bool {
        self.was_torn
    }

    pub fn state(&self) -> Option<Bytes> {
        self.catalog.summary().state.clone()
    }

    /// The purge point and its payload.
    pub fn purged(&self) -> Option<(u64, Bytes)> {
        self.catalog.summary().purged.clone()
    }

    /// The size on disk of the entries above `index`.
    pub fn bytes_since(&self, index: u64) -> u64 {
        self.catalog.bytes_since(index)
    }

    /// How many bytes can be appended without allocating more disk space (P18). Each record uses at most
    /// `Log::record_cost`, and up to one record's cost is wasted at the end of each segment.
    pub fn headroom(&self) -> u64 {
        self.chain.free_space().headroom()
    }

    /// An upper bound on the headroom that `record` uses.
    pub fn record_cost(record: &Record) -> u64 {
        FreeSpace::cost(record)
    }

    pub(crate) fn into_parts(self) -> (SegmentChain<D>, Catalog, Option<DiskError>) {
        (self.chain, self.catalog, self.failure)
    }

    fn check_alive(&self) -> Result<(), LogError> {
        match &self.failure {
            Some(cause) => Err(LogError::Poisoned { cause: cause.clone() }),
            None => Ok(()),
        }
    }

    fn poison_on(&mut self, outcome: Result<(), DiskError>) -> Result<(), LogError> {
        if is(Mutant::GoesOnAfterSyncError) {
            return Ok(());
        }
        outcome.map_err(|cause| {
            self.failure = Some(cause.clone());
            LogError::Disk(cause)
        })
    }

    /// Allocates as many spares as the records may need, before anything is written (P18).
    fn ensure_space(&mut self, records: &[Record]) -> Result<(), LogError> {
        while !self.chain.free_space().admit(records) {
            let added = self.chain.add_spare();
            let mut made = false;
            self.poison_on(added.map(|added| made = added))?;
            if !made {
                let needed = records.iter().map(FreeSpace::cost).sum();
                return Err(LogError::NoSpace { needed, headroom: self.headroom() });
            }
        }
        Ok(())
    }
}

/// Rejects records that are too large or out of order.
pub(crate) fn check(catalog: &Catalog, records: &[Record], segment_bytes: u64) -> Result<(), LogError> {
    check_sizes(records, entry_bytes_max(segment_bytes), metadata_bytes_max(segment_bytes))?;
    catalog.summary().check(records)
}

/// Releases the segments without live entries. The purge or truncation that emptied them must be durable.
fn release<D: Disk>(chain: &mut SegmentChain<D>, catalog: &mut Catalog) -> Result<(), DiskError> {
    let lowest = catalog.lowest_live(chain.active_sequence());
    catalog.detach_below(lowest);
    chain.release_below(lowest)
}

/// Allocates a spare if there is none. A full disk is not an error here; it shows in `headroom` (P18).
pub(crate) fn ensure_spare<D: Disk>(chain: &mut SegmentChain<D>) -> Result<(), DiskError> {
    if chain.lacks_spare() {
        chain.add_spare()?;
    }
    Ok(())
}

pub(crate) fn debug_assert_invariants(catalog: &Catalog) {
    if cfg!(debug_assertions) && catalog.is_due_for_check() {
        catalog.check_invariants();
    }
}

#[cfg(test)]
#[path = "log_test.rs"]
mod tests;
