//! Counts the instructions of a process with valgrind. Unlike time, the count does not depend on the host's load or
//! speed.

use std::path::Path;
use std::process::{Command, Output};

use handfast_test_disks::skipped;

/// Runs the binary with the given arguments. Returns its instruction count and its standard error, which includes
/// valgrind's output. Reports the test as left out, and returns `None`, without valgrind or in a release build.
///
/// # Panics
///
/// Panics if the binary fails.
pub fn instructions(binary: &str, arguments: &[&str]) -> Option<(u64, String)> {
    if !Path::new(binary).parent().is_some_and(|directory| directory.ends_with("debug")) {
        skipped("instruction counts", &"they are those of the profile dev");
        return None;
    }
    let valgrind = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null", binary])
        .args(arguments)
        .output();
    let Ok(Output { status, stderr, .. }) = valgrind else {
        skipped("instruction counts", &"install valgrind");
        return None;
    };
    let text = String::from_utf8_lossy(&stderr).into_owned();
    assert!(status.success(), "{binary} {arguments:?}: {text}");
    let collected = text.lines().find_map(|line| line.split_once("Collected : "));
    let count = collected.and_then(|(_, count)| count.trim().parse().ok());
    Some((count.unwrap_or_else(|| panic!("valgrind has counted nothing: {text}")), text))
}
