//! Fault injection on real disks for tests: system calls that fail under strace, and loop devices with simulated power
//! loss.
//!
//! These need permission to trace processes, or root and loop devices. Where they are unavailable, a test calls
//! [`skipped`] and passes.

mod loop_disk;
mod strace;
mod unavailable;
mod writer;

pub use loop_disk::{FileSystem, Frozen, LoopDisk};
pub use strace::{Fault, Strace, Traced};
pub use unavailable::Unavailable;
pub use writer::{Ending, Writer};

use std::fmt::Display;
use std::fs;
use std::io::{self, Write};
use std::path::Path;

use tempfile::TempDir;

/// Prints a test's figures on standard error, past the capture of the test's output, so that every run shows them.
pub fn say(line: &str) {
    // If standard error is closed, there is nowhere to report the failure.
    drop(writeln!(std::io::stderr(), "{line}"));
}

/// Linux's file system in memory. Containers often have 64 MiB of it.
const MEMORY: &str = "/dev/shm";

/// Three times what the largest tests take of it at once.
const MEMORY_FREE_MIN: u64 = 2 << 30;

/// Returns a directory on a memory file system, if that has enough free space. It speeds up tests that do not need a
/// real disk.
pub fn memory_directory() -> TempDir {
    let has_space =
        rustix::fs::statvfs(MEMORY).is_ok_and(|fs| fs.f_bavail.saturating_mul(fs.f_frsize) >= MEMORY_FREE_MIN);
    let directory = if has_space { tempfile::tempdir_in(MEMORY) } else { tempfile::tempdir() };
    directory.expect("a test has a temporary directory")
}

/// Copies a directory with all that is in it. Nothing may be at the target yet.
pub fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

/// Reports that the test of this name cannot be run here, as `.ci/left-out.sh` does for scripts.
pub fn skipped(name: &str, reason: &dyn Display) {
    let line = format!("left out: {name}: {reason}");
    say(&line);
    if let Some(report) = std::env::var_os("HANDFAST_TEST_LEFT_OUT") {
        let report = fs::File::options().append(true).open(report);
        report.and_then(|mut report| report.write_all(format!("{line}\n").as_bytes())).expect("the report is writable");
    }
}

/// Returns what a test needs, or reports the test as [`skipped`].
pub fn or_skip<T>(name: &str, needed: Result<T, impl Display>) -> Option<T> {
    needed.map_err(|reason| skipped(name, &reason)).ok()
}
