//! A store that records its reads, for tests of what an operation costs.

use std::cell::{Cell, RefCell};

use bytes::Bytes;
use handfast_store::{Family, MemStore, ScanCallback, Store, StoreError, WriteBatch};

pub struct Watched<'a> {
    store: &'a MemStore,
    pub lookups: Cell<usize>,
    /// The range of each scan.
    pub scanned: RefCell<Vec<(Vec<u8>, Vec<u8>)>>,
}

impl Watched<'_> {
    pub fn new(store: &MemStore) -> Watched<'_> {
        Watched { store, lookups: Cell::default(), scanned: RefCell::default() }
    }

    /// The numbers of lookups and of scans.
    pub fn reads(&self) -> (usize, usize) {
        (self.lookups.get(), self.scanned.borrow().len())
    }
}

impl Store for Watched<'_> {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.lookups.set(self.lookups.get() + 1);
        self.store.get(family, key)
    }

    fn scan(&self, family: Family, start: &[u8], end: &[u8], visit: &mut ScanCallback<'_>) -> Result<(), StoreError> {
        self.scanned.borrow_mut().push((start.to_vec(), end.to_vec()));
        self.store.scan(family, start, end, visit)
    }

    fn write(&mut self, _: WriteBatch) -> Result<(), StoreError> {
        unreachable!("only read")
    }

    fn flush(&mut self) -> Result<(), StoreError> {
        unreachable!("only read")
    }
}
