//! Manages the segment files for the writer: the active segment, the older segments that are still needed, and the
//! preallocated spares. The chain rolls over to a new segment when the active one is full, and recycles or deletes
//! purged segments.
//!
//! A failed call leaves the chain in an unknown state, so its owner must not call it again (D12).

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::sync::Arc;

use crate::catalog::{Catalog, EntryLocation, ReadableSegment};
use crate::disk::{Cause, Disk, DiskError, DiskFile};
use crate::frame::{BATCH_HEADER_BYTES, Salt, encode_record, framed_record_bytes};
use crate::free_space::FreeSpace;
use crate::limits::{BATCH_BYTES_MAX, SPARES_MAX};
use crate::options::LogOptions;
use crate::position::Position;
use crate::record::Record;
use crate::segment::{FileName, Link, Sequence, reserve_bytes, usable_bytes};
use crate::segment_writer::{ActiveSegment, SegmentBuilder, Spare, location};
use crate::summary::LogSummary;

/// Invariant: everything before the active segment is durable.
#[derive(Debug)]
pub(crate) struct SegmentChain<D: Disk> {
    disk: D,
    segment_bytes: u64,
    salt: u64,
    active: ActiveSegment<D::File>,
    /// The segments before the active one, oldest first.
    older: BTreeMap<Sequence, ReadOnlySegment<D::File>>,
    spares: VecDeque<Spare>,
    next_spare: u64,
    /// The state of the log after the last written record.
    summary: LogSummary,
    /// Segments created since the last call of `take_new_segments`.
    new_segments: Vec<ReadableSegment>,
    buffer: Vec<u8>,
    buffered_records: usize,
}

/// A segment that is no longer appended to.
#[derive(Debug)]
pub(crate) struct ReadOnlySegment<F> {
    pub(crate) file: Arc<F>,
    pub(crate) capacity: u64,
    /// See [`ActiveSegment::written`].
    pub(crate) written: u64,
}

/// Creates and preallocates spare files, with consecutive numbers as names.
#[derive(Debug)]
pub(crate) struct SpareAllocator<'d, D> {
    pub(crate) disk: &'d D,
    pub(crate) next_spare: u64,
}

impl<D: Disk> SpareAllocator<'_, D> {
    /// Creates a preallocated file of `length` bytes. Returns `None` if the disk is full.
    pub(crate) fn allocate(&mut self, length: u64) -> Result<Option<(FileName, D::File)>, DiskError> {
        let name = FileName::Spare(self.next_spare);
        self.next_spare += 1;
        let file = match self.disk.create(&name.to_string()) {
            Err(error) if error.cause == Cause::NoSpace => return Ok(None),
            created => created?,
        };
        match file.allocate(length).and_then(|()| file.sync_data()) {
            Err(error) if error.cause == Cause::NoSpace => {
                self.disk.remove(&name.to_string())?;
                Ok(None)
            }
            allocated => allocated.map(|()| Some((name, file))),
        }
    }
}

/// The salt that marks the batches of one segment. It depends on the sequence, so each use of a recycled file has its own.
pub(crate) fn salt_of(salt: u64, sequence: Sequence) -> Salt {
    let spread = sequence.get().wrapping_mul(0x9E37_79B9_7F4A_7C15);
    Salt::new(salt ^ spread ^ (spread >> 32))
}

impl<D: Disk> SegmentChain<D> {
    pub(crate) fn new(
        disk: D,
        options: LogOptions,
        active: ActiveSegment<D::File>,
        older: BTreeMap<Sequence, ReadOnlySegment<D::File>>,
        next_spare: u64,
        summary: LogSummary,
    ) -> Self {
        SegmentChain {
            disk,
            segment_bytes: options.segment_bytes,
            salt: options.salt,
            active,
            older,
            spares: VecDeque::new(),
            next_spare,
            summary,
            new_segments: Vec::new(),
            buffer: Vec::new(),
            buffered_records: 0,
        }
    }

    /// Clones the chain onto a copy of its disk, and points `catalog` at the files of the copy.
    pub(crate) fn fork_onto(&self, disk: D, catalog: &mut Catalog) -> Result<Self, DiskError> {
        let mut reopened = |sequence: Sequence| {
            let file = Arc::new(disk.open(&sequence.file_name())?);
            catalog.reattach(sequence, file.clone());
            Ok(file)
        };
        let active = ActiveSegment { file: reopened(self.active.sequence)?, ..self.active };
        let older = self.older.iter().map(|(sequence, older)| {
            let file = reopened(*sequence)?;
            Ok((*sequence, ReadOnlySegment { file, ..*older }))
        });
        let older = older.collect::<Result<_, DiskError>>()?;
        let options = LogOptions { segment_bytes: self.segment_bytes, salt: self.salt, ..LogOptions::default() };
        let chain = SegmentChain::new(disk, options, active, older, self.next_spare, self.summary.clone());
        Ok(SegmentChain { spares: self.spares.clone(), ..chain })
    }

    pub(crate) fn segment_bytes(&self) -> u64 {
        self.segment_bytes
    }

    pub(crate) fn active_sequence(&self) -> Sequence {
        self.active.sequence
    }

    /// The position after the last written batch.
    pub(crate) fn position(&self) -> Position {
        Position { segment: self.active.sequence.get(), offset: self.active.end }
    }

    pub(crate) fn free_space(&self) -> FreeSpace {
        FreeSpace {
            remaining: self.active.capacity - self.active.end,
            spares: self.spares.len(),
            usable: usable_bytes(self.segment_bytes),
            reserve: reserve_bytes(self.segment_bytes),
        }
    }

