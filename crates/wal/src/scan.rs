//! Reads a segment sequentially during recovery, and searches for valid batch headers after the first bad batch.

use crate::disk::{DiskError, DiskFile};
use crate::error::Corruption;
use crate::frame::{
    BATCH_HEADER_BYTES, BatchHeader, Kind, RECORD_HEADER_BYTES, RecordError, RecordView, Salt, decode_record,
};
use crate::limits::READ_WINDOW_BYTES;

/// A buffered reader of one segment file.
#[derive(Debug)]
pub(crate) struct Scanner<'f, F> {
    file: &'f F,
    length: u64,
    /// See [`DiskFile::data_end`].
    data_end: u64,
    window: Vec<u8>,
    window_start: u64,
}

/// The result of reading a segment at an offset.
#[derive(Debug)]
pub(crate) enum ScanResult<'w> {
    Batch(Batch<'w>),
    Bad { offset: u64, corruption: Corruption },
    Newer { version: u8 },
}

/// A whole batch, every checksum verified.
#[derive(Debug)]
pub(crate) struct Batch<'w> {
    /// The number of the batch in its segment; 0 is the preamble.
    pub(crate) number: u64,
    pub(crate) synced: u64,
    pub(crate) end: u64,
    pub(crate) records: Vec<StoredRecord<'w>>,
}

/// A record and where it begins.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoredRecord<'w> {
    pub(crate) offset: u64,
    pub(crate) view: RecordView<'w>,
}

impl<'f, F: DiskFile> Scanner<'f, F> {
    pub(crate) fn new(file: &'f F) -> Result<Self, DiskError> {
        Ok(Scanner { file, length: file.length()?, data_end: file.data_end()?, window: Vec::new(), window_start: 0 })
    }

    /// Reads the batch at `offset`, which must have the given salt and number.
    pub(crate) fn batch(&mut self, offset: u64, salt: Salt, number: u64) -> Result<ScanResult<'_>, DiskError> {
        let bad_header = ScanResult::Bad { offset, corruption: Corruption::BatchHeader };
        let header = match self.bytes(offset, BATCH_HEADER_BYTES)? {
            Some(bytes) => BatchHeader::decode(bytes, salt),
            None => None,
        };
        let Some(header) = header.filter(|header| header.number == number && header.synced <= offset) else {
            return Ok(bad_header);
        };
        let body_offset = offset + BATCH_HEADER_BYTES;
        match self.bytes(body_offset, u64::from(header.body_bytes))? {
            Some(body) => Ok(records(body, body_offset, salt, &header)),
            None => Ok(bad_header),
        }
    }

    /// The highest synced offset recorded in any batch header after `offset`. Headers that follow bad bytes count too:
    /// they were written later, so the bytes below their synced offset were durable.
    pub(crate) fn highest_synced_from(&mut self, offset: u64, salt: Salt) -> Result<u64, DiskError> {
        let mut highest = 0;
        let mut position = offset;
        // No header begins among the zeros at the end, but one that begins before them may reach into them.
        let end = self.length.min(self.data_end + BATCH_HEADER_BYTES);
        while position + BATCH_HEADER_BYTES <= end {
            let count = (end - position).min(READ_WINDOW_BYTES as u64);
            let bytes = self.bytes(position, count)?.expect("the bytes are within the file");
            for at in BatchHeader::candidate_offsets(bytes) {
                if let Some(header) = BatchHeader::decode(&bytes[at..], salt)
                    && header.synced <= position + at as u64
                {
                    highest = highest.max(header.synced);
                }
            }
            // A header that the window cuts is whole in the next one.
            position += (count - BATCH_HEADER_BYTES) / 8 * 8 + 8;
        }
        Ok(highest)
    }

    /// The bytes from `offset` on, or None if the file ends before.
    fn bytes(&mut self, offset: u64, count: u64) -> Result<Option<&[u8]>, DiskError> {
        let Some(end) = offset.checked_add(count).filter(|end| *end <= self.length) else {
            return Ok(None);
        };
        if offset < self.window_start || end > self.window_start + self.window.len() as u64 {
            let data = self.data_end.saturating_sub(offset);
            let fetched = data.min(READ_WINDOW_BYTES as u64).max(count);
            self.window.resize(fetched as usize, 0);
            self.window_start = offset;
            self.file.read_at(offset, &mut self.window)?;
        }
        let start = (offset - self.window_start) as usize;
        Ok(Some(&self.window[start..start + count as usize]))
    }
}

/// Decodes the records of a batch, which must fill its body exactly.
fn records<'w>(body: &'w [u8], body_offset: u64, salt: Salt, header: &BatchHeader) -> ScanResult<'w> {
    // Bound the allocation by the size of the body, because the count in the header may be wrong.
    let space = body.len() / RECORD_HEADER_BYTES as usize;
    let mut records = Vec::with_capacity(space.min(header.records as usize));
    let mut taken = 0;
    for _ in 0..header.records {
        let offset = body_offset + taken as u64;
        match decode_record(&body[taken..], salt) {
            // The preamble holds only the state and the purge point. An entry in it would be lost, because the next
            // recovery does not copy the preamble.
            Ok((view, _)) if header.number == 0 && matches!(view.kind, Kind::Entry | Kind::TruncateAfter) => {
                return ScanResult::Bad { offset, corruption: Corruption::Sequence };
            }
            Ok((view, framed)) => {
                records.push(StoredRecord { offset, view });
                taken += framed;
            }
            Err(RecordError::Corrupt) => {
                return ScanResult::Bad { offset, corruption: Corruption::Record };
            }
            Err(RecordError::Newer { version }) => return ScanResult::Newer { version },
        }
    }
    if taken != body.len() {
        return ScanResult::Bad { offset: body_offset + taken as u64, corruption: Corruption::Record };
    }
    ScanResult::Batch(Batch { number: header.number, synced: header.synced, end: body_offset + taken as u64, records })
}
