//! A private Virtuoso. It would listen on all addresses, so it runs in a network namespace of its own, and its driver
//! reaches it through a Unix socket.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use handfast_temp_postgres::{OrphanGuard, free_port};
use tempfile::TempDir;

const READY_WITHIN: Duration = Duration::from_secs(120);

#[derive(Debug)]
pub struct Virtuoso {
    running: Option<(Child, OrphanGuard)>,
    directory: TempDir,
    /// It only names the socket.
    pub(crate) port: u16,
}

impl Virtuoso {
    pub fn start() -> Virtuoso {
        let (directory, port) = (TempDir::new().unwrap(), free_port().unwrap());
        let settings = include_str!("../virtuoso.ini").replace("{port}", &port.to_string());
        fs::write(directory.path().join("virtuoso.ini"), settings).unwrap();
        let mut server = Virtuoso { running: None, directory, port };
        server.restart();
        server
    }

    pub fn restart(&mut self) {
        self.kill();
        let (directory, started) = (self.directory.path(), Instant::now());
        let log = directory.join("output");
        let mut command = Command::new("unshare");
        // Root needs no user namespace, and gets none in a chroot.
        let is_root = fs::metadata(directory).unwrap().uid() == 0;
        command.args((!is_root).then_some("--map-root-user"));
        command.args(["--net", "virtuoso-t", "+foreground"]).current_dir(directory);
        let mut child = command.stdin(Stdio::null()).stderr(fs::File::create(&log).unwrap()).spawn().unwrap();
        let guard = OrphanGuard::of_server(directory, child.id()).unwrap();
        while !fs::read_to_string(&log).unwrap().contains("Server online") {
            let is_starting = child.try_wait().unwrap().is_none() && started.elapsed() < READY_WITHIN;
            assert!(is_starting, "Virtuoso does not start: {}", fs::read_to_string(&log).unwrap());
            std::thread::sleep(Duration::from_millis(50));
        }
        self.running = Some((child, guard));
    }

    fn kill(&mut self) {
        if let Some((mut child, _guard)) = self.running.take() {
            child.kill().ok();
            child.wait().ok();
            fs::remove_file(self.directory.path().join("virtuoso.lck")).ok();
            fs::remove_file(format!("/tmp/virt_{}", self.port)).ok();
        }
    }
}

impl Drop for Virtuoso {
    fn drop(&mut self) {
        self.kill();
    }
}
