//! Writes batches to a segment file and fsyncs it.
//!
//! [`SegmentBuilder`] turns a spare file into a segment: `begin` writes the preamble, `copy` adds the records that
//! recovery keeps, and `finish` writes the header, fsyncs, and only then renames the file. A crash before the rename is
//! durable leaves a spare, whose contents are ignored. The result is the [`ActiveSegment`], which receives all appends.

use std::sync::Arc;

use handfast_mutants::{Mutant, is};

use crate::catalog::{EntryLocation, ReadableSegment};
use crate::disk::{Disk, DiskError, DiskFile};
use crate::frame::{BATCH_HEADER_BYTES, BatchHeader, Kind, RecordView, Salt, encode_parts, encode_record};
use crate::limits::{ZERO_AHEAD_BATCH_BYTES_MAX, ZERO_AHEAD_BYTES};
use crate::segment::{FileName, Link, SEGMENT_HEADER_BYTES, SegmentHeader, Sequence};
use crate::summary::LogSummary;

static ZEROS: [u8; ZERO_AHEAD_BYTES] = [0; ZERO_AHEAD_BYTES];

/// A preallocated file that will become a segment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Spare {
    pub(crate) name: FileName,
    /// See [`ActiveSegment::written`].
    pub(crate) written: u64,
}

/// A segment under construction. Batches are written consecutively from `SEGMENT_HEADER_BYTES` on, and the header is
/// written last.
#[derive(Debug)]
pub(crate) struct SegmentBuilder<F> {
    spare: Spare,
    file: F,
    sequence: Sequence,
    salt: Salt,
    previous: Option<Link>,
    next_index: u64,
    end: u64,
    next_number: u64,
    buffer: Vec<u8>,
}

/// The segment that is appended to. Invariant: `recorded_sync <= synced <= end <= written <= capacity`.
#[derive(Debug)]
pub(crate) struct ActiveSegment<F> {
    pub(crate) sequence: Sequence,
    pub(crate) salt: Salt,
    pub(crate) file: Arc<F>,
    pub(crate) capacity: u64,
    pub(crate) end: u64,
    /// Every block below this offset has been written at least once. The first write to a preallocated block makes the
    /// next fsync about 50% slower, because the file system must update its metadata, so many blocks are zeroed at a
    /// time.
    pub(crate) written: u64,
    /// Everything below this offset is durable.
    pub(crate) synced: u64,
    /// The synced offset recorded in the latest batch header (P28).
    pub(crate) recorded_sync: u64,
    /// The end of the latest batch that has records. A sync marker is needed until `recorded_sync` reaches this offset.
    pub(crate) data_end: u64,
    pub(crate) next_number: u64,
}

impl<F: DiskFile> SegmentBuilder<F> {
    pub(crate) fn begin(
        file: F,
        spare: Spare,
        sequence: Sequence,
        salt: Salt,
        previous: Option<Link>,
        summary: &LogSummary,
    ) -> Result<Self, DiskError> {
        let mut builder = SegmentBuilder {
            spare,
            file,
            sequence,
            salt,
            previous,
            next_index: summary.next_index,
            end: SEGMENT_HEADER_BYTES,
            next_number: 0,
            buffer: vec![0; BATCH_HEADER_BYTES as usize],
        };
        let preamble = summary.preamble();
        for record in &preamble {
            encode_record(&mut builder.buffer, salt, record);
        }
        builder.write_batch(preamble.len())?;
        Ok(builder)
    }

