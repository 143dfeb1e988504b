//! Cleans up after a test that was killed.
//!
//! A shell process waits on a pipe from this process, which closes when this process exits for any reason. The shell
//! then kills the server, if there is one, and removes the directory. Dropping the guard ends the shell without any
//! cleanup.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::PostgresError;

/// `$1` is the directory, `$2` the server's process id or empty. The server's children end by themselves when it is gone. The
/// script gives them a second for that.
const SCRIPT: &str = r#"read -r _; if [ -n "$2" ]; then kill -9 "$2"; sleep 1; fi; rm -rf -- "$1""#;

#[derive(Debug)]
pub struct OrphanGuard {
    shell: Child,
}

impl OrphanGuard {
    pub fn of_directory(dir: &Path) -> Result<OrphanGuard, PostgresError> {
        OrphanGuard::spawn(dir, "")
    }

    pub fn of_server(dir: &Path, process_id: u32) -> Result<OrphanGuard, PostgresError> {
        OrphanGuard::spawn(dir, &process_id.to_string())
    }

    fn spawn(dir: &Path, process_id: &str) -> Result<OrphanGuard, PostgresError> {
        let binary = PathBuf::from("/bin/sh");
        Command::new(&binary)
            .args(["-c", SCRIPT, "sh"])
            .arg(dir)
            .arg(process_id)
            .current_dir("/")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // The shell has a process group of its own, so that Ctrl-C at the terminal ends the test but not its guard.
            .process_group(0)
            .spawn()
            .map(|shell| OrphanGuard { shell })
            .map_err(|cause| PostgresError::Spawn { binary, cause })
    }
}

impl Drop for OrphanGuard {
    fn drop(&mut self) {
        // The shell waits in `read`. If it is killed before its pipe closes, it does nothing. The kill fails only if the shell
        // has ended.
        if self.shell.kill().is_ok() {
            drop(self.shell.wait());
        }
    }
}
