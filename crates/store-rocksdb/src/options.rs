//! RocksDB options tuned for queues, whose data is written in order, read in order and soon deleted. Paranoid checks
//! and checksum verification are enabled.

use handfast_store::Family;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType, InfoLogger, LogLevel,
    LruCacheOptions, Options, ReadOptions, WriteOptions,
};
use rustix::process::{Resource, getrlimit};

use super::limits;

/// The families' names on disk. They must never change, because every existing store has them.
pub fn name(family: Family) -> &'static str {
    match family {
        Family::State => "state",
        Family::Messages => "messages",
        Family::Bodies => "bodies",
    }
}

/// Options of the database as a whole.
pub fn database() -> Options {
    let mut options = Options::default();
    // Without atomic flushes, a crash could leave the column families at different log positions.
    options.set_atomic_flush(true);
    options.set_paranoid_checks(true);
    options.set_max_background_jobs(limits::BACKGROUND_JOBS);
    options.set_max_open_files(open_files());
    options.set_max_file_opening_threads(limits::OPENING_THREADS);
    options.set_db_write_buffer_size(limits::MEMTABLES_WRITTEN);
    options.set_bytes_per_sync(limits::SYNC_STEP);
    options.set_max_manifest_file_size(limits::MANIFEST_REWRITE_MIN);
    options.set_info_logger(logger());
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options
}

fn open_files() -> i32 {
    let quarter = getrlimit(Resource::Nofile).current.and_then(|limit| i32::try_from(limit / 4).ok());
    quarter.map_or(limits::OPEN_FILES, |quarter| quarter.min(limits::OPEN_FILES))
}

/// Writes RocksDB's messages to the log of this process. RocksDB's own log file would begin with 850 lines of options
/// at every start.
fn logger() -> InfoLogger {
    InfoLogger::new_callback_logger(LogLevel::Warn, |level, text| match level {
        // Such as writes that wait for a flush.
        LogLevel::Warn => tracing::info!("RocksDB: {text}"),
        LogLevel::Error | LogLevel::Fatal => tracing::warn!("RocksDB: {text}"),
        LogLevel::Debug | LogLevel::Info | LogLevel::Header => {}
    })
}

/// The families with their options. All of them share one cache.
pub fn families() -> Vec<ColumnFamilyDescriptor> {
    let mut shape = LruCacheOptions::default();
    shape.set_capacity(limits::BLOCK_CACHE);
    shape.set_num_shard_bits(limits::BLOCK_CACHE_SHARD_BITS);
    let cache = Cache::new_lru_cache_opts(&shape);
    let ours = Family::ALL.into_iter().map(|each| ColumnFamilyDescriptor::new(name(each), family(each, &cache)));
    // RocksDB requires a default column family. It stays empty.
    ours.chain([ColumnFamilyDescriptor::new(rocksdb::DEFAULT_COLUMN_FAMILY_NAME, Options::default())]).collect()
}

fn family(family: Family, cache: &Cache) -> Options {
    let (memtable, block) = match family {
        Family::State => (limits::STATE_MEMTABLE, limits::STATE_BLOCK),
        Family::Messages => (limits::MESSAGES_MEMTABLE, limits::SCAN_BLOCK),
        Family::Bodies => (limits::BODIES_MEMTABLE, limits::SCAN_BLOCK),
    };
    let mut table = BlockBasedOptions::default();
    // Pinned, so that a member with an older RocksDB can read the snapshot of a newer one.
    table.set_format_version(7);
    table.set_block_cache(cache);
    table.set_block_size(block);
    // Indexes and filters count against the cache, which is bounded. By default they would grow with the backlog (G7).
    table.set_cache_index_and_filter_blocks(true);
    table.set_cache_index_and_filter_blocks_with_high_priority(true);
    // Partition indexes and filters. The whole filter of a file would not fit in a cache shard, and would be read again
    // for every key.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_metadata_block_size(limits::METADATA_BLOCK);
    let mut options = Options::default();
    if family == Family::State {
        // Messages and bodies have no Bloom filter: only existing keys are looked up, so a filter would always match.
        table.set_bloom_filter(limits::STATE_FILTER_BITS, false);
        options.set_memtable_whole_key_filtering(true);
        options.set_memtable_prefix_bloom_ratio(limits::STATE_MEMTABLE_FILTER_SHARE);
    }
    options.set_block_based_table_factory(&table);
    options.set_write_buffer_size(memtable);
    options.set_max_write_buffer_number(limits::MEMTABLES_PER_FAMILY);
    options.set_target_file_size_base(limits::FILE);
    // The compression is the same on every level, so that a file that overlaps no other moves down without being
    // rewritten.
    options.set_compression_type(DBCompressionType::Lz4);
    // Only the ratio of deletions triggers a compaction, not the number of consecutive deletions.
    options.add_compact_on_deletion_collector_factory(0, 0, limits::DELETIONS_SHARE);
    options.set_ttl(limits::DELETIONS_AGE.as_secs());
    options
}

/// Write options that disable RocksDB's own write-ahead log (D1).
pub fn write() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}

/// Verifies the checksum of every block that is read from a file (P29).
pub fn read() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_verify_checksums(true);
    options
}

/// Caches nothing, and also reads deleted ranges, because a later compaction can fail on damage in them.
#[allow(deprecated, reason = "the bindings lack RocksDB's VerifyChecksum, and no other option reads deleted ranges")]
pub fn verify() -> ReadOptions {
    let mut options = read();
    options.fill_cache(false);
    options.set_ignore_range_deletions(true);
    options
}
