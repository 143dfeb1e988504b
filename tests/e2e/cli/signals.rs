//! Signals that arrive while a server is starting.

use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};

use handfast_test_disks::{Strace, skipped};
use rustix::process::{Pid, Signal, kill_process_group};

use crate::harness::{ready_line, wait};

/// A process with all that it starts. Killed when it is dropped.
struct Group(Child);

impl Group {
    fn start(command: &mut Command) -> Group {
        let command = command.process_group(0).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        Group(command.spawn().unwrap())
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        // It may have ended already.
        kill_process_group(Pid::from_child(&self.0), Signal::KILL).ok();
        self.0.wait().ok();
    }
}

/// SIGTERM always stops a starting server: by the default action at first, and gracefully once the handlers are
/// installed. The signal is injected at each `rt_sigaction` call.
#[test]
fn no_signal_is_lost_while_a_server_starts() {
    if let Err(reason) = Strace::find() {
        return skipped("no_signal_is_lost_while_a_server_starts", &reason);
    }
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("strace.log");
    let mut clean_stops = 0;
    for moment in 1.. {
        let mut command = Command::new("strace");
        command.arg("-o").arg(&log).args(["-e", "trace=rt_sigaction", "-e"]);
        command.arg(format!("inject=rt_sigaction:signal=SIGTERM:when={moment}"));
        command.args([env!("CARGO_BIN_EXE_handfast"), "serve", "--listen", "127.0.0.1:0", "--data"]);
        let mut server = Group::start(command.arg(directory.path().join("data")));
        let is_ready = ready_line(&mut server.0).is_some();
        if is_ready && !std::fs::read_to_string(&log).unwrap().contains("--- SIGTERM") {
            break;
        }
        let status = wait(&mut server.0);
        assert!(status.success() || status.signal() == Some(Signal::TERM.as_raw()), "moment {moment}: {status}");
        clean_stops += u32::from(status.success());
    }
    assert!(clean_stops > 0, "some moments are those at which signals are caught already");
}
