//! Files that refuse a change, or take a part of a write: the store says so, and no flush that it has answered is lost (D12).

use std::path::Path;
use std::thread;
use std::time::Instant;

use handfast_fault_env::{Failing, FaultEnv, Left, Unsynced};
use handfast_store::Store;
use handfast_store_rocksdb::{OpenError, RocksStore};
use handfast_test_disks::{copy_directory, memory_directory, say};

use crate::disks::batches::{Told, batch, judge};

/// Enough for a compaction among the flushes.
const FLUSHES: u64 = 6;

/// A compaction is late at times, and so are its changes. Only this many runs without a struck change show that there are no
/// more.
const MISSED: u32 = 8;

/// The kind of change that fails.
#[derive(Debug, Clone, Copy)]
enum Struck {
    /// Any change. Nothing of it happens.
    Change,
    /// A write. This many eighths of it are on the disk to stay.
    Write(u32),
}

/// The result of one run.
#[derive(Debug, Default)]
struct Run {
    told: Told,
    /// The change that was to fail came before the last flush.
    struck: bool,
    /// The last flush failed, or the start did.
    failed: bool,
}

#[test]
fn every_change_that_fails_is_told_and_costs_no_flush_that_was_answered() {
    once_and_for_good(|failing| {
        let (struck, told) = strike_each(Struck::Change, failing);
        assert!(struck > 60 && told > 40, "{struck} changes, {told} told");
    });
}

/// The part that arrives ends in the head of a record, in it, or behind the first of several that belong together.
#[test]
fn every_write_that_is_cut_short_is_told_and_costs_no_flush_that_was_answered() {
    once_and_for_good(|failing| {
        for eighths in [1, 4, 7] {
            let (struck, told) = strike_each(Struck::Write(eighths), failing);
            assert!(struck > 20 && told > 15, "{struck} writes, {told} told");
        }
    });
}

/// Runs both at the same time, because each waits for its store's own threads.
fn once_and_for_good(test: impl Fn(Failing) + Sync) {
    thread::scope(|scope| {
        for failing in [Failing::Once, Failing::On] {
            let test = &test;
            scope.spawn(move || test(failing));
        }
    });
}

/// Strikes each change or write that a store makes, in a run of its own. Returns how many there are, and how many runs were told
/// of it.
fn strike_each(what: Struck, failing: Failing) -> (u64, u32) {
    let (begun, dir, faults) = (Instant::now(), memory_directory(), FaultEnv::new(Unsynced::Volatile));
    let empty = dir.path().join("empty");
    drop(RocksStore::open_in(faults.env(), &empty).unwrap());
    faults.forget();
    let (mut told, mut nth, mut missed) = (0, 0, 0);
    while missed < MISSED {
        let path = dir.path().join(nth.to_string());
        copy_directory(&empty, &path).unwrap();
        match what {
            Struck::Change => faults.strike(nth, failing),
            Struck::Write(eighths) => faults.cut_short(nth, eighths, failing),
        }
        let run = run(&faults, &path);
        // A single failure may go unnoticed, if the change only tidies something away.
        assert!(!(run.struck && failing == Failing::On) || run.failed, "{what:?} {nth} failed and nobody heard");
        told += u32::from(run.failed);
        faults.cut();
        faults.restore(Left::Nothing);
        faults.lose_unsynced_names();
        let opened = RocksStore::open_in(faults.env(), &path);
        judge(&opened, run.told).unwrap_or_else(|wrong| panic!("{what:?} {nth} failed, {failing:?}: {wrong}"));
        faults.cut();
        drop(opened);
        faults.forget();
        std::fs::remove_dir_all(&path).unwrap();
        missed = if run.struck { 0 } else { missed + 1 };
        nth += 1;
    }
    let (struck, seconds) = (nth - u64::from(MISSED), begun.elapsed().as_secs_f64());
    say(&format!(
        "the store on files that refuse: {what:?} failing {failing:?}: {struck}, {told} told, {seconds:.1} s"
    ));
    (struck, told)
}

/// Writes and flushes, and goes on after a failure. The store must not lie to a caller who does not stop at an error.
fn run(faults: &FaultEnv, path: &Path) -> Run {
    let mut run = Run::default();
    let mut store = match RocksStore::open_in(faults.env(), path) {
        Ok(store) => store,
        Err(OpenError::Failed { .. } | OpenError::Damaged { .. }) => return Run { struck: true, failed: true, ..run },
        Err(other) => panic!("{other}"),
    };
    for _ in 0..FLUSHES {
        if store.write(batch(run.told.written + 1)).is_ok() {
            run.told.written += 1;
        }
        run.struck = faults.has_struck();
        run.failed = store.flush().is_err();
        if !run.failed {
            run.told.flushed = run.told.written;
        }
    }
    // Nothing more is written when it is closed.
    faults.cut();
    run
}
