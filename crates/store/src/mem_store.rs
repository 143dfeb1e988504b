//! An in-memory store for tests and simulation. It can simulate a crash that loses any suffix of the unflushed writes.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use crate::{Family, ScanCallback, Store, StoreError, Write, WriteBatch};

/// A keyspace's entries, for each [`Family`] in its order. Copies share them until one of them is written to.
type Entries = [Arc<BTreeMap<Bytes, Bytes>>; Family::ALL.len()];

/// [`Store`] over `BTreeMap`s, for tests and the simulator.
#[derive(Debug, Clone, Default, Hash)]
pub struct MemStore {
    live: Entries,
    flushed: Entries,
    /// The batches since the last flush, oldest first: a crash keeps a prefix of them.
    unflushed: VecDeque<WriteBatch>,
}

impl MemStore {
    /// The store after a crash in which the first `surviving` unflushed batches were preserved.
    #[must_use]
    pub fn crashed(&self, surviving: usize) -> MemStore {
        let mut entries = self.flushed.clone();
        self.unflushed.iter().take(surviving).for_each(|batch| apply(&mut entries, batch));
        MemStore { live: entries.clone(), flushed: entries, unflushed: VecDeque::new() }
    }

    /// The number of batches that a crash may lose.
    pub fn unflushed(&self) -> usize {
        self.unflushed.len()
    }
}

impl Store for MemStore {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.live[family as usize].get(key).cloned())
    }

    fn scan(&self, family: Family, start: &[u8], end: &[u8], visit: &mut ScanCallback<'_>) -> Result<(), StoreError> {
        for (key, value) in self.live[family as usize].range::<[u8], _>((Bound::Included(start), Bound::Unbounded)) {
            let is_past_end = !end.is_empty() && key.as_ref() >= end;
            if is_past_end || visit(key, value).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError> {
        apply(&mut self.live, &batch);
        self.unflushed.push_back(batch);
        Ok(())
    }

    fn flush(&mut self) -> Result<(), StoreError> {
        for batch in self.unflushed.drain(..) {
            apply(&mut self.flushed, &batch);
        }
        Ok(())
    }
}

fn apply(entries: &mut Entries, batch: &WriteBatch) {
    for write in &batch.writes {
        match write {
            Write::Put { family, key, value } => {
                Arc::make_mut(&mut entries[*family as usize]).insert(key.clone(), value.clone());
            }
            Write::Delete { family, key } => {
                Arc::make_mut(&mut entries[*family as usize]).remove(key);
            }
            // An end before the start is an empty range here. A BTreeMap would panic.
            Write::DeleteRange { family, start, end } if start < end => {
                let family = Arc::make_mut(&mut entries[*family as usize]);
                let mut tail = family.split_off(start);
                family.append(&mut tail.split_off(end));
            }
            Write::DeleteRange { .. } => {}
        }
    }
}
