//! The child process that strace traces. It creates a store, flushes, reopens it, flushes again and waits for a
//! compaction.
//!
//! strace counts calls per thread, and injects its fault into the first thread that reaches the nth call. That would
//! always be the thread that opens the store, never RocksDB's background threads. So the files have a different path in
//! each phase, only one thread changes them in a phase, and strace watches one of the paths.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use handfast_store::{Family, Store, StoreError};
use handfast_store_rocksdb::RocksStore;
use rocksdb::Env;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::disks::batches::{batch, count};

/// Set in the writer's process: the directory of the stages.
pub const DIRECTORY: &str = "HANDFAST_TEST_STORE_PARENT";

const STARTS: u32 = 2;

/// The flushes after each start. After the last one there are enough files for RocksDB to merge.
const FLUSHES: u32 = 2;

/// The wait for a merge ends when RocksDB's threads have slept for this long, however slow the host is. Without space, or
/// without the disk, the files are never merged.
const IDLE_MAX: Duration = Duration::from_millis(300);
const POLL_EVERY: Duration = Duration::from_millis(20);

/// Numbers of files that the writer may come to.
const NUMBERS: u64 = 40;

/// A part of the writer's work. One thread changes the files in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The thread that opens the store.
    Start,
    /// RocksDB's thread for flushes.
    Flush,
    /// RocksDB's thread for compactions.
    Compaction,
}

/// A deliberate bug in the writer, which the verification must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mutant {
    None,
    /// A flush is acknowledged before it has run.
    AcknowledgesEarly,
    /// A flush that fails is reported as done.
    PassesOver,
}

impl Phase {
    pub const ALL: [Phase; 3] = [Phase::Start, Phase::Flush, Phase::Compaction];

    fn name(self) -> &'static str {
        match self {
            Phase::Start => "start",
            Phase::Flush => "flush",
            Phase::Compaction => "merge",
        }
    }

    /// The directories of the store and every file that may come to be in them, as they are called in this stage.
    pub fn files(self, parent: &Path) -> Vec<PathBuf> {
        let parent = parent.join(self.name());
        let mut files = vec![parent.clone()];
        for store in [parent.join("store"), parent.join("store.new")] {
            files.extend(["CURRENT", "IDENTITY"].map(|name| store.join(name)));
            for number in 0..NUMBERS {
                let names = [
                    format!("{number:06}.sst"),
                    format!("{number:06}.dbtmp"),
                    format!("MANIFEST-{number:06}"),
                    format!("OPTIONS-{number:06}"),
                    format!("OPTIONS-{number:06}.dbtmp"),
                ];
                files.extend(names.map(|name| store.join(name)));
            }
            files.push(store);
        }
        files
    }
}

/// Creates the store's parent directory under the name of the first phase. The names of the other phases are symbolic
/// links to themselves. When a phase starts, its name is swapped with the previous one, so the old path leads to the
/// new one and the store still finds its files.
pub fn lay_out(parent: &Path) {
    fs::create_dir(parent.join(Phase::Start.name())).unwrap();
    for later in [Phase::Flush, Phase::Compaction] {
        symlink(later.name(), parent.join(later.name())).unwrap();
    }
}

pub fn store(parent: &Path) -> PathBuf {
    parent.join(Phase::Start.name()).join("store")
}

fn advance(parent: &Path, from: Phase, to: Phase) {
    renameat_with(CWD, parent.join(from.name()), CWD, parent.join(to.name()), RenameFlags::EXCHANGE).unwrap();
}

#[test]
#[ignore = "run by the tests that trace it, in a process of its own"]
fn writes_and_starts_again() {
    write(Mutant::None);
}

#[test]
#[ignore = "run by the tests that trace it, in a process of its own"]
fn acknowledges_early() {
    write(Mutant::AcknowledgesEarly);
}

#[test]
#[ignore = "run by the tests that trace it, in a process of its own"]
fn ignores_failures() {
    write(Mutant::PassesOver);
}

fn write(mutant: Mutant) {
    let parent = PathBuf::from(std::env::var_os(DIRECTORY).unwrap());
    // All stores of this process share this environment. Opening a store makes sure that there are threads for merges.
    let mut threads = Env::new().unwrap();
    for start in 1..=STARTS {
        let mut store = match RocksStore::open(&store(&parent)) {
            Ok(store) => store,
            Err(error) => return println!("did not start: {error}"),
        };
        threads.set_low_priority_background_threads(0);
        advance(&parent, Phase::Start, Phase::Flush);
        let mut written = count(&store);
        for _ in 0..FLUSHES {
            written += 1;
            println!("writing {written}");
            end_at_error(store.write(batch(written)));
            flush(&mut store, written, mutant);
        }
        if start == STARTS {
            advance(&parent, Phase::Flush, Phase::Compaction);
            threads.set_low_priority_background_threads(1);
            wait_for_compaction(&parent);
            end_at_error(store.write(batch(written)));
            println!("done");
            end();
        }
        drop(store);
        advance(&parent, Phase::Flush, Phase::Start);
    }
}

fn flush(store: &mut RocksStore, written: u64, mutant: Mutant) {
    if mutant == Mutant::AcknowledgesEarly {
        println!("flushed {written}");
    }
    let flushed = store.flush();
    if mutant != Mutant::PassesOver {
        end_at_error(flushed);
    }
    println!("flushed {written}");
}

fn end_at_error(result: Result<(), StoreError>) {
    if let Err(error) = result {
        println!("ended: {error}");
        end();
    }
}

/// Ends like a server whose disk fails (D12): without RocksDB's own close, which waits until the disk works again.
fn end() -> ! {
    std::process::exit(0)
}

/// Waits until one table of each family is left.
fn wait_for_compaction(parent: &Path) {
    // This spelling of the path is not the one that strace watches, because this is no call of the store.
    let files = parent.join(Phase::Compaction.name()).join("store/.");
    let tables = || {
        let names = fs::read_dir(&files).unwrap().map(|file| file.unwrap().file_name());
        names.filter(|name| name.to_string_lossy().ends_with(".sst")).count()
    };
    let mut idle = Duration::ZERO;
    while tables() > Family::ALL.len() && idle < IDLE_MAX {
        thread::sleep(POLL_EVERY);
        if threads_awake() <= 1 {
            idle += POLL_EVERY;
        }
    }
}

fn threads_awake() -> usize {
    let threads = fs::read_dir("/proc/self/task").unwrap().flatten();
    let states = threads.filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok());
    states.filter(|state| !state.contains(") S ")).count()
}
