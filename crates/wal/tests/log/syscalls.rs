//! Injects faults into the log's system calls with strace. For every n and every call that modifies a file, the nth
//! call fails or the process is killed.
//!
//! After each fault the log must hold a prefix of the records that includes everything reported as synced, and no
//! partial record. An error poisons the log (D12), and two consecutive recoveries return the same records.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Instant;

use handfast_test_disks::{Ending, Fault, Strace, Traced, memory_directory, or_skip, say};
use handfast_wal::OpenError;
use tempfile::TempDir;

use crate::model::{History, Model};
use crate::script::{self, DIRECTORY, Step, script};
use crate::workload::SMALL;

const SEED: u64 = 3;

/// The number of steps between two starts, and of starts. They are enough to change segments and to free some by purges, and
/// each start copies a tail.
const STEPS: usize = 16;
const STARTS: usize = 2;

/// Calls to the log's files that change nothing, as its disk makes them.
const HARMLESS: [&str; 9] =
    ["close", "fcntl", "fstat", "getdents64", "lseek", "newfstatat", "pread64", "read", "statx"];

/// The script uses fewer segments and spares than this.
const NUMBERS: u64 = 40;

/// The faults to try at a call of this kind.
fn faults(call: &str) -> Vec<Fault> {
    let mut faults = vec![Fault::Kill, Fault::Error("EIO"), Fault::Error("ENOSPC")];
    match call {
        // One fault returns 0, as if nothing was written. The other reports eight bytes that were not written, and the
        // caller continues after them.
        "pwrite64" => faults.extend([Fault::Returns(0), FALSE_SUCCESS]),
        // The file system cannot reserve space, so the log writes zeros.
        "fallocate" => faults.push(Fault::Error("EOPNOTSUPP")),
        _ => {}
    }
    faults
}

const FALSE_SUCCESS: Fault = Fault::Returns(8);

/// The log may continue if there is no space for a spare, or if the directory already exists. Every other fault poisons
/// it (D12).
fn may_continue(call: &str, fault: Fault) -> bool {
    call == "mkdir" || fault == Fault::Error("EOPNOTSUPP") || fault == Fault::Error("ENOSPC")
}

fn steps() -> Vec<Step> {
    let mut steps = script(SEED, &Model::default(), STEPS * STARTS);
    for last in steps.iter_mut().skip(STEPS - 1).step_by(STEPS) {
        // Closing a log marks its end.
        last.is_marked = true;
    }
    steps
}

/// The results of the runs.
#[derive(Debug, Default)]
struct Tally {
    runs: BTreeMap<String, u32>,
    killed: u32,
    failed: u32,
    /// The log went on after the fault: without a spare, or with zeros in place of a reservation.
    went_on: u32,
    lies: u32,
    false_successes_detected: u32,
}

#[test]
fn a_fault_at_every_call_keeps_what_was_synced() {
    let Some(strace) = or_skip("a_fault_at_every_call_keeps_what_was_synced", Strace::find()) else { return };
    let (begun, steps, mut tally) = (Instant::now(), steps(), Tally::default());
    let plain = Run::new(&strace, None);
    assert_eq!((plain.traced.ending, plain.is_done()), (Ending::Returned, true), "{:?}", plain.traced.reports);
    let calls = plain.traced.calls;
    for (call, times) in calls.iter().filter(|(call, _)| !HARMLESS.contains(&call.as_str())) {
        for fault in faults(call) {
            for nth in 1..=*times {
                let run = Run::new(&strace, Some((call, nth, fault)));
                run.check(&steps, (call, fault), &format!("{call} {nth}: {fault}"), &mut tally);
                *tally.runs.entry(call.clone()).or_default() += 1;
            }
        }
    }
    let seconds = begun.elapsed().as_secs_f64();
    say(&format!("the log under strace: {} runs in {seconds:.1} s: {tally:?}", tally.runs.values().sum::<u32>()));
    for call in ["pwrite64", "fdatasync", "fsync", "fallocate", "rename", "unlink", "openat"] {
        assert!(tally.runs.contains_key(call), "{call} is called: {calls:?}");
    }
    assert!(tally.killed > 100 && tally.failed > 100 && tally.went_on > 0, "{tally:?}");
    assert!(tally.false_successes_detected > 10, "{tally:?}");
}

/// A writer that was traced to its end, and the directory it left.
struct Run {
    traced: Traced,
    directory: TempDir,
}

impl Run {
    fn new(strace: &Strace, fault: Option<(&str, u32, Fault)>) -> Run {
        let directory = memory_directory();
        let path = directory.path().canonicalize().unwrap();
        let name = |number: u64| [format!("{number:016x}.log"), format!("{number:016x}.spare")];
        let mut files: Vec<PathBuf> = (0..NUMBERS).flat_map(name).map(|name| path.join(name)).collect();
        files.push(path.clone());
        let traced = strace.run("syscalls::writes_and_starts_again", (DIRECTORY, &path), &files, fault);
        Run { traced, directory }
    }

    fn is_done(&self) -> bool {
        self.traced.reports.iter().any(|report| report == "done")
    }

    fn check(self, steps: &[Step], (call, fault): (&str, Fault), what: &str, tally: &mut Tally) {
        assert!(self.traced.injected, "{what}: the call came");
        let history = script::history(Model::default(), steps, self.traced.reports.iter().cloned());
        if fault == FALSE_SUCCESS {
            return self.check_after_false_success(&history, what, tally);
        }
        match self.traced.ending {
            Ending::Killed => tally.killed += 1,
            Ending::Returned if self.is_done() => {
                assert!(may_continue(call, fault), "{what}: the writer went on");
                tally.went_on += 1;
            }
            Ending::Returned => tally.failed += 1,
            Ending::Failed => panic!("{what}: {:?}", self.traced.reports),
        }
        let found = found(self.directory.path()).unwrap_or_else(|error| panic!("{what}: {error}"));
        match fault {
            Fault::Kill => history.check_after_kill(&found),
            Fault::Error(_) | Fault::Returns(_) => history.check_after_power_loss(&found),
        }
        assert_eq!(self::found(self.directory.path()).unwrap(), found, "{what}: a start has shown it");
    }

    /// After a write that falsely reported success, the log must report corruption or have lost no synced record.
    fn check_after_false_success(self, history: &History, what: &str, tally: &mut Tally) {
        tally.lies += 1;
        match found(self.directory.path()) {
            Err(OpenError::Corrupt { .. }) => tally.false_successes_detected += 1,
            Err(other) => panic!("{what}: {other}"),
            Ok(found) => history.check_after_power_loss(&found),
        }
    }
}

fn found(directory: &Path) -> Result<Model, OpenError> {
    script::open(directory, SMALL).map(|log| Model::of(&log))
}

#[test]
#[ignore = "run by a_fault_at_every_call_keeps_what_was_synced, in a process of its own"]
fn writes_and_starts_again() {
    let steps = steps();
    for (start, part) in steps.chunks(STEPS).enumerate() {
        let mut log = match script::open(&script::directory(), SMALL) {
            Ok(log) => log,
            Err(error) => return println!("did not start: {error}"),
        };
        if let Err(error) = script::execute(&mut log, part, start * STEPS) {
            return println!("ended: {error}");
        }
    }
    println!("done");
}
