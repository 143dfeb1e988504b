//! A second handle to the store, so that flushes, checkpoints and metrics do not block the thread that owns it.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use handfast_protocol::Gauge;
use handfast_store::{Family, StoreError};
use rocksdb::checkpoint::Checkpoint;
use rocksdb::properties::{self, PropName};
use rocksdb::{DB, FlushOptions};
use sha2::{Digest, Sha256};

use super::rocks_store::{failed_whole, handle};
use super::{limits, options};

/// Flushes a store while its owner keeps reading and writing. The database stays open until both handles are dropped.
#[derive(Clone)]
pub struct Flusher {
    database: Arc<DB>,
}

/// Omits the database handle, which has no useful debug output.
impl fmt::Debug for Flusher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Flusher").finish_non_exhaustive()
    }
}

impl Flusher {
    pub(super) fn new(database: Arc<DB>) -> Flusher {
        Flusher { database }
    }

    /// Whether this is the last handle to the store.
    pub fn is_last(&self) -> bool {
        Arc::strong_count(&self.database) == 1
    }

    /// The store's memory use and estimated key count. Omits values that RocksDB does not report.
    pub fn gauges(&self) -> impl Iterator<Item = Gauge> {
        let cache =
            self.database.property_int_value_cf(handle(&self.database, Family::State), properties::BLOCK_CACHE_USAGE);
        let memtables = self.sum(properties::SIZE_ALL_MEM_TABLES).map(|bytes| {
            Gauge::new("store_memtable_bytes", "Memory used by the store's memtables", bytes).of(limits::MEMTABLES_MAX)
        });
        let cache = cache.ok().flatten().map(|bytes| {
            Gauge::new("store_cache_bytes", "Memory used by the store's block cache", bytes).of(limits::BLOCK_CACHE)
        });
        let keys = self
            .sum(properties::ESTIMATE_NUM_KEYS)
            .map(|keys| Gauge::new("store_keys", "Estimated number of keys in the store", keys));
        [memtables, cache, keys].into_iter().flatten()
    }

    /// The number of records that were put or deleted since the last flush began.
    pub fn unflushed_records(&self) -> u64 {
        self.sum(properties::NUM_ENTRIES_ACTIVE_MEM_TABLE).unwrap_or_default()
    }

    /// A property of all families together, or `None` if RocksDB does not report it.
    fn sum(&self, property: &PropName) -> Option<u64> {
        let of = |family| self.database.property_int_value_cf(handle(&self.database, family), property).ok().flatten();
        Family::ALL.into_iter().map(of).sum()
    }

    /// Makes every write that completed before this call durable, in all column families. Concurrent writes may or may
    /// not be included, so read the applied position first if the log will be purged up to it. An error is fatal,
    /// because the writes since the last flush may never become durable.
    pub fn flush(&self) -> Result<(), StoreError> {
        let mut options = FlushOptions::default();
        options.set_wait(true);
        let families = Family::ALL.map(|family| handle(&self.database, family));
        self.database.flush_cfs_opt(&families, &options).map_err(|error| failed_whole("flush", &error))
    }

    /// Returns the SHA-256 hash of all keys and values. Writes after the call of `pinned` do not affect it. It ends
    /// early, with a meaningless result, when `is_wanted` returns `false`.
    pub fn checksum(&self, pinned: impl FnOnce(), is_wanted: impl Fn() -> bool) -> Result<[u8; 32], StoreError> {
        let (snapshot, mut hash) = (self.database.snapshot(), Sha256::new());
        pinned();
        for family in Family::ALL {
            let mut uncached = options::read();
            uncached.fill_cache(false);
            let mut entries = snapshot.raw_iterator_cf_opt(handle(&self.database, family), uncached);
            entries.seek_to_first();
            while let Some((key, value)) = entries.item().filter(|_| is_wanted()) {
                for part in [options::name(family).as_bytes(), key, value] {
                    hash.update((part.len() as u64).to_le_bytes());
                    hash.update(part);
                }
                entries.next();
            }
            entries.status().map_err(|error| failed_whole("read", &error))?;
        }
        Ok(hash.finalize().into())
    }

    /// Creates a RocksDB checkpoint in `dir`, which must not exist. The checkpoint is a durable, point-in-time copy.
    /// Its files are hard links where possible, which is safe because the table files are immutable.
    pub fn copy_to(&self, dir: &Path) -> Result<(), StoreError> {
        let copied = Checkpoint::new(&self.database).and_then(|checkpoint| checkpoint.create_checkpoint(dir));
        copied.map_err(|error| failed_whole("copy", &error))
    }
}
