//! A store wrapper that postpones the latest write, so that the server can send responses before it updates the store.

use std::cell::{Ref, RefCell};

use bytes::Bytes;

use crate::{Family, ScanCallback, Store, StoreError, WriteBatch};

/// Holds back the last batch until [`Deferred::write_out`]. Every other operation writes that batch first, so the
/// contract of [`Store`] still holds. A crash may lose the batch, like any unflushed write. Responding first is safe,
/// because the log already has the entry.
#[allow(missing_debug_implementations, reason = "a store has no useful debug form")]
pub struct Deferred<S> {
    state: RefCell<State<S>>,
}

struct State<S> {
    store: S,
    batch: Option<WriteBatch>,
}

impl<S: Store> Deferred<S> {
    pub fn new(store: S) -> Deferred<S> {
        Deferred { state: RefCell::new(State { store, batch: None }) }
    }

    /// The store without the waiting batch, as a crash leaves it.
    pub fn into_inner(self) -> S {
        self.state.into_inner().store
    }

    /// Returns when the store has all that was written before this call.
    pub fn write_out(&self) -> Result<(), StoreError> {
        self.written().map(drop)
    }

    fn written(&self) -> Result<Ref<'_, S>, StoreError> {
        // A scan's callback may read the store too. No batch is pending then, so the mutable borrow is skipped.
        if self.state.borrow().batch.is_some() {
            self.state.borrow_mut().write_out()?;
        }
        Ok(Ref::map(self.state.borrow(), |state| &state.store))
    }
}

impl<S: Store> State<S> {
    fn write_out(&mut self) -> Result<(), StoreError> {
        self.batch.take().map_or(Ok(()), |batch| self.store.write(batch))
    }
}

impl<S: Store> Store for Deferred<S> {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.written()?.get(family, key)
    }

    fn scan(&self, family: Family, start: &[u8], end: &[u8], visit: &mut ScanCallback<'_>) -> Result<(), StoreError> {
        self.written()?.scan(family, start, end, visit)
    }

    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError> {
        let state = self.state.get_mut();
        state.write_out()?;
        state.batch = Some(batch);
        Ok(())
    }

    fn flush(&mut self) -> Result<(), StoreError> {
        let state = self.state.get_mut();
        state.write_out()?;
        state.store.flush()
    }
}
