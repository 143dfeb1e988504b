//! The sizes and limits of the store. Memory use must not grow with the backlog (G7): the memtables and the block cache
//! stay within [`MEMORY_MAX`], however full the queues are.

use std::time::Duration;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Memtable of the small records. These are often rewritten: the larger the memtable is, the fewer copies reach a file.
pub const STATE_MEMTABLE: usize = 16 * MIB;

/// Memtable of the messages: about 30,000 messages of 1 KiB. A message that is sent and received before a flush leaves
/// only a tombstone on disk.
pub const MESSAGES_MEMTABLE: usize = 32 * MIB;

/// The memtable size for bodies that are stored separately from their messages, in chunks of at most 256 KiB.
pub const BODIES_MEMTABLE: usize = 16 * MIB;

/// One active memtable and one being flushed. A writer that outpaces the disk blocks.
pub const MEMTABLES_PER_FAMILY: i32 = 2;

/// RocksDB flushes when the active memtables together reach this size. It is below the sum of the three, so that no
/// column family waits for its own memtable to fill.
pub const MEMTABLES_WRITTEN: usize = 48 * MIB;

/// Cache for blocks of the files, their indexes and filters included. Messages are read once and in order, and State
/// mostly from the memtable, so a larger cache would not help.
pub const BLOCK_CACHE: usize = 32 * MIB;

/// The block cache has four shards. A block larger than a shard is never cached, and RocksDB's default shard of 512 KiB
/// is smaller than the block of a large body or the filter of a file. Only one thread reads, so more shards would not
/// reduce contention.
pub const BLOCK_CACHE_SHARD_BITS: i32 = 2;

/// The memtables at their fullest, those that are flushed included.
pub const MEMTABLES_MAX: usize = (STATE_MEMTABLE + MESSAGES_MEMTABLE + BODIES_MEMTABLE) * MEMTABLES_PER_FAMILY as usize;

/// The memtables and the cache at their fullest. The rest of the process may take about as much, within its 300 MiB.
pub const MEMORY_MAX: usize = 160 * MIB;

const _: () = assert!(MEMTABLES_MAX + BLOCK_CACHE <= MEMORY_MAX);
const _: () = assert!(MEMTABLES_WRITTEN < STATE_MEMTABLE + MESSAGES_MEMTABLE + BODIES_MEMTABLE);
const _: () = assert!(MESSAGES_MEMTABLE < MEMTABLES_WRITTEN);

/// State is read by key: a block is read for one record.
pub const STATE_BLOCK: usize = 4 * KIB;

/// Messages and bodies are read in order: a block serves several.
pub const SCAN_BLOCK: usize = 16 * KIB;

/// The partition size of indexes and filters.
pub const METADATA_BLOCK: usize = 4 * KIB;

/// Bloom filter bits per key: 1% false positives for 1.25 bytes per key. `State` is often queried for missing keys,
/// such as outcomes of unknown transactions and new producers.
pub const STATE_FILTER_BITS: f64 = 10.0;

/// The share of `State`'s memtable that its own Bloom filter takes: about 10 bits for each record of 60 bytes. Without
/// it, each query for a missing key, such as a new order key, searches the memtable.
pub const STATE_MEMTABLE_FILTER_SHARE: f64 = 0.02;

/// The target size of an SST file. It is small enough that dropping a consumed range of a queue rewrites little else.
pub const FILE: u64 = 32 * MIB as u64;

/// A file with this share of deletions is compacted early, so that consumed messages soon free their disk space. The
/// share must be above a half: transfers delete as many messages as they write, and merging each of their flushes with
/// everything in the two queues would cost ten times as much as the messages.
pub const DELETIONS_SHARE: f64 = 0.75;

/// A file with fewer deletions is compacted after this time at the latest. If small messages replace large ones, few
/// deletions may free much disk space.
pub const DELETIONS_AGE: Duration = Duration::from_secs(600);

const _: () = assert!(DELETIONS_SHARE > 0.5);

/// One thread for flushes and one for compactions. More could starve the thread that owns the store on a two-core host.
pub const BACKGROUND_JOBS: i32 = 2;

/// 8 GiB of files stay open; beyond that the least used are closed. The store takes at most a quarter of the process's limit
/// of open files, because connections need the rest.
pub const OPEN_FILES: i32 = 256;

/// Threads that open the files of each family at a start. By default RocksDB starts 16 of them, even for a single file,
/// which took as long as the rest of the start.
pub const OPENING_THREADS: i32 = 4;

/// RocksDB starts writeback in steps of this size, so that the final fsync of a file does not delay the log's fsyncs.
pub const SYNC_STEP: u64 = MIB as u64;

/// RocksDB rewrites the MANIFEST when it exceeds both this size and six times its size after the last rewrite. The
/// default is 1 GiB.
pub const MANIFEST_REWRITE_MIN: usize = 16 * MIB;