    /// Appends one batch of records from another segment, and returns the locations of its entries.
    pub(crate) fn copy<'r>(
        &mut self,
        records: impl IntoIterator<Item = RecordView<'r>>,
    ) -> Result<Vec<EntryLocation>, DiskError> {
        let mut locations = Vec::new();
        let mut count = 0;
        self.buffer.resize(BATCH_HEADER_BYTES as usize, 0);
        for record in records {
            if record.kind == Kind::Entry {
                locations.push(location(self.sequence, self.end + self.buffer.len() as u64, record.payload.len()));
            }
            encode_parts(&mut self.buffer, self.salt, record);
            count += 1;
        }
        self.write_batch(count)?;
        Ok(locations)
    }

    pub(crate) fn finish<D: Disk<File = F>>(self, disk: &D) -> Result<ActiveSegment<F>, DiskError> {
        let capacity = self.file.length()?;
        assert!(self.end <= capacity, "the spare is large enough for the copied batches");
        let header = SegmentHeader {
            sequence: self.sequence,
            salt: self.salt,
            previous: self.previous,
            next_index: self.next_index,
            synced: self.end,
        };
        self.file.write_at(0, &header.encode())?;
        if !is(Mutant::TrustsTail) {
            self.file.sync_data()?;
        }
        let name = self.sequence.file_name();
        disk.rename(&self.spare.name.to_string(), &name)?;
        if !is(Mutant::SkipsDirectorySync) {
            disk.sync_directory()?;
        }
        Ok(ActiveSegment {
            sequence: self.sequence,
            salt: self.salt,
            file: Arc::new(disk.open(&name)?),
            capacity,
            end: self.end,
            written: self.spare.written.max(self.end),
            synced: self.end,
            recorded_sync: self.end,
            data_end: self.end,
            next_number: self.next_number,
        })
    }

    /// Writes the buffer, which starts with a placeholder for the batch header, as one batch.
    fn write_batch(&mut self, records: usize) -> Result<(), DiskError> {
        fill_header(&mut self.buffer, self.salt, self.next_number, 0, records);
        self.file.write_at(self.end, &self.buffer)?;
        self.end += self.buffer.len() as u64;
        self.next_number += 1;
        self.buffer.clear();
        Ok(())
    }
}

impl<F: DiskFile> ActiveSegment<F> {
    pub(crate) fn readable(&self) -> ReadableSegment {
        ReadableSegment { sequence: self.sequence, salt: self.salt, file: self.file.clone() }
    }

    /// Writes `buffer`, which starts with a placeholder for the batch header, as one batch. Does not fsync.
    ///
    /// The last page is padded with zeros. Otherwise the kernel would first have to read the old contents of that page
    /// in a recycled segment.
    pub(crate) fn write_batch(&mut self, buffer: &mut Vec<u8>, records: usize) -> Result<(), DiskError> {
        let end = self.end + buffer.len() as u64;
        assert!(end <= self.capacity, "a batch is put together to fit");
        fill_header(buffer, self.salt, self.next_number, self.synced, records);
        let page_end = end.next_multiple_of(self.file.page_bytes()).min(self.capacity);
        buffer.resize(buffer.len() + (page_end - end) as usize, 0);
        self.file.write_at(self.end, buffer)?;
        self.end = end;
        if buffer.len() <= ZERO_AHEAD_BATCH_BYTES_MAX {
            self.zero_ahead()?;
        }
        self.written = self.written.max(self.end);
        self.recorded_sync = self.synced;
        self.next_number += 1;
        if records > 0 {
            self.data_end = self.end;
        }
        Ok(())
    }

    fn zero_ahead(&mut self) -> Result<(), DiskError> {
        if self.written < self.end {
            let ahead = (self.capacity - self.end).min(ZERO_AHEAD_BYTES as u64);
            self.file.write_at(self.end, &ZEROS[..ahead as usize])?;
            self.written = self.end + ahead;
        }
        Ok(())
    }

    pub(crate) fn sync(&mut self) -> Result<(), DiskError> {
        if self.synced < self.end {
            self.file.sync_data()?;
            self.synced = self.end;
        }
        Ok(())
    }
}

pub(crate) fn location(segment: Sequence, offset: u64, payload_bytes: usize) -> EntryLocation {
    EntryLocation {
        segment,
        offset: u32::try_from(offset).expect("a segment is smaller than 2^32 bytes"),
        payload_bytes: u32::try_from(payload_bytes).expect("a payload is smaller than a segment"),
    }
}

fn fill_header(buffer: &mut [u8], salt: Salt, number: u64, synced: u64, records: usize) {
    let (header, body) = buffer.split_at_mut(BATCH_HEADER_BYTES as usize);
    let fields = BatchHeader {
        number,
        synced,
        body_bytes: u32::try_from(body.len()).expect("a batch is smaller than a segment"),
        records: u32::try_from(records).expect("a batch has fewer records than bytes"),
    };
    header.copy_from_slice(&fields.encode(salt));
}
