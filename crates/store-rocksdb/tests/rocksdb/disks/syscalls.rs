//! Injects faults into the store's system calls with strace: the nth call fails, or the process is killed. Every fsync
//! gets every applicable fault. Writes and other modifying calls get one fault each, or all faults with
//! `HANDFAST_NIGHTLY`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Mutex;
use std::thread;
use std::time::Instant;

use handfast_store::Family;
use handfast_store_rocksdb::{OpenError, RocksStore};
use handfast_test_disks::{Ending, Fault, Strace, Traced, memory_directory, or_skip, say};
use tempfile::TempDir;

use crate::disks::batches::{Acknowledged, latest, verify};
use crate::disks::phases::{self, DIRECTORY, Phase};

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
const NOT_INJECTED_MAX: u32 = (2 * Family::ALL.len() * FAULTS.len()) as u32;

const FAULTS: [Fault; 3] = [Fault::Kill, Fault::Error("EIO"), Fault::Error("ENOSPC")];

/// For calls that write: nothing is written, and the caller has to try again.
const SHORT: Fault = Fault::Returns(0);

/// Makes a write report eight bytes that were not written, so that the caller continues after them.
const FALSE_SUCCESS: Fault = Fault::Returns(8);

/// Calls that may fail without an error from the store: they tidy up, reserve space, or make something that is there already. The
/// store must report every other failure.
const MAY_FAIL_SILENTLY: [&str; 5] = ["fallocate", "ftruncate", "mkdir", "openat", "unlink"];

/// A fault, and where it comes.
#[derive(Debug, Clone)]
struct Injection {
    phase: Phase,
    call: String,
    nth: u32,
    fault: Fault,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Killed,
    /// The store returned an error to the writer.
    Reported,
    /// The fault was survived: a file that is only tidied away, a reservation, a write that was tried again.
    Tolerated,
    /// The store refused to open after a write that falsely reported success.
    Detected,
    /// Another thread made the call: nothing failed, and nothing may be missing.
    NotInjected,
}

impl fmt::Display for Injection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?}, {} {}: {}", self.phase, self.call, self.nth, self.fault)
    }
}

#[test]
fn a_fault_at_every_call_keeps_what_was_flushed() {
    let Some(strace) = or_skip("a_fault_at_every_call_keeps_what_was_flushed", Strace::find()) else { return };
    let begun = Instant::now();
    let injections = injections(&strace);
    let outcomes: Mutex<BTreeMap<(String, Outcome), u32>> = Mutex::default();
    let next = Mutex::new(injections.iter());
    thread::scope(|scope| {
        for _ in 0..WRITERS {
            scope.spawn(|| {
                while let Some(injection) = { next.lock().unwrap().next() } {
                    let verified =
                        Run::new(&strace, "disks::phases::writes_and_starts_again", injection.phase, Some(injection))
                            .verify(injection);
                    let verified = verified.unwrap_or_else(|wrong| panic!("{injection}: {wrong}"));
                    *outcomes.lock().unwrap().entry((injection.call.clone(), verified)).or_default() += 1;
                }
            });
        }
    });
    let (seconds, outcomes) = (begun.elapsed().as_secs_f64(), outcomes.into_inner().unwrap());
    say(&format!("the store under strace: {} runs in {seconds:.1} s: {outcomes:?}", injections.len()));
    for call in ["openat", "write", "fdatasync", "fsync", "rename", "unlink"] {
        assert!(outcomes.keys().any(|(injected, _)| injected == call), "{call} is called: {outcomes:?}");
    }
    let of =
        |wanted| outcomes.iter().filter(|((_, outcomes), _)| *outcomes == wanted).map(|(_, runs)| runs).sum::<u32>();
    assert!(
        of(Outcome::Killed) > 50 && of(Outcome::Reported) > 50 && of(Outcome::NotInjected) <= NOT_INJECTED_MAX,
        "{outcomes:?}"
    );
}

