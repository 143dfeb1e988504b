//! The store on a real disk whose nth call fails, or is the process's last. Every call that writes or syncs meets every fault
//! that it can meet. The other calls that change a file, such as renames, meet one fault each, and all of them with
//! `HANDFAST_NIGHTLY`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Mutex;
use std::thread;
use std::time::Instant;

use handfast_store::Family;
use handfast_store_rocksdb::{OpenError, RocksStore};
use handfast_test_disks::{Ending, Fault, Strace, Traced, memory_directory, say, skipped};
use tempfile::TempDir;

use crate::disks::batches::{Told, judge, latest};
use crate::disks::stages::{self, DIRECTORY, Stage};

/// Writers at once: they wait for most of their time. RocksDB sleeps for a second after a flush that failed.
const WRITERS: usize = 8;

/// Calls to the store's files that meet no fault: they change nothing, RocksDB may ignore their failure, or they begin a stage.
const HARMLESS: [&str; 18] = [
    "access",
    "close",
    "fadvise64",
    "fcntl",
    "fstat",
    "fstatfs",
    "getdents64",
    "lseek",
    "madvise",
    "mmap",
    "newfstatat",
    "pread64",
    "read",
    "readahead",
    "readlink",
    "renameat2",
    "statx",
    "sync_file_range",
];

/// A second start opens two tables of each family, and each opening meets each fault or is spared.
const SPARED_MAX: u32 = (2 * Family::ALL.len() * FAULTS.len()) as u32;

const FAULTS: [Fault; 3] = [Fault::Kill, Fault::Error("EIO"), Fault::Error("ENOSPC")];

/// For calls that write: nothing is written, and the caller has to try again.
const SHORT: Fault = Fault::Returns(0);

/// A lie for calls that write: eight bytes are not there, and the caller goes on behind them.
const LIE: Fault = Fault::Returns(8);

/// Calls that may fail without an error from the store: they tidy up, reserve space, or make something that is there already. The
/// store must report every other failure.
const MAY_GO_ON: [&str; 5] = ["fallocate", "ftruncate", "mkdir", "openat", "unlink"];

/// A fault, and where it comes.
#[derive(Debug, Clone)]
struct Strike {
    stage: Stage,
    call: String,
    nth: u32,
    fault: Fault,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Came {
    Killed,
    /// The writer was told of the fault.
    Told,
    /// The fault was survived: a file that is only tidied away, a reservation, a write that was tried again.
    WentOn,
    /// The store does not open after a lie.
    FoundOut,
    /// Another thread made the call: nothing failed, and nothing may be missing.
    Spared,
}

impl fmt::Display for Strike {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?}, {} {}: {}", self.stage, self.call, self.nth, self.fault)
    }
}

#[test]
fn a_fault_at_every_call_keeps_what_was_flushed() {
    let strace = match Strace::find() {
        Ok(strace) => strace,
        Err(reason) => return skipped("a_fault_at_every_call_keeps_what_was_flushed", &reason),
    };
    let begun = Instant::now();
    let strikes = strikes(&strace);
    let came: Mutex<BTreeMap<(String, Came), u32>> = Mutex::default();
    let next = Mutex::new(strikes.iter());
    thread::scope(|scope| {
        for _ in 0..WRITERS {
            scope.spawn(|| {
                while let Some(strike) = { next.lock().unwrap().next() } {
                    let judged =
                        Run::new(&strace, "disks::stages::writes_and_starts_again", strike.stage, Some(strike))
                            .judge(strike);
                    let judged = judged.unwrap_or_else(|wrong| panic!("{strike}: {wrong}"));
                    *came.lock().unwrap().entry((strike.call.clone(), judged)).or_default() += 1;
                }
            });
        }
    });
    let (seconds, came) = (begun.elapsed().as_secs_f64(), came.into_inner().unwrap());
    say(&format!("the store under strace: {} runs in {seconds:.1} s: {came:?}", strikes.len()));
    for call in ["openat", "write", "fdatasync", "fsync", "rename", "unlink"] {
        assert!(came.keys().any(|(struck, _)| struck == call), "{call} is called: {came:?}");
    }
    let of = |wanted| came.iter().filter(|((_, came), _)| *came == wanted).map(|(_, runs)| runs).sum::<u32>();
    assert!(of(Came::Killed) > 50 && of(Came::Told) > 50 && of(Came::Spared) <= SPARED_MAX, "{came:?}");
}

