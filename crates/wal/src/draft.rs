//! A segment in the making.
//!
//! Lifecycle: `begin` on a spare file writes the opening batch, `copy` adds the records that recovery keeps, and `finish`
//! writes the header, makes all of it durable, and only then gives the file its segment's name. A crash before the name is
//! durable leaves a spare, whose contents are ignored.

use std::sync::Arc;

use handfast_mutants::{Mutant, is};

use crate::catalog::{EntryLocation, ReadableSegment};
use crate::disk::{Disk, DiskError, DiskFile};
use crate::frame::{BATCH_HEADER_BYTES, BatchHeader, Kind, RecordView, Salt, encode_parts, encode_record};
use crate::limits::{WRITTEN_AHEAD_BYTES, WRITTEN_AHEAD_FOR_MAX};
use crate::segment::{FileName, Link, SEGMENT_HEADER_BYTES, SegmentHeader, Sequence};
use crate::standing::LogSummary;

static ZEROS: [u8; WRITTEN_AHEAD_BYTES] = [0; WRITTEN_AHEAD_BYTES];

/// A file to become a segment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Spare {
    pub(crate) name: FileName,
    /// See [`Active::written`].
    pub(crate) written: u64,
}

/// Batches are written one after another from `SEGMENT_HEADER_BYTES` on. The header is written last.
#[derive(Debug)]
pub(crate) struct Draft<F> {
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

/// The segment that is appended to. Invariant: `named <= synced <= end <= written <= capacity`.
#[derive(Debug)]
pub(crate) struct Active<F> {
    pub(crate) sequence: Sequence,
    pub(crate) salt: Salt,
    pub(crate) file: Arc<F>,
    pub(crate) capacity: u64,
    pub(crate) end: u64,
    /// Everything below was written at least once. The first write to a reserved block makes the next sync about half as
    /// long again, because the file system records the change. So zeros are written to many blocks at once.
    pub(crate) written: u64,
    /// Everything below is durable.
    pub(crate) synced: u64,
    /// The synced offset that the latest header names (P28).
    pub(crate) named: u64,
    /// The end of the latest batch with records. A marker is needed until `named` reaches it.
    pub(crate) data_end: u64,
    pub(crate) next_number: u64,
}

impl<F: DiskFile> Draft<F> {
    pub(crate) fn begin(
        file: F,
        spare: Spare,
        sequence: Sequence,
        salt: Salt,
        previous: Option<Link>,
        standing: &LogSummary,
    ) -> Result<Self, DiskError> {
        let mut draft = Draft {
            spare,
            file,
            sequence,
            salt,
            previous,
            next_index: standing.next_index,
            end: SEGMENT_HEADER_BYTES,
            next_number: 0,
            buffer: vec![0; BATCH_HEADER_BYTES as usize],
        };
        let opening = standing.opening();
        for record in &opening {
            encode_record(&mut draft.buffer, salt, record);
        }
        draft.write_batch(opening.len())?;
        Ok(draft)
    }

    /// Adds one batch of records from another segment, and answers the places of its entries.
    pub(crate) fn copy<'r>(
        &mut self,
        records: impl IntoIterator<Item = RecordView<'r>>,
    ) -> Result<Vec<EntryLocation>, DiskError> {
        let mut places = Vec::new();
        let mut count = 0;
        self.buffer.resize(BATCH_HEADER_BYTES as usize, 0);
        for record in records {
            if record.kind == Kind::Entry {
                places.push(place(self.sequence, self.end + self.buffer.len() as u64, record.payload.len()));
            }
            encode_parts(&mut self.buffer, self.salt, record);
            count += 1;
        }
        self.write_batch(count)?;
        Ok(places)
    }

    pub(crate) fn finish<D: Disk<File = F>>(self, disk: &D) -> Result<Active<F>, DiskError> {
        let capacity = self.file.length()?;
        assert!(self.end <= capacity, "a draft is made of a file that is large enough");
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
        Ok(Active {
            sequence: self.sequence,
            salt: self.salt,
            file: Arc::new(disk.open(&name)?),
            capacity,
            end: self.end,
            written: self.spare.written.max(self.end),
            synced: self.end,
            named: self.end,
            data_end: self.end,
            next_number: self.next_number,
        })
    }

    /// Writes the buffer, which begins with room for a batch header, as one batch.
    fn write_batch(&mut self, records: usize) -> Result<(), DiskError> {
        fill_header(&mut self.buffer, self.salt, self.next_number, 0, records);
        self.file.write_at(self.end, &self.buffer)?;
        self.end += self.buffer.len() as u64;
        self.next_number += 1;
        self.buffer.clear();
        Ok(())
    }
}

impl<F: DiskFile> Active<F> {
    pub(crate) fn readable(&self) -> ReadableSegment {
        ReadableSegment { sequence: self.sequence, salt: self.salt, file: self.file.clone() }
    }

    /// Writes the buffer, which begins with room for a batch header, as one batch. The batch is not durable yet.
    ///
    /// Zeros fill the last page. Otherwise the old bytes of that page would have to be read first if the segment is
    /// recycled.
    pub(crate) fn write_batch(&mut self, buffer: &mut Vec<u8>, records: usize) -> Result<(), DiskError> {
        let end = self.end + buffer.len() as u64;
        assert!(end <= self.capacity, "a batch is put together to fit");
        fill_header(buffer, self.salt, self.next_number, self.synced, records);
        let page_end = end.next_multiple_of(self.file.page_bytes()).min(self.capacity);
        buffer.resize(buffer.len() + (page_end - end) as usize, 0);
        self.file.write_at(self.end, buffer)?;
        self.end = end;
        if buffer.len() <= WRITTEN_AHEAD_FOR_MAX {
            self.write_ahead()?;
        }
        self.written = self.written.max(self.end);
        self.named = self.synced;
        self.next_number += 1;
        if records > 0 {
            self.data_end = self.end;
        }
        Ok(())
    }

    fn write_ahead(&mut self) -> Result<(), DiskError> {
        if self.written < self.end {
            let ahead = (self.capacity - self.end).min(WRITTEN_AHEAD_BYTES as u64);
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

pub(crate) fn place(segment: Sequence, offset: u64, payload_bytes: usize) -> EntryLocation {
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