/// Checks the verification itself: it must catch a writer that acknowledges a flush early, and one that ignores a
/// failed flush.
#[test]
fn a_faulty_writer_is_detected() {
    let Some(strace) = or_skip("a_faulty_writer_is_detected", Strace::find()) else { return };
    for (writer, fault) in
        [("disks::phases::acknowledges_early", Fault::Kill), ("disks::phases::ignores_failures", Fault::Error("EIO"))]
    {
        let is_detected = |nth| {
            let injection = Injection { phase: Phase::Flush, call: "fdatasync".to_owned(), nth, fault };
            Run::new(&strace, writer, injection.phase, Some(&injection)).verify(&injection).is_err()
        };
        assert!((1..=Family::ALL.len() as u32).all(is_detected), "{writer}");
    }
}

/// All faults to inject, derived from the calls of a run without faults.
fn injections(strace: &Strace) -> Vec<Injection> {
    let is_all = std::env::var_os("HANDFAST_NIGHTLY").is_some();
    let mut injections = Vec::new();
    for phase in Phase::ALL {
        let plain = Run::new(strace, "disks::phases::writes_and_starts_again", phase, None);
        assert!(plain.is_done(), "{:?}", plain.traced.reports);
        for (call, times) in plain.traced.calls.iter().filter(|(call, _)| !HARMLESS.contains(&call.as_str())) {
            let (faults, meets_all) = faults(call);
            for nth in 1..=*times {
                let offset = (nth - 1) as usize % faults.len();
                let met = if meets_all || is_all { &faults[..] } else { &faults[offset..=offset] };
                injections.extend(met.iter().map(|fault| Injection { phase, call: call.clone(), nth, fault: *fault }));
            }
        }
    }
    injections
}

/// The faults that a call can meet, and whether each of these calls meets all of them in every run of the tests.
fn faults(call: &str) -> (Vec<Fault>, bool) {
    match call {
        "write" | "pwrite64" => ([&FAULTS[..], &[SHORT, FALSE_SUCCESS]].concat(), false),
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
    fn new(strace: &Strace, writer: &str, phase: Phase, injection: Option<&Injection>) -> Run {
        let directory = memory_directory();
        let path = directory.path().canonicalize().unwrap();
        phases::lay_out(&path);
        let fault = injection.map(|injection| (injection.call.as_str(), injection.nth, injection.fault));
        let traced = strace.run(writer, (DIRECTORY, &path), &phase.files(&path), fault);
        Run { traced, directory }
    }

    fn is_done(&self) -> bool {
        self.traced.reports.iter().any(|report| report == "done")
    }

    /// The way in which the run ended, or what is wrong.
    fn verify(&self, injection: &Injection) -> Result<Outcome, String> {
        let is_spared = !self.traced.injected && injection.may_be_missed() && self.is_done();
        if !self.traced.injected && !is_spared {
            return Err(format!("the call did not come: {:?}", self.traced.reports));
        }
        let opened = RocksStore::open(&phases::store(self.directory.path()));
        if injection.fault == FALSE_SUCCESS && matches!(opened, Err(OpenError::Damaged { .. })) {
            return Ok(Outcome::Detected);
        }
        let (flushed, written) = (latest(&self.traced.reports, "flushed"), latest(&self.traced.reports, "writing"));
        verify(&opened, Acknowledged { flushed, written })?;
        match self.traced.ending {
            Ending::Returned if is_spared => Ok(Outcome::NotInjected),
            Ending::Killed => Ok(Outcome::Killed),
            Ending::Returned if !self.is_done() => Ok(Outcome::Reported),
            Ending::Returned if injection.may_be_survived() => Ok(Outcome::Tolerated),
            Ending::Returned => Err("the writer went on".to_owned()),
            Ending::Failed => Err(format!("the writer failed: {:?}", self.traced.reports)),
        }
    }
}

impl Injection {
    /// Several threads share the tables that a start opens, each time in another way. So the last calls of the thread that opened
    /// most may not come.
    fn may_be_missed(&self) -> bool {
        self.phase == Phase::Start && self.call == "openat"
    }

    fn may_be_survived(&self) -> bool {
        self.phase == Phase::Compaction
            || [SHORT, FALSE_SUCCESS].contains(&self.fault)
            || MAY_FAIL_SILENTLY.contains(&self.call.as_str())
    }
}