/// A control of the judgement: it finds a writer that reports a flush before it is made, and one that ignores a failed flush.
#[test]
fn a_writer_that_errs_is_found_out() {
    let strace = match Strace::find() {
        Ok(strace) => strace,
        Err(reason) => return skipped("a_writer_that_errs_is_found_out", &reason),
    };
    for (writer, fault) in
        [("disks::stages::answers_early", Fault::Kill), ("disks::stages::passes_over_failures", Fault::Error("EIO"))]
    {
        let is_found_out = |nth| {
            let strike = Strike { stage: Stage::Flush, call: "fdatasync".to_owned(), nth, fault };
            Run::new(&strace, writer, strike.stage, Some(&strike)).judge(&strike).is_err()
        };
        assert!((1..=Family::ALL.len() as u32).all(is_found_out), "{writer}");
    }
}

/// All strikes that are due, from the calls that a writer makes without any.
fn strikes(strace: &Strace) -> Vec<Strike> {
    let is_all = std::env::var_os("HANDFAST_NIGHTLY").is_some();
    let mut strikes = Vec::new();
    for stage in Stage::ALL {
        let plain = Run::new(strace, "disks::stages::writes_and_starts_again", stage, None);
        assert!(plain.is_done(), "{:?}", plain.traced.reports);
        for (call, times) in plain.traced.calls.iter().filter(|(call, _)| !HARMLESS.contains(&call.as_str())) {
            let (faults, meets_all) = faults(call);
            for nth in 1..=*times {
                let turn = (nth - 1) as usize % faults.len();
                let met = if meets_all || is_all { &faults[..] } else { &faults[turn..=turn] };
                strikes.extend(met.iter().map(|fault| Strike { stage, call: call.clone(), nth, fault: *fault }));
            }
        }
    }
    strikes
}

/// The faults that a call can meet, and whether each of these calls meets all of them in every run of the tests.
fn faults(call: &str) -> (Vec<Fault>, bool) {
    match call {
        "write" | "pwrite64" => ([&FAULTS[..], &[SHORT, LIE]].concat(), true),
        "fsync" | "fdatasync" => (FAULTS.to_vec(), true),
        _ => (FAULTS.to_vec(), false),
    }
}

/// A writer that was traced to its end, and the directory it left.
struct Run {
    traced: Traced,
    directory: TempDir,
}

impl Run {
    fn new(strace: &Strace, writer: &str, stage: Stage, strike: Option<&Strike>) -> Run {
        let directory = memory_directory();
        let path = directory.path().canonicalize().unwrap();
        stages::lay_out(&path);
        let fault = strike.map(|strike| (strike.call.as_str(), strike.nth, strike.fault));
        let traced = strace.run(writer, (DIRECTORY, &path), &stage.files(&path), fault);
        Run { traced, directory }
    }

    fn is_done(&self) -> bool {
        self.traced.reports.iter().any(|report| report == "done")
    }

    /// The way in which the run ended, or what is wrong.
    fn judge(&self, strike: &Strike) -> Result<Came, String> {
        let is_spared = !self.traced.struck && strike.may_be_spared() && self.is_done();
        if !self.traced.struck && !is_spared {
            return Err(format!("the call did not come: {:?}", self.traced.reports));
        }
        let opened = RocksStore::open(&stages::store(self.directory.path()));
        if strike.fault == LIE && matches!(opened, Err(OpenError::Damaged { .. })) {
            return Ok(Came::FoundOut);
        }
        let (flushed, written) = (latest(&self.traced.reports, "flushed"), latest(&self.traced.reports, "writing"));
        judge(&opened, Told { flushed, written })?;
        match self.traced.ending {
            Ending::Returned if is_spared => Ok(Came::Spared),
            Ending::Killed => Ok(Came::Killed),
            Ending::Returned if !self.is_done() => Ok(Came::Told),
            Ending::Returned if strike.may_be_survived() => Ok(Came::WentOn),
            Ending::Returned => Err("the writer went on".to_owned()),
            Ending::Failed => Err(format!("the writer failed: {:?}", self.traced.reports)),
        }
    }
}

impl Strike {
    /// Several threads share the tables that a start opens, each time in another way. So the last calls of the thread that opened
    /// most may not come.
    fn may_be_spared(&self) -> bool {
        self.stage == Stage::Start && self.call == "openat"
    }

    fn may_be_survived(&self) -> bool {
        self.stage == Stage::Merge || [SHORT, LIE].contains(&self.fault) || MAY_GO_ON.contains(&self.call.as_str())
    }
}
