//! Runs the programs under test, and waits for their output, their end or their crash point.

use std::fs::DirEntry;
use std::io::{Read, Write};
use std::mem::DropGuard;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::until;

/// Longer than any command takes.
const HANGS_AFTER: Duration = Duration::from_secs(900);

/// Kills the process if it hangs, so that its test fails without blocking the others. Dropping the returned sender
/// cancels the watchdog.
pub(super) fn watch(process: &Child) -> mpsc::Sender<()> {
    let pid = Pid::from_child(process);
    let (watch, dropped) = mpsc::channel();
    std::thread::spawn(move || {
        if dropped.recv_timeout(HANGS_AFTER) == Err(RecvTimeoutError::Timeout) {
            // It may have ended at last.
            kill_process(pid, Signal::ABORT).ok();
        }
    });
    watch
}

/// The `handfast` binary, with the caller's Handfast variables removed.
pub fn handfast(args: &[&str]) -> Command {
    program(env!("CARGO_BIN_EXE_handfast"), args)
}

/// The `handfast-coordinator` binary.
pub fn handfast_coordinator(args: &[&str]) -> Command {
    program(env!("CARGO_BIN_EXE_handfast-coordinator"), args)
}

pub fn program(path: &str, args: &[&str]) -> Command {
    let mut command = Command::new(path);
    command
        .args(args)
        .env_remove("HANDFAST_SERVER")
        .env_remove("HANDFAST_KEY")
        .env_remove("HANDFAST_KEY_FILE")
        .env_remove("RUST_LOG")
        .stdin(Stdio::null());
    command
}

/// The exit code and the output of a finished process.
#[derive(Debug, PartialEq, Eq)]
pub struct Run {
    pub code: Option<i32>,
    /// The signal that terminated the process.
    pub signal: Option<i32>,
    pub stdout: Vec<u8>,
    pub stderr: String,
}

impl Run {
    pub fn of(command: &mut Command) -> Run {
        let process =
            command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the program can be started");
        let _watch = watch(&process);
        let output = process.wait_with_output().expect("a pipe can be read");
        let stderr = String::from_utf8(output.stderr).expect("errors are text");
        Run { code: output.status.code(), signal: output.status.signal(), stdout: output.stdout, stderr }
    }

    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.stdout).expect("what it printed is text")
    }

    /// Standard output of a command that must not fail.
    #[track_caller]
    pub fn ok(&self) -> &str {
        assert_eq!((self.code, self.stderr.as_str()), (Some(0), ""), "{}", String::from_utf8_lossy(&self.stdout));
        self.text()
    }

    /// Standard output of a command that must not fail, but may print notes for people on standard error.
    #[track_caller]
    pub fn done(&self) -> &str {
        assert_eq!(self.code, Some(0), "{}", self.stderr);
        self.text()
    }

    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.stdout).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Standard error of a command that must fail with `code` and print nothing.
    #[track_caller]
    pub fn refused(&self, code: i32) -> &str {
        assert_eq!((self.code, self.text()), (Some(code), ""), "{}", self.stderr);
        &self.stderr
    }
}

/// A process that is killed when it is dropped.
pub type Guarded = DropGuard<Child, fn(Child)>;

pub fn guarded(process: Child) -> Guarded {
    DropGuard::new(process, |mut process| {
        // It may have ended already.
        process.kill().ok();
        process.wait().ok();
    })
}

/// A command that runs on while the test feeds, kills or watches it. Killed when it is dropped.
#[derive(Debug)]
pub struct Running {
    process: Guarded,
    pub stdin: Option<ChildStdin>,
}

impl Running {
    pub fn start(command: &mut Command) -> Running {
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = command.spawn().expect("the program can be started");
        let stdin = process.stdin.take();
        Running { process: guarded(process), stdin }
    }

    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    pub fn is_running(&mut self) -> bool {
        self.process.try_wait().expect("it is our child").is_none()
    }

    /// More of its standard input; the test goes on when the process has taken it.
    pub fn feed(&mut self, input: &[u8]) {
        let stdin = self.stdin.as_mut().expect("it is open");
        stdin.write_all(input).and_then(|()| stdin.flush()).expect("the process reads on");
    }

    /// Nobody reads its standard output any more.
    pub fn close_stdout(&mut self) {
        drop(self.process.stdout.take());
    }

    pub fn kill(mut self) {
        self.process.kill().expect("it is our child");
        self.process.wait().expect("it was killed");
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).expect("it is our child");
    }

    /// Closes its standard input and waits for its end.
    pub fn finish(mut self) -> Run {
        drop(self.stdin.take());
        self.end()
    }

    /// Waits until it has come to this crash point and ended there.
    pub fn wait_for_crash(self, at: &str) {
        let run = self.end();
        assert_crashed(at, run.signal, &run.stderr);
    }

    /// Waits for its end, with its standard input as it is.
    pub fn end(mut self) -> Run {
        let _watch = watch(&self.process);
        let mut run = Run { code: None, signal: None, stdout: Vec::new(), stderr: String::new() };
        if let Some(mut stdout) = self.process.stdout.take() {
            stdout.read_to_end(&mut run.stdout).expect("a pipe can be read");
        }
        let mut stderr = self.process.stderr.take().expect("it is piped");
        stderr.read_to_string(&mut run.stderr).expect("errors are text");
        let status = wait(&mut self.process);
        (run.code, run.signal) = (status.code(), status.signal());
        run
    }
}

/// The end of a process that is about to end.
pub fn wait(process: &mut Child) -> ExitStatus {
    let mut status = None;
    until("the process ends", || {
        status = process.try_wait().expect("it is our child");
        status.is_some()
    });
    status.expect("it was waited for")
}

/// The name of the crash point in what [`handfast_crash_points::VARIABLE`] takes.
pub fn crash_point(at: &str) -> &str {
    at.split(['/', '#', '=']).next().expect("a split has a first part")
}

/// Panics unless a process with this signal and this output has ended at this crash point.
#[track_caller]
pub(super) fn assert_crashed(at: &str, signal: Option<i32>, output: &str) {
    let is_there = output.contains(&format!("crash point {} reached", crash_point(at)));
    assert!(signal == Some(Signal::ABORT.as_raw()) && is_there, "it was to end at {at}: signal {signal:?}, {output}");
}

/// Waits until the process is stopped, as SIGSTOP does it.
pub fn wait_for_stop(pid: u32) {
    let is_stopped = || {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("the process is there");
        // Behind the name in parentheses, which may hold anything.
        stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('T'))
    };
    until("the process stops", is_stopped);
}

/// The resident memory of a process in bytes: now, and the most that it has had.
pub fn memory_of(pid: u32) -> (u64, u64) {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let field = |name: &str| {
        let value = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        value.trim().trim_end_matches(" kB").parse::<u64>().unwrap() << 10
    };
    (field("VmRSS:"), field("VmHWM:"))
}

/// The number of processes whose working directory is in `directory`.
pub fn processes_in(directory: &Path) -> usize {
    let working = |entry: std::io::Result<DirEntry>| entry.ok()?.path().join("cwd").read_link().ok();
    std::fs::read_dir("/proc").unwrap().filter_map(working).filter(|cwd| cwd.starts_with(directory)).count()
}
