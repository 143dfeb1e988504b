//! The memory of a streamed backup of 2 GiB at both ends, and the rate of senders meanwhile. All work is done by the
//! program in `HANDFAST_PROGRAM`, if that is set.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use super::{MIB, scaled, until_idle};
use crate::harness::{Run, Running, Server, handfast, memory_of, program};

const EXTRA_MEMORY_MAX: u64 = 64 * MIB;

fn measured(args: &[&str]) -> Command {
    std::env::var("HANDFAST_PROGRAM").map_or_else(|_| handfast(args), |path| program(&path, args))
}

fn command(server: &Server, line: &str) -> Command {
    let mut command = measured(&Vec::from_iter(line.split(' ')));
    command.env("HANDFAST_SERVER", server.url()).current_dir(server.path(""));
    command
}

#[test]
#[ignore = "takes minutes and 6 GB"]
fn nightly_a_backup_takes_little_memory_and_leaves_senders_their_rate() {
    let (mut server, count) = (Server::start_on(measured, tempfile::tempdir().unwrap()), scaled(512));
    let mut body = vec![0; 4 << 20];
    fastrand::fill(&mut body);
    std::fs::write(server.path("body"), body).unwrap();
    Run::of(&mut command(&server, "queue create films")).ok();
    for _ in 0..count {
        Run::of(command(&server, "send films").stdin(std::fs::File::open(server.path("body")).unwrap())).ok();
    }
    // A new process has no freed memory that the backup could use unnoticed.
    server.stop(rustix::process::Signal::TERM);
    server.start_again();
    until_idle(&server);

    let (before, began, directory) = (memory_of(server.pid()).0, Instant::now(), tempfile::tempdir().unwrap());
    let mut backup = command(&server, "backup -").stdout(Stdio::piped()).spawn().unwrap();
    let input = backup.stdout.take().unwrap();
    let restore = measured(&["restore", "--data"]).arg(directory.path().join("data")).stdin(input).spawn().unwrap();
    let [backup, restore] = [backup, restore].map(|process| std::thread::spawn(|| peak_memory(process)));
    let memory = [backup.join().unwrap(), restore.join().unwrap(), server.peak_memory().saturating_sub(before)];
    let [backup, restore, extra] = memory.map(|bytes| bytes / MIB);
    let duration = began.elapsed();
    println!("{} MiB backed up and restored in {duration:.1?}", 4 * count);
    println!("memory: backup {backup} MiB, restore {restore} MiB, the server {extra} MiB more than before");
    assert!(memory.iter().all(|bytes| *bytes <= EXTRA_MEMORY_MAX));
    assert_eq!(Server::start_on(measured, directory).queue("films")["messages"], count);

    let [alone, beside] = [false, true].map(|with_backups| send_rate(&server, with_backups, duration));
    println!("sends a second: {alone:.0} alone, {beside:.0} during a backup ({:.0}%)", 100.0 * beside / alone);
}

/// Waits for the success of the process. Its memory can be read only while it runs.
fn peak_memory(mut process: Child) -> u64 {
    let (status, mut peak) = (format!("/proc/{}/status", process.id()), 0);
    let read = || {
        let text = std::fs::read_to_string(&status).ok()?;
        text.split_once("VmHWM:")?.1.split_whitespace().next()?.parse::<u64>().ok()
    };
    while let Some(kib) = read() {
        peak = kib << 10;
        std::thread::sleep(Duration::from_millis(20));
    }
    assert!(process.wait().unwrap().success() && peak > 0);
    peak
}

fn send_rate(server: &Server, with_backups: bool, duration: Duration) -> f64 {
    until_idle(server);
    let line = format!("bench send --seconds {} --output json", duration.as_secs().clamp(4, 45));
    let mut bench = Running::start(&mut command(server, &line));
    while with_backups && bench.is_running() {
        let mut backup = command(server, "backup -").stdout(Stdio::null()).spawn().unwrap();
        while bench.is_running() && backup.try_wait().unwrap().is_none() {
            std::thread::sleep(Duration::from_millis(20));
        }
        backup.kill().unwrap();
        assert!(matches!(backup.wait().unwrap().code(), None | Some(0)));
    }
    bench.finish().json()["rate"].as_f64().unwrap()
}
