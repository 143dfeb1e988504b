//! A store that the node and the flusher share, as they share RocksDB. A crash resets it to its last flush.

use std::hash::{Hash, Hasher};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use bytes::Bytes;
use handfast_store::{Family, MemStore, ScanCallback, Store, StoreError, WriteBatch};

/// A clone shares the same store. A fork is a copy.
#[derive(Debug, Clone, Default)]
pub struct FlushedStore {
    shared: Arc<RwLock<MemStore>>,
}

impl FlushedStore {
    /// The callback of a scan may read again, as at RocksDB.
    fn lock(&self) -> RwLockReadGuard<'_, MemStore> {
        self.shared.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// The store after a crash: the last flush and the first `kept` writes since, because the store may have flushed by itself.
    #[must_use]
    pub fn crashed(&self, kept: usize) -> FlushedStore {
        FlushedStore { shared: Arc::new(RwLock::new(self.lock().crashed(kept))) }
    }

    #[must_use]
    pub fn fork(&self) -> FlushedStore {
        FlushedStore { shared: Arc::new(RwLock::new(self.lock().clone())) }
    }

    /// Hashes the content, and every state in which a crash could leave it.
    pub fn hash_at_risk(&self, hasher: &mut impl Hasher) {
        self.lock().hash(hasher);
    }

    /// The number of writes that a crash may lose.
    pub fn unflushed(&self) -> usize {
        self.lock().unflushed()
    }
}

impl Store for FlushedStore {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.lock().get(family, key)
    }

    fn scan(&self, family: Family, start: &[u8], end: &[u8], visit: &mut ScanCallback<'_>) -> Result<(), StoreError> {
        self.lock().scan(family, start, end, visit)
    }

    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError> {
        self.shared.write().unwrap_or_else(PoisonError::into_inner).write(batch)
    }

    fn flush(&mut self) -> Result<(), StoreError> {
        self.shared.write().unwrap_or_else(PoisonError::into_inner).flush()
    }
}
