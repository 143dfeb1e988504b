//! Counts the instructions of a process with valgrind. Unlike time, the count does not depend on the host's load or
//! speed.

use std::process::{Command, Output};

/// Runs the binary with the given arguments. Returns its instruction count and its standard error, which includes
/// valgrind's output. Prints a note and returns `None` if valgrind is not installed.
///
/// # Panics
///
/// Panics if the binary fails.
pub fn instructions(binary: &str, arguments: &[&str]) -> Option<(u64, String)> {
    let valgrind = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null", binary])
        .args(arguments)
        .output();
    let Ok(Output { status, stderr, .. }) = valgrind else {
        println!("skipped: valgrind is not installed");
        return None;
    };
    let text = String::from_utf8_lossy(&stderr).into_owned();
    assert!(status.success(), "{binary} {arguments:?}: {text}");
    let collected = text.lines().find_map(|line| line.split_once("Collected : "));
    let count = collected.and_then(|(_, count)| count.trim().parse().ok());
    Some((count.unwrap_or_else(|| panic!("valgrind has counted nothing: {text}")), text))
}
