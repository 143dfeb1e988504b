//! Repairs a torn write at the end of RocksDB's MANIFEST, the file that lists the store's SST files.
//!
//! RocksDB appends a record for each flush or compaction, and fsyncs it before relying on it. A power loss before the
//! fsync may leave the first pages of the record followed by zeros. Nothing depends on that record, but RocksDB reports
//! it as corruption and refuses to open the store.
//!
//! This module truncates the torn record. The affected entries are still in the log, which is purged only after a
//! flush. If the record had in fact been complete, its loss would be detected: the server refuses to start if the log
//! begins after the store's position, or if the MANIFEST lists missing files.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The MANIFEST uses RocksDB's log format: blocks of records, each with a header (checksum 4 bytes, length 2, type 1)
/// and a payload. No record crosses a block boundary.
const BLOCK_BYTES: usize = 32 << 10;
const HEADER_BYTES: usize = 7;

/// Record types that occur only in recycled log files. A MANIFEST is never recycled.
const RECYCLABLE_RECORD_TYPES: [u8; 6] = [5, 6, 7, 8, 11, 131];

/// The unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;

/// A truncated MANIFEST and its backup, held until it is known whether the store opens.
#[derive(Debug)]
pub struct TornManifest {
    manifest: PathBuf,
    /// A copy of the original MANIFEST.
    backup: PathBuf,
    /// The bytes that were cut off.
    pub torn: Range<usize>,
}

impl TornManifest {
    /// Truncates the torn end of the MANIFEST in `dir`. Returns `None` and changes nothing if it is not torn or cannot
    /// be read.
    pub fn truncate(dir: &Path) -> io::Result<Option<TornManifest>> {
        let Some((manifest, bytes)) = read_manifest(dir) else { return Ok(None) };
        let Some(start) = torn_at(&bytes) else { return Ok(None) };
        let mut backup = manifest.clone().into_os_string();
        backup.push(".torn");
        let repair = TornManifest { manifest, backup: backup.into(), torn: start..bytes.len() };
        fs::copy(&repair.manifest, &repair.backup)?;
        File::open(&repair.backup)?.sync_all()?;
        let file = OpenOptions::new().write(true).open(&repair.manifest)?;
        file.set_len(start as u64)?;
        file.sync_all()?;
        Ok(Some(repair))
    }

    /// Keeps the truncated MANIFEST. Call this if the store opened.
    pub fn keep(self) -> io::Result<()> {
        fs::remove_file(self.backup)
    }

    /// Restores the original MANIFEST. Call this if the store did not open.
    pub fn undo(self) -> io::Result<()> {
        fs::rename(self.backup, self.manifest)
    }
}

/// The path and contents of the current MANIFEST, or `None` if it cannot be read.
fn read_manifest(dir: &Path) -> Option<(PathBuf, Vec<u8>)> {
    let manifest = dir.join(fs::read_to_string(dir.join("CURRENT")).ok()?.trim_end());
    let bytes = fs::read(&manifest).ok()?;
    Some((manifest, bytes))
}

/// Describes the corruption if the MANIFEST has a record of a recyclable type, on which RocksDB would loop forever. A
/// single flipped bit can give any record such a type.
pub fn find_recyclable_record(dir: &Path) -> Option<String> {
    let (manifest, contents) = read_manifest(dir)?;
    let mut at = 0;
    while let Some(header) = header(&contents, at) {
        if RECYCLABLE_RECORD_TYPES.contains(&contents[header.covered]) {
            return Some(format!("{} has a record of an invalid type before byte {}", manifest.display(), header.end));
        }
        // After an invalid record, RocksDB continues with the next block.
        at = if header.is_valid(&contents) { header.end } else { header.covered.next_multiple_of(BLOCK_BYTES) };
    }
    None
}

/// The start of the first record with a wrong checksum, if only zeros follow from the end of one of its sectors on.
fn torn_at(contents: &[u8]) -> Option<usize> {
    let mut at = 0;
    while let Some(header) = header(contents, at) {
        if header.is_valid(contents) {
            at = header.end;
            continue;
        }
        let written = contents.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let zeros = written.next_multiple_of(SECTOR_BYTES);
        return (at < zeros && zeros < header.end.min(contents.len())).then_some(at);
    }
    None
}

struct RecordHeader {
    checksum: u32,
    /// Start of the kind and the payload, which the checksum covers.
    covered: usize,
    end: usize,
}

impl RecordHeader {
    fn is_valid(&self, contents: &[u8]) -> bool {
        contents.get(self.covered..self.end).is_some_and(|covered| masked(crc32c::crc32c(covered)) == self.checksum)
    }
}

/// The header at `at`, or at the start of the next block if this block has no space for one. `None` at the end of the
/// file.
fn header(contents: &[u8], at: usize) -> Option<RecordHeader> {
    let rest = BLOCK_BYTES - at % BLOCK_BYTES;
    let at = if rest < HEADER_BYTES { at + rest } else { at };
    let (checksum, rest) = contents.get(at..)?.split_first_chunk::<4>()?;
    let (length, rest) = rest.split_first_chunk::<2>()?;
    let _kind = rest.first()?;
    let end = at + HEADER_BYTES + usize::from(u16::from_le_bytes(*length));
    Some(RecordHeader { checksum: u32::from_le_bytes(*checksum), covered: at + HEADER_BYTES - 1, end })
}

/// A checksum as RocksDB writes it: masked, because checksums may be computed over data that contains checksums.
fn masked(checksum: u32) -> u32 {
    checksum.rotate_right(15).wrapping_add(0xa282_ead8)
}
