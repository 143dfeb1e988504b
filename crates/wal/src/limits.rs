//! The limits of the log, each with its reason. They are not configurable; the caller's settings are in
//! [`LogOptions`](crate::LogOptions).

use std::time::Duration;

/// The default segment size. It is large enough that the three fsyncs of a rollover are negligible beside the thousands
/// within a segment, and small enough that a purge soon frees disk space.
pub const SEGMENT_BYTES_DEFAULT: u64 = 64 * 1024 * 1024;

/// The smallest segment that holds its header, its preamble and a few records. Tests and the simulator use this size.
pub const SEGMENT_BYTES_MIN: u64 = 4 * 1024;

/// The largest segment. Locations within a segment are 32-bit offsets, and recovery reads a segment in full.
pub const SEGMENT_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// The default size of the cache of recent payloads. An entry is read again soon after its append, to apply it and to
/// replicate it.
pub const CACHE_BYTES_DEFAULT: usize = 16 * 1024 * 1024;

/// The largest `State` or `Purge` payload. Both are repeated in the preamble of every segment, so they must be small.
pub const METADATA_BYTES_MAX: u64 = 64 * 1024;

/// A `State` or `Purge` payload is also limited to the segment size divided by this number, so that the smallest
/// segments still have space for entries.
pub const METADATA_SEGMENT_SHARE: u64 = 8;

/// A batch is closed and written once it is this large, which bounds the write buffer (one larger
/// record makes a batch of its own).
pub const BATCH_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The most bytes that may be queued for the writer thread. Beyond this limit `LogWriter::append` blocks until the
/// thread takes the queue, which bounds memory use.
pub const PENDING_BYTES_MAX: u64 = 32 * 1024 * 1024;

/// The most segments that are kept for recycling; a purge deletes any others. One spare is needed for the next
/// rollover. The others avoid allocating new blocks when a purge frees several segments at once.
pub const SPARES_MAX: usize = 3;

/// Recovery copies the whole last segment into the new one if its data is at most the segment size divided by this
/// number, and otherwise only its tail. This keeps a crash loop from adding a segment on every restart.
pub const COPY_WHOLE_SHARE: u64 = 4;

/// After this much idle time, the writer thread records the synced position in a sync marker (P28).
pub const IDLE_MARKER_DELAY: Duration = Duration::from_millis(50);

/// How often an idle writer thread retries allocating a spare segment while it has none.
pub const SPARE_RETRY: Duration = Duration::from_secs(1);

/// The read size of a sequential scan of a segment.
pub const READ_WINDOW_BYTES: usize = 1024 * 1024;

/// Records that are closer than this are fetched with one read: reading a batch header between them is cheaper than
/// skipping it.
pub const READ_GAP_BYTES: u64 = 4 * 1024;

/// How many never-written bytes are zeroed after a batch. Large enough that most fsyncs cover only blocks that were
/// written before, and small enough that the next fsync is barely slower.
pub const ZERO_AHEAD_BYTES: usize = 256 * 1024;

/// No blocks are zeroed after a batch above this size, because that would cost more than it saves. On the measured
/// disk, zeroing does not affect an fsync of 32 KiB, and slows an fsync of 512 KiB by 50%.
pub const ZERO_AHEAD_BATCH_BYTES_MAX: usize = 48 * 1024;

/// The size of one write of zeros, on file systems that cannot preallocate.
pub const ZERO_FILL_BYTES: usize = 1024 * 1024;

const _: () = assert!(SEGMENT_BYTES_MIN <= SEGMENT_BYTES_DEFAULT);
const _: () = assert!(SEGMENT_BYTES_DEFAULT <= SEGMENT_BYTES_MAX);
const _: () = assert!(SEGMENT_BYTES_MAX <= u32::MAX as u64, "offsets in a segment are kept in 32 bits");
const _: () = assert!(METADATA_SEGMENT_SHARE >= 4, "two metadata payloads must leave half a segment to entries");
const _: () = assert!(COPY_WHOLE_SHARE >= 2, "a copied segment must leave space to append");
const _: () = assert!(PENDING_BYTES_MAX < SEGMENT_BYTES_DEFAULT, "one spare segment must hold all queued records");
