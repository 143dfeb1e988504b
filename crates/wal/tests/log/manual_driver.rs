//! Tests of group commit through `CommitDriver`. Nothing happens until the test drives the log, and the results match
//! those of the writer thread.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use handfast_wal::disk::{Fault, SimulatedDisk};
use handfast_wal::{CommitDriver, Log, LogError, LogWriter, Record};

use crate::workload::SMALL;

type Results = Arc<Mutex<Vec<(u64, Result<(), LogError>)>>>;

fn start(disk: &SimulatedDisk) -> (LogWriter, CommitDriver<SimulatedDisk>, Results) {
    let (log, driver) = LogWriter::without_thread(Log::open(disk.clone(), SMALL).unwrap());
    (log, driver, Results::default())
}

fn append(log: &LogWriter, index: u64, results: &Results) {
    let results = Arc::clone(results);
    let record = Record::Entry { index, payload: Bytes::from(vec![index as u8; 20]) };
    log.append(vec![record], Box::new(move |result| results.lock().unwrap().push((index, result))));
}

fn taken(results: &Results) -> Vec<(u64, Result<(), LogError>)> {
    std::mem::take(&mut results.lock().unwrap())
}

#[test]
fn one_commit_syncs_all_pending_appends_together() {
    let disk = SimulatedDisk::new();
    let (log, mut driver, results) = start(&disk);
    let (changes, syncs) = (disk.changes(), disk.syncs());
    (1..=3).for_each(|index| append(&log, index, &results));
    assert_eq!((taken(&results), disk.changes(), log.last_index()), (vec![], changes, 3));

    assert!(driver.commit_pending());
    assert_eq!(taken(&results), [(1, Ok(())), (2, Ok(())), (3, Ok(()))]);
    assert_eq!(disk.syncs(), syncs + 1);
    assert!(!driver.commit_pending(), "nothing waits any more");

    // P28: an idle log records its synced position.
    let writes = disk.writes();
    assert!(driver.run_idle_work());
    assert_eq!(disk.writes(), writes + 1);
    assert!(!driver.run_idle_work());
    drop((log, driver));
    assert_eq!(Log::open(disk, SMALL).unwrap().last_index(), 3);
}

/// The log rejects every append after a failure (D12).
#[test]
fn a_failed_commit_poisons_the_log() {
    let disk = SimulatedDisk::new();
    let (log, mut driver, results) = start(&disk);
    append(&log, 1, &results);
    disk.plan(Fault::SyncError { nth: 0 });
    assert!(driver.commit_pending());
    assert!(matches!(taken(&results).as_slice(), [(1, Err(LogError::Disk(_)))]));
    let changes = disk.changes();
    append(&log, 2, &results);
    assert!(matches!(taken(&results).as_slice(), [(2, Err(LogError::Poisoned { .. }))]));
    assert!(!driver.commit_pending() && !driver.run_idle_work());
    assert_eq!(disk.changes(), changes);
}

#[test]
fn dropping_the_driver_closes_the_log() {
    let (log, driver, results) = start(&SimulatedDisk::new());
    append(&log, 1, &results);
    drop(driver);
    append(&log, 2, &results);
    assert_eq!(taken(&results), [(1, Err(LogError::Closed)), (2, Err(LogError::Closed))]);
}

#[test]
fn appends_accepted_before_shutdown_are_written() {
    let disk = SimulatedDisk::new();
    let (log, mut driver, results) = start(&disk);
    append(&log, 1, &results);
    log.shutdown();
    append(&log, 2, &results);
    assert_eq!(taken(&results), [(2, Err(LogError::Closed))]);
    assert!(driver.commit_pending());
    assert_eq!(taken(&results), [(1, Ok(()))]);
    assert!(driver.commit_pending(), "shutdown records the synced position");
    assert!(!driver.commit_pending());
    assert_eq!(Log::open(disk, SMALL).unwrap().last_index(), 1);
}
