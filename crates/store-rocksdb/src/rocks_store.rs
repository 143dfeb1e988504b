//! [`RocksStore`], which implements reads, scans, atomic writes and flushes on RocksDB.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use handfast_store::{Family, ScanCallback, Store, StoreError, Write, WriteBatch};
use rocksdb::{ColumnFamily, DB, Env, Error, Options, ReadOptions, WriteOptions};

use super::{Flusher, OpenError, open, options};

/// The most bytes that RocksDB writes for a change besides its key and value: kind, family and two lengths.
const WRITE_HEADER_BYTES: usize = 16;

/// [`Store`] over RocksDB. Only one process has it open.
#[allow(missing_debug_implementations, reason = "a database handle has no useful debug form")]
pub struct RocksStore {
    database: Arc<DB>,
    write_options: WriteOptions,
    read_options: ReadOptions,
}

impl RocksStore {
    /// Opens the store in `dir`. Creates an empty store if the directory is missing or empty.
    pub fn open(dir: &Path) -> Result<RocksStore, OpenError> {
        RocksStore::open_with(dir, &options::database())
    }

    /// Like [`RocksStore::open`], in a custom RocksDB environment. Tests use this to inject I/O faults.
    pub fn open_in(environment: &Env, dir: &Path) -> Result<RocksStore, OpenError> {
        let mut db_options = options::database();
        db_options.set_env(environment);
        RocksStore::open_with(dir, &db_options)
    }

    /// Opens a store read-only, without changing it. No other process may be writing to it.
    pub fn open_to_read(dir: &Path) -> Result<RocksStore, OpenError> {
        Ok(RocksStore::over(open::open_to_read(dir, &options::database())?))
    }

    fn open_with(dir: &Path, db_options: &Options) -> Result<RocksStore, OpenError> {
        Ok(RocksStore::over(open::open(dir, db_options)?))
    }

    fn over(database: DB) -> RocksStore {
        RocksStore { database: Arc::new(database), write_options: options::write(), read_options: options::read() }
    }

    /// Returns a handle that flushes this store from another thread.
    pub fn flusher(&self) -> Flusher {
        Flusher::new(Arc::clone(&self.database))
    }

    /// Reads every record, which verifies the checksums of its blocks. `progress` gets the size of each, and can end the
    /// reading. Cached blocks are not read again, so the store should be newly opened.
    pub fn verify(&self, mut progress: impl FnMut(usize) -> ControlFlow<()>) -> Result<ControlFlow<()>, StoreError> {
        for family in Family::ALL {
            let mut entries = self.database.raw_iterator_cf_opt(handle(&self.database, family), options::verify());
            entries.seek_to_first();
            while let Some((key, value)) = entries.item() {
                if progress(key.len() + value.len()).is_break() {
                    return Ok(ControlFlow::Break(()));
                }
                entries.next();
            }
            entries.status().map_err(|error| failed("scan", family, &error))?;
        }
        Ok(ControlFlow::Continue(()))
    }
}

impl Store for RocksStore {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let found = self.database.get_pinned_cf_opt(handle(&self.database, family), key, &self.read_options);
        match found {
            Ok(value) => Ok(value.map(|value| Bytes::copy_from_slice(&value))),
            Err(error) => Err(failed("read", family, &error)),
        }
    }

    fn scan(&self, family: Family, start: &[u8], end: &[u8], visit: &mut ScanCallback<'_>) -> Result<(), StoreError> {
        if !end.is_empty() && start >= end {
            return Ok(());
        }
        let mut bounded = options::read();
        if !end.is_empty() {
            bounded.set_iterate_upper_bound(end);
        }
        let mut entries = self.database.raw_iterator_cf_opt(handle(&self.database, family), bounded);
        entries.seek(start);
        while let Some((key, value)) = entries.item() {
            if visit(key, value) == ControlFlow::Break(()) {
                return Ok(());
            }
            entries.next();
        }
        // A corrupt block ends the iteration just like the last key. Only the status distinguishes the two (P29).
        entries.status().map_err(|error| failed("scan", family, &error))
    }

    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError> {
        let bytes = batch.writes.iter().map(|write| write.bytes() + WRITE_HEADER_BYTES).sum();
        let mut writes = rocksdb::WriteBatch::with_capacity_bytes(bytes);
        for write in batch.writes {
            let family = handle(&self.database, write.family());
            match write {
                Write::Put { key, value, .. } => writes.put_cf(family, key, value),
                Write::Delete { key, .. } => writes.delete_cf(family, key),
                Write::DeleteRange { start, end, .. } if start < end => {
                    writes.delete_range_cf(family, start, end);
                }
                Write::DeleteRange { .. } => {}
            }
        }
        self.database.write_opt(writes, &self.write_options).map_err(|error| failed_whole("write a batch", &error))
    }

    fn flush(&mut self) -> Result<(), StoreError> {
        self.flusher().flush()
    }
}

pub(super) fn handle(database: &DB, family: Family) -> &ColumnFamily {
    database.cf_handle(options::name(family)).expect("a store opens with all of its families or not at all")
}

fn failed(operation: &'static str, family: Family, error: &Error) -> StoreError {
    StoreError::Failed { operation, family, cause: error.to_string() }
}

pub(super) fn failed_whole(operation: &'static str, error: &Error) -> StoreError {
    StoreError::FailedWhole { operation, cause: error.to_string() }
}
