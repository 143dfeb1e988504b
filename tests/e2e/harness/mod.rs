//! The test harness: runs real servers in temporary directories, and real CLI commands against them.
//!
//! Dropping a [`Server`] or a [`Running`] kills its process.

pub mod daemon;
mod json;
pub mod postgres;
mod process;
pub mod rabbitmq;
mod server;
pub mod session;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, Instant};

pub use json::{each, plain, sorted};
pub use process::{
    Guarded, Run, Running, crash_point, guarded, handfast, handfast_coordinator, memory_of, processes_in, program,
    wait, wait_for_stop,
};
pub use server::{Launcher, Program, Server, copy_of, free_address, free_port, ready_line};

/// The timeout of a wait, generous enough for a busy host.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// The full size in the nightly run, and otherwise the sample.
pub fn sized<T>(sample: T, full: T) -> T {
    if std::env::var_os("HANDFAST_NIGHTLY").is_some() { full } else { sample }
}

/// Polls until `holds` returns true. Sleeps twice as long as each poll takes, because a poll may run a command and the
/// awaited work needs the processor.
#[track_caller]
pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let since = Instant::now();
    loop {
        let look = Instant::now();
        if holds() {
            return;
        }
        assert!(since.elapsed() < TIMEOUT, "timed out waiting until {what}");
        std::thread::sleep((2 * look.elapsed()).max(Duration::from_millis(5)));
    }
}

/// Sends a minimal HTTP/1.1 request and returns the whole response.
pub fn http_get(address: &str, path: &str) -> String {
    try_http_get(address, path).expect("the server answers")
}

pub fn try_http_get(address: &str, path: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.write_all(format!("GET {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n").as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

/// The mode of a file or directory.
pub fn mode(path: &Path) -> u32 {
    use std::os::unix::fs::PermissionsExt;
    std::fs::metadata(path).expect("it is there").permissions().mode() & 0o777
}

/// The names in a directory, in alphabetical order.
pub fn file_names(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).unwrap();
    let mut names = Vec::from_iter(entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()));
    names.sort();
    names
}
