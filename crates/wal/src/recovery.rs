//! Crash recovery: finds the segments, verifies and replays them, and copies the records that may not be durable into a
//! new segment.
//!
//! 1. Each segment links to its predecessor. Files outside this chain were left by an interrupted operation, and are
//!    deleted.
//! 2. Each older segment was fsynced up to the offset at which its successor takes over, so bad bytes there are
//!    corruption.
//! 3. The newest segment is read up to the first bad batch. If any batch header records a synced position beyond that
//!    batch, it is corrupt. Otherwise it is a torn write, and the log ends there, whatever bytes follow (P28).
//! 4. Records above the synced position may exist only in the page cache, even after a failed fsync. They are copied
//!    into a new segment and fsynced before they are used (P28, D12). A new process never appends to an old segment, so
//!    discarded bytes cannot reappear after a new batch.

mod inventory;
mod stored_segment;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::catalog::{Catalog, EntryLocation, ReadableSegment};
use crate::disk::{Disk, DiskFile};
use crate::error::OpenError;
use crate::frame::{BATCH_HEADER_BYTES, Kind, RecordView, framed_record_bytes};
use crate::limits::{COPY_WHOLE_SHARE, METADATA_SEGMENT_SHARE, SEGMENT_BYTES_MAX};
use crate::options::LogOptions;
use crate::segment::{FileName, Link, SEGMENT_HEADER_BYTES, Sequence, metadata_bytes_max};
use crate::segment_chain::{ReadOnlySegment, SegmentChain, SpareAllocator, salt_of};
use crate::segment_writer::{ActiveSegment, SegmentBuilder, Spare};
use crate::summary::LogSummary;
use inventory::Inventory;
use stored_segment::StoredSegment;

/// The verified segments of a log. The catalog holds all that is in them, except for the tail.
#[derive(Debug)]
struct Replayed<F> {
    /// Oldest first.
    older: Vec<StoredSegment<F>>,
    /// None if the log is new.
    newest: Option<(StoredSegment<F>, Tail)>,
    catalog: Catalog,
}

/// The batches of the newest segment that must be copied into the fresh one: those from `from` to `end`.
#[derive(Debug, Clone, Copy)]
struct Tail {
    from: u64,
    end: u64,
    /// The number of the batch at `from`.
    number: u64,
    /// The segment that the fresh one follows.
    previous: Option<Link>,
    /// An incomplete batch follows the tail.
    is_torn: bool,
}

/// A log that is open, and whether a torn batch was cut from its end.
pub(crate) type Opened<D> = (SegmentChain<D>, Catalog, bool);

pub(crate) fn open<D: Disk>(disk: D, options: LogOptions) -> Result<Opened<D>, OpenError> {
    let options = options.validate()?;
    let inventory = Inventory::take(&disk)?;
    let mut replayed = Replayed::replay(&disk, &inventory, options)?;

    // Only the steps from here on modify the disk. No segment is deleted before the whole log is verified.
    inventory.remove_spares(&disk)?;
    let mut allocator = SpareAllocator { disk: &disk, next_spare: inventory.next_spare() };
    let active = replayed.start_new_segment(&mut allocator, options)?;
    let was_torn = replayed.newest.as_ref().is_some_and(|(_, tail)| tail.is_torn);
    let next_spare = allocator.next_spare;

    let (stored, mut catalog) = replayed.into_retained();
    inventory.remove_segments_except(&disk, &stored)?;
    catalog.attach(active.readable());
    let mut older = BTreeMap::new();
    for StoredSegment { header, file } in stored {
        let capacity = file.length()?;
        let file = Arc::new(file);
        catalog.attach(ReadableSegment { sequence: header.sequence, salt: header.salt, file: file.clone() });
        older.insert(header.sequence, ReadOnlySegment { file, capacity, written: 0 });
    }
    let summary = catalog.summary().clone();
    let chain = SegmentChain::new(disk, options, active, older, next_spare, summary);
    Ok((chain, catalog, was_torn))
}

impl<F: DiskFile> Replayed<F> {
    fn replay<D: Disk<File = F>>(disk: &D, inventory: &Inventory, options: LogOptions) -> Result<Self, OpenError> {
        let mut older = follow_links(disk, inventory)?;
        let mut catalog = replay_older(&older, options.cache_bytes)?;
        let newest = match older.pop() {
            Some(newest) => {
                let tail = replay_newest(&newest, &mut catalog, options.segment_bytes)?;
                Some((newest, tail))
            }
            None => None,
        };
        Ok(Replayed { older, newest, catalog })
    }

    /// Starts a new segment and copies the tail into it. Afterwards every entry in the catalog is durable.
    fn start_new_segment<D: Disk<File = F>>(
        &mut self,
        allocator: &mut SpareAllocator<'_, D>,
        options: LogOptions,
    ) -> Result<ActiveSegment<F>, OpenError> {
        let catalog = &mut self.catalog;
        let tail = self.newest.as_ref().map(|(_, tail)| *tail);
        let sequence = self.newest.as_ref().map_or(Sequence::FIRST, |(newest, _)| newest.header.sequence.next());
        let previous = tail.and_then(|tail| tail.previous);
        let salt = salt_of(options.salt, sequence);
        let (name, file) = allocate_segment_file(allocator, catalog.summary(), tail, options.segment_bytes)?;
        let mut builder =
            SegmentBuilder::begin(file, Spare { name, written: 0 }, sequence, salt, previous, catalog.summary())?;
        if let Some((newest, tail)) = &self.newest {
            copy_tail(newest, *tail, &mut builder, catalog)?;
        }
        let oldest = self.older.first().or(self.newest.as_ref().map(|(newest, _)| newest));
        check_complete(oldest, catalog)?;
        check_metadata_size(catalog.summary(), options.segment_bytes)?;
        Ok(builder.finish(allocator.disk)?)
    }

