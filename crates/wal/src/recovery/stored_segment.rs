//! Verifies and replays one segment file during recovery. This is where a torn write is distinguished from corruption.

use handfast_mutants::{Mutant, is};

use crate::catalog::Catalog;
use crate::disk::{Disk, DiskFile};
use crate::error::{Corruption, OpenError};
use crate::frame::{RecordView, framed_bytes};
use crate::scan::{Batch, ScanResult, Scanner};
use crate::segment::{FORMAT_VERSION, HeaderError, SEGMENT_HEADER_BYTES, SegmentHeader, Sequence};
use crate::segment_writer::location;

use super::replay_record;

#[derive(Debug)]
pub(super) struct StoredSegment<F> {
    pub(super) header: SegmentHeader,
    pub(super) file: F,
}

/// The result of scanning the newest segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct SegmentScan {
    /// The end of the preamble.
    pub(super) preamble_end: u64,
    pub(super) synced: u64,
    pub(super) synced_number: u64,
    pub(super) end: u64,
    /// An incomplete batch follows the end.
    pub(super) is_torn: bool,
}

impl<F: DiskFile> StoredSegment<F> {
    pub(super) fn open<D: Disk<File = F>>(disk: &D, sequence: Sequence) -> Result<Self, OpenError> {
        let name = sequence.file_name();
        let file = disk.open(&name)?;
        let mut bytes = [0; SEGMENT_HEADER_BYTES as usize];
        let whole = file.length()? >= SEGMENT_HEADER_BYTES;
        if whole {
            file.read_at(0, &mut bytes)?;
        }
        // A link must point to a lower sequence. This also rules out an endless loop.
        match SegmentHeader::decode(&bytes) {
            Ok(header)
                if header.sequence == sequence && header.previous.is_none_or(|link| link.sequence < sequence) =>
            {
                Ok(StoredSegment { header, file })
            }
            Ok(_) | Err(HeaderError::Corrupt) => Err(OpenError::Corrupt {
                file: name,
                offset: 0,
                synced: SEGMENT_HEADER_BYTES,
                corruption: Corruption::SegmentHeader,
            }),
            Err(HeaderError::Newer { version }) => {
                Err(OpenError::NewerFormat { file: name, found: version, supported: FORMAT_VERSION })
            }
        }
    }

    /// Reads up to the first bad batch, and decides whether it is corruption or the end of the log (P28).
    pub(super) fn scan(&self) -> Result<SegmentScan, OpenError> {
        let mut scanner = Scanner::new(&self.file)?;
        let mut ends = vec![SEGMENT_HEADER_BYTES];
        let mut synced = self.header.synced;
        let bad = loop {
            let end = *ends.last().expect("it began with one");
            match scanner.batch(end, self.header.salt, ends.len() as u64 - 1)? {
                ScanResult::Batch(batch) => {
                    synced = synced.max(batch.synced);
                    ends.push(batch.end);
                }
                ScanResult::Bad { offset, corruption } => break (offset, corruption),
                ScanResult::Newer { version } => return Err(self.newer(version)),
            }
        };
        let end = *ends.last().expect("it began with one");
        synced = synced.max(scanner.highest_synced_from(end, self.header.salt)?);
        let (offset, corruption) = bad;
        if is(Mutant::TakesDamageForTheEnd) {
            synced = synced.min(end);
        }
        if end < synced {
            return Err(self.corrupt(offset, synced, corruption));
        }
        let boundary = ends.binary_search(&synced).map_err(|_| self.corrupt(synced, synced, Corruption::Sequence))?;
        let preamble_end = ends.get(1).copied().unwrap_or(SEGMENT_HEADER_BYTES);
        let is_torn = matches!(corruption, Corruption::Record);
        Ok(SegmentScan { preamble_end, synced, synced_number: boundary as u64, end, is_torn })
    }

    /// Replays the batches up to `end`. They were durable, and so was everything in the segments before.
    pub(super) fn replay_to(&self, end: u64, catalog: &mut Catalog) -> Result<(), OpenError> {
        if self.header.next_index != catalog.summary().next_index {
            return Err(self.corrupt(0, SEGMENT_HEADER_BYTES, Corruption::Sequence));
        }
        self.each_batch(0, SEGMENT_HEADER_BYTES, end, |batch| {
            for record in &batch.records {
                self.check(&record.view, record.offset, catalog)?;
                let payload_bytes = record.view.payload.len();
                let location = location(self.header.sequence, record.offset, payload_bytes);
                replay_record(&record.view, Some(location), catalog);
            }
            // The next recovery does not copy the preamble, so the preamble must not change the next index.
            if batch.number == 0 && catalog.summary().next_index != self.header.next_index {
                return Err(self.corrupt(SEGMENT_HEADER_BYTES, batch.end, Corruption::Sequence));
            }
            Ok(())
        })
    }

    pub(super) fn each_batch(
        &self,
        number: u64,
        from: u64,
        end: u64,
        mut visit: impl FnMut(&Batch<'_>) -> Result<(), OpenError>,
    ) -> Result<(), OpenError> {
        let mut scanner = Scanner::new(&self.file)?;
        let mut offset = from;
        let mut number = number;
        while offset < end {
            match scanner.batch(offset, self.header.salt, number)? {
                ScanResult::Batch(batch) if batch.end <= end => {
                    visit(&batch)?;
                    offset = batch.end;
                    number += 1;
                }
                ScanResult::Batch(_) => return Err(self.corrupt(offset, end, Corruption::Sequence)),
                ScanResult::Bad { offset, corruption } => return Err(self.corrupt(offset, end, corruption)),
                ScanResult::Newer { version } => return Err(self.newer(version)),
            }
        }
        Ok(())
    }

    pub(super) fn check(&self, view: &RecordView<'_>, offset: u64, catalog: &Catalog) -> Result<(), OpenError> {
        let checked = catalog.summary().check_stored(view);
        checked
            .map_err(|_| self.corrupt(offset, offset + framed_bytes(view.payload.len() as u64), Corruption::Sequence))
    }

    fn corrupt(&self, offset: u64, synced: u64, corruption: Corruption) -> OpenError {
        OpenError::Corrupt { file: self.header.sequence.file_name(), offset, synced, corruption }
    }

    fn newer(&self, version: u8) -> OpenError {
        OpenError::NewerFormat {
            file: self.header.sequence.file_name(),
            found: u32::from(version),
            supported: FORMAT_VERSION,
        }
    }
}
