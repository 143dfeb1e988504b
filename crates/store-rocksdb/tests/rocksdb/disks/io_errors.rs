//! Injects failed file operations and short writes. The store must report the error and lose no acknowledged flush
//! (D12).

use std::path::Path;
use std::thread;
use std::time::Instant;

use handfast_fault_env::{Failing, FaultEnv, Surviving, Unsynced};
use handfast_store::Store;
use handfast_store_rocksdb::{OpenError, RocksStore};
use handfast_test_disks::{copy_directory, memory_directory, say};

use crate::disks::batches::{Acknowledged, batch, verify};

/// Enough for a compaction among the flushes.
const FLUSHES: u64 = 6;

/// Compactions run at varying times. Only this many runs without an injected fault show that every file operation has
/// been tried.
const MISSED: u32 = 8;

/// The kind of change that fails.
#[derive(Debug, Clone, Copy)]
enum FaultTarget {
    /// Any change. Nothing of it happens.
    Change,
    /// A write. This many eighths of it are on the disk to stay.
    Write(u32),
}

/// The result of one run.
#[derive(Debug, Default)]
struct Run {
    acknowledged: Acknowledged,
    /// The change that was to fail came before the last flush.
    injected: bool,
    /// The last flush failed, or the start did.
    failed: bool,
}

#[test]
fn a_failed_file_operation_is_reported_and_loses_no_acknowledged_flush() {
    transient_and_permanent(|failing| {
        let (injected, reported) = fail_each(FaultTarget::Change, failing);
        assert!(injected > 60 && reported > 40, "{injected} changes, {reported} told");
    });
}

/// The part that arrives ends in the head of a record, in it, or behind the first of several that belong together.
#[test]
fn a_short_write_is_reported_and_loses_no_acknowledged_flush() {
    transient_and_permanent(|failing| {
        let parts: &[u32] = if std::env::var_os("HANDFAST_NIGHTLY").is_some() { &[1, 4, 7] } else { &[4] };
        for &eighths in parts {
            let (injected, reported) = fail_each(FaultTarget::Write(eighths), failing);
            assert!(injected > 20 && reported > 15, "{injected} writes, {reported} told");
        }
    });
}

/// Runs both at the same time, because each waits for its store's own threads.
fn transient_and_permanent(test: impl Fn(Failing) + Sync) {
    thread::scope(|scope| {
        for failing in [Failing::Once, Failing::Permanently] {
            let test = &test;
            scope.spawn(move || test(failing));
        }
    });
}

/// Fails each change or write of the store in a separate run. Returns how many there are, and how many runs reported an
/// error.
fn fail_each(what: FaultTarget, failing: Failing) -> (u64, u32) {
    let (begun, dir, faults) = (Instant::now(), memory_directory(), FaultEnv::new(Unsynced::Volatile));
    let empty = dir.path().join("empty");
    drop(RocksStore::open_in(faults.env(), &empty).unwrap());
    faults.forget();
    let (mut reported, mut nth, mut missed) = (0, 0, 0);
    while missed < MISSED {
        let path = dir.path().join(nth.to_string());
        copy_directory(&empty, &path).unwrap();
        match what {
            FaultTarget::Change => faults.fail_after(nth, failing),
            FaultTarget::Write(eighths) => faults.cut_short(nth, eighths, failing),
        }
        let run = run(&faults, &path);
        // A single failure may go unnoticed, if the change only tidies something away.
        assert!(
            !(run.injected && failing == Failing::Permanently) || run.failed,
            "{what:?} {nth} failed and nobody heard"
        );
        reported += u32::from(run.failed);
        faults.cut();
        faults.restore(Surviving::Nothing);
        faults.lose_unsynced_names();
        let opened = RocksStore::open_in(faults.env(), &path);
        verify(&opened, run.acknowledged).unwrap_or_else(|wrong| panic!("{what:?} {nth} failed, {failing:?}: {wrong}"));
        faults.cut();
        drop(opened);
        faults.forget();
        std::fs::remove_dir_all(&path).unwrap();
        missed = if run.injected { 0 } else { missed + 1 };
        nth += 1;
    }
    let (injected, seconds) = (nth - u64::from(MISSED), begun.elapsed().as_secs_f64());
    say(&format!(
        "the store on files that refuse: {what:?} failing {failing:?}: {injected}, {reported} told, {seconds:.1} s"
    ));
    (injected, reported)
}

/// Writes and flushes, and goes on after a failure. The store must not lie to a caller who does not stop at an error.
fn run(faults: &FaultEnv, path: &Path) -> Run {
    let mut run = Run::default();
    let mut store = match RocksStore::open_in(faults.env(), path) {
        Ok(store) => store,
        Err(OpenError::Failed { .. } | OpenError::Damaged { .. }) => {
            return Run { injected: true, failed: true, ..run };
        }
        Err(other) => panic!("{other}"),
    };
    for _ in 0..FLUSHES {
        if store.write(batch(run.acknowledged.written + 1)).is_ok() {
            run.acknowledged.written += 1;
        }
        run.injected = faults.has_failed();
        run.failed = store.flush().is_err();
        if !run.failed {
            run.acknowledged.flushed = run.acknowledged.written;
        }
    }
    // Nothing more is written when it is closed.
    faults.cut();
    run
}