    /// Writes the records as one batch, or as several if they overflow the segment or the write buffer. Appends the
    /// location of each entry to `locations`. The caller must have reserved the space (P18).
    pub(crate) fn append<'r>(
        &mut self,
        records: impl IntoIterator<Item = &'r Record>,
        locations: &mut Vec<EntryLocation>,
    ) -> Result<(), DiskError> {
        for record in records {
            let framed = framed_record_bytes(record);
            if self.active.end + self.buffered_bytes() + framed > self.active.capacity {
                self.write_buffer()?;
                self.roll_segment()?;
            } else if self.buffered_bytes() + framed > BATCH_BYTES_MAX as u64 {
                self.write_buffer()?;
            }
            if self.buffer.is_empty() {
                self.buffer.resize(BATCH_HEADER_BYTES as usize, 0);
            }
            if let Record::Entry { payload, .. } = record {
                let offset = self.active.end + self.buffer.len() as u64;
                locations.push(location(self.active.sequence, offset, payload.len()));
            }
            encode_record(&mut self.buffer, self.active.salt, record);
            self.buffered_records += 1;
            self.summary.apply(record);
        }
        self.write_buffer()
    }

    /// Fsyncs the active segment, which makes every written record durable.
    pub(crate) fn sync(&mut self) -> Result<(), DiskError> {
        self.active.sync()
    }

    /// Whether a sync marker is needed and fits. It is needed while no batch header records that the latest records are
    /// synced (P28).
    pub(crate) fn needs_marker(&self) -> bool {
        let space = self.active.capacity - self.active.end >= BATCH_HEADER_BYTES;
        space && self.active.recorded_sync < self.active.data_end
    }

    /// Fsyncs, then records the synced position in a sync marker: a batch without records (P28). The marker is fsynced
    /// too, because it must survive a power loss while the log is idle.
    pub(crate) fn mark_synced(&mut self) -> Result<(), DiskError> {
        self.active.sync()?;
        if self.needs_marker() {
            self.active.write_batch(&mut vec![0; BATCH_HEADER_BYTES as usize], 0)?;
            self.active.sync()?;
        }
        Ok(())
    }

    pub(crate) fn lacks_spare(&self) -> bool {
        self.spares.is_empty()
    }

    /// Allocates another spare. Returns false if the disk is full (P18).
    pub(crate) fn add_spare(&mut self) -> Result<bool, DiskError> {
        let mut allocator = SpareAllocator { disk: &self.disk, next_spare: self.next_spare };
        let made = allocator.allocate(self.segment_bytes)?;
        self.next_spare = allocator.next_spare;
        match made {
            Some((name, _)) => {
                self.spares.push_back(Spare { name, written: 0 });
                Ok(true)
            }
            None => Ok(false),
        }
    }

    /// Returns the segments created since the last call. They must be attached to the catalog before it is given
    /// locations in them.
    pub(crate) fn take_new_segments(&mut self) -> Vec<ReadableSegment> {
        mem::take(&mut self.new_segments)
    }

    pub(crate) fn has_older_than(&self, lowest: Sequence) -> bool {
        self.older.first_key_value().is_some_and(|(sequence, _)| *sequence < lowest)
    }

    /// Releases the segments below `lowest`. They must hold no live entry, and the purge or truncation that emptied
    /// them must be durable. A segment without readers is recycled if a spare is needed; the others are deleted.
    pub(crate) fn release_below(&mut self, lowest: Sequence) -> Result<(), DiskError> {
        if !self.has_older_than(lowest) {
            return Ok(());
        }
        let retained = self.older.split_off(&lowest);
        let mut recycled = Vec::new();
        for (sequence, older) in mem::replace(&mut self.older, retained) {
            let wanted = self.spares.len() + recycled.len() < SPARES_MAX && older.capacity == self.segment_bytes;
            let unread = Arc::into_inner(older.file).is_some();
            if wanted && unread {
                let name = FileName::Spare(self.next_spare);
                self.next_spare += 1;
                self.disk.rename(&sequence.file_name(), &name.to_string())?;
                recycled.push(Spare { name, written: older.written });
            } else {
                self.disk.remove(&sequence.file_name())?;
            }
        }
        // The renames must be durable before a recycled file is written to. If a crash restored the old name, recovery
        // would report the new bytes as corruption.
        self.disk.sync_directory()?;
        self.spares.extend(recycled);
        Ok(())
    }

    fn buffered_bytes(&self) -> u64 {
        (self.buffer.len() as u64).max(BATCH_HEADER_BYTES)
    }

    fn write_buffer(&mut self) -> Result<(), DiskError> {
        if self.buffered_records > 0 {
            self.active.write_batch(&mut self.buffer, self.buffered_records)?;
            self.buffered_records = 0;
        }
        self.buffer.clear();
        // A single record can be larger than a batch. Its memory is given back here.
        self.buffer.shrink_to(BATCH_BYTES_MAX);
        Ok(())
    }

    /// Fsyncs the active segment and starts the next segment in a spare.
    fn roll_segment(&mut self) -> Result<(), DiskError> {
        self.active.sync()?;
        let spare = self.spares.pop_front().expect("space for the records was reserved");
        let file = self.disk.open(&spare.name.to_string())?;
        let sequence = self.active.sequence.next();
        let previous = Some(Link { sequence: self.active.sequence, end: self.active.end });
        let salt = salt_of(self.salt, sequence);
        let next = SegmentBuilder::begin(file, spare, sequence, salt, previous, &self.summary)?.finish(&self.disk)?;
        self.new_segments.push(next.readable());
        let ended = mem::replace(&mut self.active, next);
        let ActiveSegment { sequence, file, capacity, written, .. } = ended;
        self.older.insert(sequence, ReadOnlySegment { file, capacity, written });
        Ok(())
    }
}
