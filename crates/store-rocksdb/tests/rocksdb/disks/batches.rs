//! The write batches that all crash tests use, and the check that a recovered store holds a complete prefix of them.

use std::ops::ControlFlow;

use bytes::Bytes;
use handfast_store::{Family, Store, WriteBatch};
use handfast_store_rocksdb::{OpenError, RocksStore};

const VALUE_BYTES: usize = 2_000;
const COUNTER: &[u8] = b"batches";

/// How many batches were acknowledged as written, and as flushed, before the writer stopped.
#[derive(Debug, Clone, Copy, Default)]
pub struct Acknowledged {
    pub written: u64,
    pub flushed: u64,
}

/// Checks the store against what its writer had acknowledged. Returns the number of batches, or what is wrong.
pub fn verify(opened: &Result<RocksStore, OpenError>, acknowledged: Acknowledged) -> Result<u64, String> {
    let store = opened.as_ref().map_err(|error| format!("it does not open: {error}"))?;
    let count = whole(store)?;
    if (acknowledged.flushed..=acknowledged.written).contains(&count) {
        Ok(count)
    } else {
        Err(format!("{count} batches are left, {acknowledged:?}"))
    }
}

/// Batch n puts an entry into each family, deletes the entry of two batches ago, and puts the count into State.
pub fn batch(number: u64) -> WriteBatch {
    let mut batch = WriteBatch::default();
    batch.put(Family::State, COUNTER, number.to_be_bytes().to_vec());
    for family in Family::ALL {
        batch.put(family, number.to_be_bytes().to_vec(), vec![number as u8; VALUE_BYTES]);
        batch.delete(family, number.saturating_sub(2).to_be_bytes().to_vec());
    }
    batch
}

/// Checks that all families are as they were after the last batch that the store counts. Returns that count.
fn whole(store: &RocksStore) -> Result<u64, String> {
    let count = read_count(store)?;
    let latest: Vec<(u64, bool)> = (1..=count).skip(count.saturating_sub(2) as usize).map(|key| (key, true)).collect();
    for family in Family::ALL {
        let mut found = Vec::new();
        let scanned = store.scan(family, b"", b"", &mut |key, value| {
            if key != COUNTER {
                let number = u64::from_be_bytes(key.try_into().unwrap());
                found.push((number, value.len() == VALUE_BYTES && value.iter().all(|byte| *byte == number as u8)));
            }
            ControlFlow::Continue(())
        });
        scanned.map_err(|error| error.to_string())?;
        if found != latest {
            return Err(format!("{family:?} after {count} batches has {found:?}"));
        }
    }
    Ok(count)
}

pub fn count(store: &RocksStore) -> u64 {
    read_count(store).unwrap()
}

fn read_count(store: &RocksStore) -> Result<u64, String> {
    let found = store.get(Family::State, COUNTER).map_err(|error| error.to_string())?;
    Ok(found.map_or(0, |count: Bytes| u64::from_be_bytes(count[..].try_into().unwrap())))
}

/// The number in a writer's last report of this kind, such as `flushed 7`; 0 without one.
pub fn latest(reports: &[String], kind: &str) -> u64 {
    let number = |report: &String| report.strip_prefix(kind)?.trim().parse().ok();
    reports.iter().rev().find_map(number).unwrap_or(0)
}
