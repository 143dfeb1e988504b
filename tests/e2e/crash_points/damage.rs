//! Simulates disk damage to the log of a crashed process.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::harness::Server;

/// The length of the end of the last write that is lost.
const TORN_BYTES: u64 = 9;

/// The last bytes that were written never reached the disk.
pub fn tear_end(data: &Path) {
    let (segment, end) = newest_segment(data);
    let file = File::options().write(true).open(segment).unwrap();
    file.write_all_at(&[0; TORN_BYTES as usize], end - TORN_BYTES).unwrap();
}

/// Starts the server once, which makes the log durable, and flips a byte of it. The server must name the damaged file and not
/// start. Then the byte is restored.
pub fn flip(server: &mut Server) {
    server.start_again();
    server.kill();
    let (segment, end) = newest_segment(&server.data());
    let file = File::options().read(true).write(true).open(&segment).unwrap();
    let (at, mut byte) = (end / 3, [0]);
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 1], at).unwrap();
    let output = server.start_expecting_failure();
    let name = segment.file_name().unwrap().to_str().unwrap();
    assert!(output.contains(name), "it does not name {name}: {output}");
    file.write_all_at(&byte, at).unwrap();
}

/// The newest file of the log, and the length of its data. Only zeros follow them.
fn newest_segment(data: &Path) -> (PathBuf, u64) {
    let files = fs::read_dir(data.join("log")).unwrap().map(|file| file.unwrap().path());
    let segment = files.filter(|path| path.extension().is_some_and(|found| found == "log")).max().unwrap();
    let bytes = fs::read(&segment).unwrap();
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1;
    (segment, end as u64)
}