    /// The older segments that are still needed beside the fresh one.
    fn into_retained(self) -> (Vec<StoredSegment<F>>, Catalog) {
        let mut retained = self.older;
        if let Some((newest, tail)) = self.newest
            && tail.previous.is_some_and(|link| link.sequence == newest.header.sequence)
        {
            retained.push(newest);
        }
        (retained, self.catalog)
    }
}

/// The newest segment and those that it links to, oldest first.
fn follow_links<D: Disk>(disk: &D, inventory: &Inventory) -> Result<Vec<StoredSegment<D::File>>, OpenError> {
    let mut stored = Vec::new();
    let mut next = inventory.segments.last().copied();
    while let Some(sequence) = next.filter(|sequence| inventory.segments.contains(sequence)) {
        let segment = StoredSegment::open(disk, sequence)?;
        next = segment.header.previous.map(|link| link.sequence);
        stored.push(segment);
    }
    stored.reverse();
    Ok(stored)
}

/// Replays all segments but the newest, each up to where the next one takes over.
fn replay_older<F: DiskFile>(stored: &[StoredSegment<F>], cache_bytes: usize) -> Result<Catalog, OpenError> {
    let mut catalog = Catalog::new(stored.first().map_or(1, |oldest| oldest.header.next_index), cache_bytes);
    for (segment, next) in stored.iter().zip(stored.iter().skip(1)) {
        let end = next.header.previous.map_or(0, |link| link.end);
        segment.replay_to(end, &mut catalog)?;
    }
    Ok(catalog)
}

/// Replays the part of the newest segment that stays in place, and returns the part that must be copied.
fn replay_newest<F: DiskFile>(
    newest: &StoredSegment<F>,
    catalog: &mut Catalog,
    segment_bytes: u64,
) -> Result<Tail, OpenError> {
    let scan = newest.scan()?;
    let link = Link { sequence: newest.header.sequence, end: scan.synced };
    let small = scan.end <= segment_bytes / COPY_WHOLE_SHARE;
    // If a sync of the directory failed, the file's name may be in memory only. A batch that was appended to the finished
    // segment proves that the name is durable.
    let name_is_durable = scan.end > newest.header.synced;
    let is_torn = scan.is_torn;
    let tail = if small || !name_is_durable {
        Tail { from: scan.preamble_end, end: scan.end, number: 1, previous: newest.header.previous, is_torn }
    } else {
        Tail { from: scan.synced, end: scan.end, number: scan.synced_number, previous: Some(link), is_torn }
    };
    newest.replay_to(tail.from, catalog)?;
    Ok(tail)
}

/// Allocates a file of the segment size, or larger if the preamble and the tail need it.
fn allocate_segment_file<D: Disk>(
    allocator: &mut SpareAllocator<'_, D>,
    summary: &LogSummary,
    tail: Option<Tail>,
    segment_bytes: u64,
) -> Result<(FileName, D::File), OpenError> {
    let preamble = summary.preamble();
    let preamble_bytes = BATCH_HEADER_BYTES + preamble.iter().map(framed_record_bytes).sum::<u64>();
    let copied = tail.map_or(0, |tail| tail.end - tail.from);
    let needed = segment_bytes.max(SEGMENT_HEADER_BYTES + preamble_bytes + copied);
    allocator.allocate(needed)?.ok_or(OpenError::NoSpace { needed })
}

fn copy_tail<F: DiskFile>(
    newest: &StoredSegment<F>,
    tail: Tail,
    builder: &mut SegmentBuilder<F>,
    catalog: &mut Catalog,
) -> Result<(), OpenError> {
    newest.each_batch(tail.number, tail.from, tail.end, |batch| {
        if batch.records.is_empty() {
            return Ok(());
        }
        let mut locations = builder.copy(batch.records.iter().map(|record| record.view))?.into_iter();
        for record in &batch.records {
            newest.check(&record.view, record.offset, catalog)?;
            let location = if record.view.kind == Kind::Entry { locations.next() } else { None };
            replay_record(&record.view, location, catalog);
        }
        Ok(())
    })
}

/// The preamble of every segment repeats the state and the purge point, so they must be small relative to the segment.
fn check_metadata_size(summary: &LogSummary, segment_bytes: u64) -> Result<(), OpenError> {
    let largest = summary.preamble().iter().map(|record| record.payload().len() as u64).max().unwrap_or(0);
    if largest > metadata_bytes_max(segment_bytes) {
        let min = largest.next_multiple_of(8) * METADATA_SEGMENT_SHARE;
        return Err(OpenError::SegmentBytes { segment_bytes, min, max: SEGMENT_BYTES_MAX });
    }
    Ok(())
}

/// No entry may be missing between the purge point and the oldest entry.
fn check_complete<F>(oldest: Option<&StoredSegment<F>>, catalog: &Catalog) -> Result<(), OpenError> {
    let first_needed = catalog.summary().purged_index() + 1;
    match oldest.and_then(|oldest| oldest.header.previous) {
        Some(link) if catalog.first_index() > first_needed => {
            Err(OpenError::MissingSegment { file: link.sequence.file_name(), first_needed })
        }
        Some(_) | None => Ok(()),
    }
}

fn replay_record(view: &RecordView<'_>, location: Option<EntryLocation>, catalog: &mut Catalog) {
    let payload = || Bytes::copy_from_slice(view.payload);
    match view.kind {
        Kind::Entry => catalog.replay_entry(view.index, location.expect("an entry has a location")),
        Kind::State => catalog.replay_state(payload()),
        Kind::TruncateAfter => catalog.replay_truncate_after(view.index),
        Kind::Purge => catalog.replay_purge(view.index, payload()),
    }
}
