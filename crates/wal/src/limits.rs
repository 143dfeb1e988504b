//! Every limit of the log, each with its reason. Nothing here is read from a configuration file; the caller's choices are in
//! `LogOptions`.

use std::time::Duration;

/// Size of a segment unless `LogOptions` says otherwise. Large enough that the three syncs of a
/// segment change vanish beside the thousands of syncs within it, small enough that purging gives
/// space back soon.
pub const SEGMENT_BYTES_DEFAULT: u64 = 64 * 1024 * 1024;

/// The smallest segment that still holds its own header, its opening batch and a few records. Tests
/// and the simulator use it.
pub const SEGMENT_BYTES_MIN: u64 = 4 * 1024;

/// The largest segment. Places inside a segment are kept as 32-bit offsets, and a segment is read
/// whole at a start.
pub const SEGMENT_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// Payloads of recent entries kept in memory unless `LogOptions` says otherwise: what is appended
/// is read back for apply and for followers soon after.
pub const CACHE_BYTES_DEFAULT: usize = 16 * 1024 * 1024;

/// The largest `State` or `Purge` payload. Both are repeated at the start of every segment, so they
/// must stay small beside it.
pub const METADATA_BYTES_MAX: u64 = 64 * 1024;

/// A `State` or `Purge` payload may also take no more than this part of a segment, so that the
/// smallest segments still have room for entries.
pub const METADATA_SEGMENT_SHARE: u64 = 8;

/// A batch is closed and written once it is this large, which bounds the write buffer (one larger
/// record makes a batch of its own).
pub const BATCH_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Bytes of records that may wait for the writer thread. Beyond this `LogWriter::append` waits until the thread takes them,
/// so that memory stays bounded.
pub const PENDING_BYTES_MAX: u64 = 32 * 1024 * 1024;

/// Unused segments kept for the next use; what a purge frees beyond them goes back to the file
/// system. One is needed ahead of the active segment, the others save the cost of new blocks when a
/// purge frees several at once.
pub const SPARES_MAX: usize = 3;

/// At a start the last segment is copied whole into a fresh one when its live bytes are at most this part of a segment; else
/// only its tail is. So a process that is killed again and again does not leave one more segment at each start.
pub const COPY_WHOLE_SHARE: u64 = 4;

/// After this idle time the writer thread names the synced position with a marker (P28).
pub const IDLE_MARKER_DELAY: Duration = Duration::from_millis(50);

/// An idle writer thread without a spare segment asks the file system for one at this interval.
pub const SPARE_RETRY: Duration = Duration::from_secs(1);

/// Bytes that a sequential reader of a segment asks for at a time.
pub const READ_WINDOW_BYTES: usize = 1024 * 1024;

/// Two places closer than this are fetched by one read: a batch header between two records is
/// cheaper to read than to skip.
pub const READ_GAP_BYTES: u64 = 4 * 1024;

/// Zeros that are written behind a batch, into blocks that were never written. Large enough that most syncs find their
/// blocks written before, small enough that the next sync is hardly longer.
pub const ZERO_AHEAD_BYTES: usize = 256 * 1024;

/// Behind a batch larger than this no zeros are written: they would take longer than they save. On the disk that was
/// measured, a sync of 32 KiB takes the same time with and without them. One of 512 KiB takes half as long again with them.
pub const ZERO_AHEAD_BATCH_BYTES_MAX: usize = 48 * 1024;

/// The size of one write of zeros, on file systems that cannot preallocate.
pub const ZERO_FILL_BYTES: usize = 1024 * 1024;

const _: () = assert!(SEGMENT_BYTES_MIN <= SEGMENT_BYTES_DEFAULT);
const _: () = assert!(SEGMENT_BYTES_DEFAULT <= SEGMENT_BYTES_MAX);
const _: () = assert!(SEGMENT_BYTES_MAX <= u32::MAX as u64, "offsets in a segment are kept in 32 bits");
const _: () = assert!(METADATA_SEGMENT_SHARE >= 4, "two opaque payloads must leave half a segment to entries");
const _: () = assert!(COPY_WHOLE_SHARE >= 2, "a copied segment must leave room to append");
const _: () = assert!(PENDING_BYTES_MAX < SEGMENT_BYTES_DEFAULT, "one spare segment must hold what may wait");
