//! The end of RocksDB's list of its files, its MANIFEST, after a power cut.
//!
//! RocksDB appends the changes of a flush or a compaction, and syncs them before it relies on them. A power cut before
//! the sync may leave the first pages of a record, followed by zeros. Such a torn record is no damage, because nothing
//! relies on it. But RocksDB takes it for damage, and refuses to open the store.
//!
//! So the torn record is cut off. Its flushed entries are still in the log, which is purged only after a flush. Even if
//! the record was complete once, its loss would be noticed: the server refuses to start if the log begins after the
//! store's position, or if the list names files that are missing.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// RocksDB's write-ahead log format: blocks, and in them records of a head (checksum 4, length 2, kind 1) and a
/// payload. No record reaches from one block into the next.
const BLOCK_BYTES: usize = 32 << 10;
const HEADER_BYTES: usize = 7;

/// Kinds of records that occur only in a log that reuses an older log's file. A list never reuses a file.
const RECYCLABLE_RECORD_TYPES: [u8; 6] = [5, 6, 7, 8, 11, 131];

/// Disks write these whole or not at all.
const SECTOR_BYTES: usize = 512;

/// A list whose torn end was cut off, until it is known whether the store opens with the rest.
#[derive(Debug)]
pub struct TornManifest {
    manifest: PathBuf,
    /// A copy of the list as it was found.
    backup: PathBuf,
    /// The bytes that were cut off.
    pub torn: Range<usize>,
}

impl TornManifest {
    /// Cuts off the torn end of the list of the store in `dir`. Returns `None` and changes nothing if the list is not
    /// torn or cannot be read.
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

    /// To be called if the store opened: keeps the shortened list.
    pub fn keep(self) -> io::Result<()> {
        fs::remove_file(self.backup)
    }

    /// To be called if the store did not open: restores the list as it was found.
    pub fn undo(self) -> io::Result<()> {
        fs::rename(self.backup, self.manifest)
    }
}

/// The list of the store in `dir`; `None` if it cannot be found or read.
fn read_manifest(dir: &Path) -> Option<(PathBuf, Vec<u8>)> {
    let manifest = dir.join(fs::read_to_string(dir.join("CURRENT")).ok()?.trim_end());
    let bytes = fs::read(&manifest).ok()?;
    Some((manifest, bytes))
}

/// Describes the damage in the list of the store in `dir`, if RocksDB would read it for ever. RocksDB does so at a
/// record of a kind that only a log in a reused file has. One wrong bit can give any record such a kind.
pub fn find_recyclable_record(dir: &Path) -> Option<String> {
    let (manifest, contents) = read_manifest(dir)?;
    let mut at = 0;
    while let Some(header) = header(&contents, at) {
        if RECYCLABLE_RECORD_TYPES.contains(&contents[header.covered]) {
            return Some(format!(
                "{} has a record of no kind that it can have before byte {}",
                manifest.display(),
                header.end
            ));
        }
        // After a record that is not whole, RocksDB goes on with the next block.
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

/// The head of the record at `at`, or at the beginning of the next block if this one has no room for it; `None` at the
/// end.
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
