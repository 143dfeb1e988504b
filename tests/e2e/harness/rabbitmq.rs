//! Private RabbitMQ nodes, which keep their files in a temporary directory and listen on loopback only.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use handfast_test_disks::say;
use tempfile::TempDir;

use super::daemon::Daemon;
use super::{Run, free_port};

/// Returns the conda environment that `HANDFAST_RABBITMQ` names, or else the cached one.
pub fn installation() -> Option<PathBuf> {
    if let Some(prefix) = std::env::var_os("HANDFAST_RABBITMQ") {
        return Some(prefix.into());
    }
    let mut conda = Command::new(".ci/conda.sh");
    let run = Run::of(conda.args(["rabbitmq", "the tests with RabbitMQ", "rabbitmq-server=4.2"]).stdin(Stdio::null()));
    let prefix = run.done().trim_end();
    if prefix.is_empty() {
        say(run.stderr.trim_end());
        return None;
    }
    Some(prefix.into())
}

/// Dropping it kills its processes.
#[derive(Debug)]
pub struct Nodes {
    prefix: PathBuf,
    epmd_port: u16,
    processes: Vec<Daemon>,
    directory: TempDir,
}

impl Nodes {
    /// Starts Erlang's name server, but no node. `prefix` is a conda environment with `rabbitmq-server`.
    pub fn new(prefix: &Path) -> Nodes {
        let directory = tempfile::tempdir().unwrap();
        let mut nodes = Nodes { prefix: prefix.to_owned(), epmd_port: free_port(), processes: Vec::new(), directory };
        let mut epmd = nodes.private(Daemon::command(&prefix.join("bin/epmd")));
        nodes.processes.push(Daemon::start(&mut epmd, nodes.path("epmd.out"), nodes.epmd_port));
        nodes
    }

    /// Starts a node with these further lines of `rabbitmq.conf`, and waits until it listens.
    pub fn start(&mut self, node: &str, port: u16, config: &str) {
        let file = self.path(&format!("{node}.conf"));
        let listeners = format!("listeners.tcp.1 = 127.0.0.1:{port}\ndistribution.listener.interface = 127.0.0.1\n");
        std::fs::write(&file, listeners + config).unwrap();
        let mut command = self.private(Daemon::command(&self.prefix.join("bin/rabbitmq-server")));
        command.env("RABBITMQ_NODENAME", node).env("RABBITMQ_CONFIG_FILE", file);
        command.env("RABBITMQ_DIST_PORT", free_port().to_string());
        self.processes.push(Daemon::start(&mut command, self.path(&format!("{node}.out")), port));
    }

    /// A tool such as `rabbitmqctl`.
    pub fn command(&self, program: &str) -> Command {
        self.private(Command::new(self.prefix.join("bin").join(program)))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn private(&self, mut command: Command) -> Command {
        let (bin, directory) = (self.prefix.join("bin"), self.directory.path());
        command.env_clear().env("PATH", format!("{}:/usr/bin:/bin", bin.display())).env("LANG", "C.UTF-8");
        command.env("ERL_EPMD_ADDRESS", "127.0.0.1").env("ERL_EPMD_PORT", self.epmd_port.to_string());
        command.env("ERL_AFLAGS", "-kernel inet_dist_use_interface {127,0,0,1} -start_epmd false");
        command.env("HOME", directory).env("RABBITMQ_MNESIA_BASE", directory).env("RABBITMQ_LOG_BASE", directory);
        command.env("RABBITMQ_ENABLED_PLUGINS_FILE", directory.join("plugins")).stdin(Stdio::null());
        command
    }
}
