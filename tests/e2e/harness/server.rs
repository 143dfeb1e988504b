//! A real server in a temporary directory, and the CLI commands that are run against it.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};

use handfast_test_disks::copy_directory;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use super::process::{Run, assert_crashed, handfast, handfast_coordinator, memory_of, wait, wait_for_stop, watch};
use super::until;

/// Makes the command of a server from its arguments.
pub type Launcher = fn(&[&str]) -> Command;

/// The command of a server, with the flags and variables that every start gets.
#[derive(Debug, Clone)]
pub struct Program {
    pub launcher: Launcher,
    pub flags: Vec<String>,
    pub variables: Vec<(String, String)>,
}

impl Program {
    /// `handfast serve` with these flags.
    pub fn with(flags: &[&str]) -> Program {
        Program { launcher: handfast, flags: flags.iter().map(ToString::to_string).collect(), variables: Vec::new() }
    }
}

impl From<Launcher> for Program {
    fn from(launcher: Launcher) -> Program {
        Program { launcher, flags: Vec::new(), variables: Vec::new() }
    }
}

#[derive(Debug)]
pub struct Server {
    pub program: Program,
    process: Child,
    address: String,
    directory: TempDir,
}

impl Server {
    /// A queue manager on a new directory and any port.
    pub fn start() -> Server {
        Server::start_with(&[])
    }

    /// The same, with flags of `handfast serve`.
    pub fn start_with(flags: &[&str]) -> Server {
        Server::start_program(Program::with(flags))
    }

    pub fn start_program(program: Program) -> Server {
        Server::launch(program, tempfile::tempdir().expect("a temporary directory"), &free_address(), None)
    }

    /// A coordinator alone.
    pub fn start_coordinator() -> Server {
        Server::start_on(handfast_coordinator, tempfile::tempdir().expect("a temporary directory"))
    }

    /// A queue manager on a new directory, at this address.
    pub fn start_at(address: &str) -> Server {
        Server::launch(Program::with(&[]), tempfile::tempdir().expect("a temporary directory"), address, None)
    }

    /// Serves `data` inside this directory, which may hold data already.
    pub fn start_on(program: Launcher, directory: TempDir) -> Server {
        Server::launch(program.into(), directory, &free_address(), None)
    }

    /// Starts the program, which will end at this crash point if one is given, and waits until it listens.
    pub fn launch(program: Program, directory: TempDir, listen: &str, crash_at: Option<&str>) -> Server {
        let (process, address) = serve(&program, crash_at, &directory, listen);
        Server { program, process, address, directory }
    }

    /// Like [`Server::launch`], but does not wait. `listen` must name a port.
    pub fn spawn(program: Program, directory: TempDir, listen: &str) -> Server {
        Server { process: spawn(&program, None, &directory, listen), program, address: listen.to_owned(), directory }
    }

    /// Starts it again on the same directory and port, without waiting until it listens.
    pub fn spawn_again(&mut self) {
        self.process = spawn(&self.program, None, &self.directory, &self.address);
    }

    /// Waits until it has ended because its cluster refuses it. Returns the last line of its log.
    pub fn wait_for_refusal(&mut self) -> String {
        assert_eq!(wait(&mut self.process).code(), Some(2), "{}", self.log());
        self.log().lines().last().unwrap_or_default().to_owned()
    }

    /// A directory of the test's own beside the server's data.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn data(&self) -> PathBuf {
        self.path("data")
    }

    /// `HOST:PORT`.
    pub fn address(&self) -> &str {
        &self.address
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// The most resident memory that it has had, in bytes.
    pub fn peak_memory(&self) -> u64 {
        memory_of(self.pid()).1
    }

    /// Sends SIGKILL. The server stays down until [`Self::start_again`].
    pub fn kill(&mut self) {
        self.process.kill().expect("it is our child");
        self.process.wait().expect("it was killed");
    }

    /// Kills it; another one may be started on its directory.
    pub fn into_directory(mut self) -> TempDir {
        self.kill();
        std::mem::replace(&mut self.directory, tempfile::tempdir().expect("a temporary directory"))
    }

    /// Kills it, and starts it again on the same directory and port.
    pub fn restart(&mut self) {
        self.kill();
        self.start_again();
    }

    /// Kills it, and starts a queue manager with these flags on the same directory and another port.
    pub fn restart_with(self, flags: &[&str]) -> Server {
        Server::launch(Program::with(flags), self.into_directory(), &free_address(), None)
    }

    /// Kills it, and starts it again on this backup, with the keys that it has.
    pub fn restore(&mut self, backup: &std::path::Path) {
        self.kill();
        let data = self.data();
        if data.join("tls").exists() {
            std::fs::rename(data.join("tls"), backup.join("tls")).unwrap();
        }
        std::fs::remove_dir_all(&data).unwrap();
        std::fs::rename(backup, &data).unwrap();
        self.start_again();
    }

    /// Starts it again on the same directory and port.
    pub fn start_again(&mut self) {
        (self.process, self.address) = serve(&self.program, None, &self.directory, &self.address);
    }

    /// Kills it and starts it again on the same directory and port. It will end (or stop) at this crash point.
    pub fn start_again_to_crash(&mut self, at: &str) {
        self.kill();
        (self.process, self.address) = serve(&self.program, Some(at), &self.directory, &self.address);
    }

    /// Starts it to end at this crash point before it is ready.
    pub fn crash_at_start(&mut self, at: &str) {
        self.process = spawn(&self.program, Some(at), &self.directory, &self.address);
        self.wait_for_crash(at);
    }

    /// Starts the server and expects it to fail. Returns its log output.
    pub fn start_expecting_failure(&mut self) -> String {
        let before = self.log().len();
        self.process = spawn(&self.program, None, &self.directory, &self.address);
        self.wait_for_failure();
        self.log().split_off(before)
    }

    /// Waits until it has ended by itself because it could not go on.
    pub fn wait_for_failure(&mut self) {
        assert_eq!(wait(&mut self.process).code(), Some(1), "{}", self.log());
    }

    pub fn has_ended(&mut self) -> bool {
        self.process.try_wait().expect("it is our child").is_some()
    }

    /// Waits until it has come to this crash point and ended there.
    pub fn wait_for_crash(&mut self, at: &str) {
        let signal = wait(&mut self.process).signal();
        assert_crashed(at, signal, &self.log());
    }

    /// Waits until it has come to its crash point and stopped there.
    pub fn wait_for_stop(&self) {
        wait_for_stop(self.pid());
    }

    /// After SIGSTOP, waits until the server has stopped. Its threads run on until one of them takes the signal.
    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).expect("it is our child");
        if signal == Signal::STOP {
            self.wait_for_stop();
        }
    }

    /// Stops it cleanly. Returns its exit status, and its standard output after the first line.
    pub fn stop(&mut self, signal: Signal) -> (ExitStatus, String) {
        self.signal(signal);
        let _watch = watch(&self.process);
        let mut rest = String::new();
        let stdout = self.process.stdout.as_mut().expect("it is piped");
        stdout.read_to_string(&mut rest).expect("what it printed is text");
        (wait(&mut self.process), rest)
    }

    /// The log of all servers that ran on this directory.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.path("serve.log")).expect("the log is there")
    }

    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = handfast(args);
        command.env("HANDFAST_SERVER", self.url()).current_dir(self.directory.path());
        command
    }

    pub fn run(&self, args: &[&str]) -> Run {
        Run::of(&mut self.command(args))
    }

    /// Runs a command whose arguments contain no spaces.
    pub fn run_line(&self, line: &str) -> Run {
        self.run(&Vec::from_iter(line.split(' ')))
    }

    /// The output of such a command as JSON.
    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        self.run_line(&format!("{line} --output json")).json()
    }

    /// Runs such commands, none of which may fail.
    #[track_caller]
    pub fn run_all(&self, lines: &[&str]) {
        for line in lines {
            self.run_line(line).done();
        }
    }

    /// With standard input from a file, as a shell's `<` does.
    pub fn run_with(&self, args: &[&str], input: &[u8]) -> Run {
        let mut file = tempfile::tempfile().expect("a temporary file");
        file.write_all(input).expect("it has room");
        std::io::Seek::rewind(&mut file).expect("it is a file");
        Run::of(self.command(args).stdin(file))
    }

    /// Like [`Server::run_with`], with a pipe, which a command cannot read twice. The input must fit into its buffer.
    pub fn run_piped(&self, args: &[&str], input: &[u8]) -> Run {
        let (reader, mut writer) = std::io::pipe().expect("a pipe");
        writer.write_all(input).expect("it has room");
        drop(writer);
        Run::of(self.command(args).stdin(reader))
    }

    /// Creates queues with the default settings.
    #[track_caller]
    pub fn with_queues(self, names: &[&str]) -> Server {
        for name in names {
            self.run(&["queue", "create", name]).done();
        }
        self
    }

    /// `queue show`.
    pub fn queue(&self, name: &str) -> Value {
        self.run(&["queue", "show", name, "--output", "json"]).json()
    }

    /// `remote show`.
    pub fn remote(&self, name: &str) -> Value {
        self.run(&["remote", "show", name, "--output", "json"]).json()
    }

    /// The transactions that are open or in doubt, with the branches of other coordinators.
    pub fn transactions(&self) -> Value {
        self.run(&["transaction", "list", "--output", "json"]).json()
    }

    /// Whether no message in any queue is locked or in doubt.
    pub fn has_no_locked_message(&self) -> bool {
        let queues = self.run(&["queue", "list", "--output", "json"]).json();
        queues.as_array().unwrap().iter().all(|queue| queue["locked"] == 0 && queue["in_doubt"] == 0)
    }

    /// Runs `user add` with a name and flags, and returns the new key.
    #[track_caller]
    pub fn add_user(&self, args: &[&str]) -> String {
        let added = self.run(&[&["user", "add", "--output", "json"], args].concat()).json();
        added["key"].as_str().expect("a key is text").to_owned()
    }

    /// Waits until the queue has so many messages, and returns up to 100 of them.
    #[track_caller]
    pub fn arrived(&self, queue: &str, count: usize) -> Vec<Value> {
        until(&format!("{queue} has {count} messages"), || self.queue(queue)["messages"] == count);
        self.run(&["peek", queue, "--count", "100", "--output", "json"]).json().as_array().unwrap().clone()
    }

    #[track_caller]
    pub fn wait_for_bodies(&self, queue: &str, bodies: &[&str]) {
        until(&format!("{queue} has {bodies:?}"), || self.bodies(queue) == bodies);
    }

    /// The bodies of what is in a queue.
    pub fn bodies(&self, queue: &str) -> Vec<String> {
        let found = self.run(&["peek", queue, "--output", "json"]).json();
        let body = |message: &Value| message["body"].as_str().expect("a body is text").to_owned();
        found.as_array().expect("a list is one array").iter().map(body).collect()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // It may have ended already.
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

/// Returns an unused port below the ephemeral range, so that no client takes it while its server is down.
pub fn free_port() -> u16 {
    const PORTS: u16 = 400;
    static ASKED: AtomicU16 = AtomicU16::new(0);
    let first = 10_000 + u16::try_from(std::process::id() % 20).expect("it is below 20") * PORTS;
    loop {
        let port = first + ASKED.fetch_add(1, Ordering::Relaxed) % PORTS;
        if handfast_crash_test::is_free(port) {
            return port;
        }
    }
}

/// `HOST:PORT` on loopback, with a [`free_port`].
pub fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

/// Starts a server, which will end at this crash point if one is given.
fn spawn(program: &Program, crash_at: Option<&str>, directory: &TempDir, listen: &str) -> Child {
    let log = File::options().create(true).append(true).open(directory.path().join("serve.log"));
    let data = directory.path().join("data");
    let mut command = (program.launcher)(&["serve", "--listen", listen, "--data"]);
    command.arg(data).args(&program.flags).envs(program.variables.iter().cloned());
    command.envs(crash_at.map(|at| (handfast_crash_points::VARIABLE, at)));
    let started = command.stdout(Stdio::piped()).stderr(log.expect("it can be written")).spawn();
    started.expect("the program can be started")
}

/// Starts a server and waits for its "listening on" line.
fn serve(program: &Program, crash_at: Option<&str>, directory: &TempDir, listen: &str) -> (Child, String) {
    let mut process = spawn(program, crash_at, directory, listen);
    let address = ready_line(&mut process);
    let address = address.unwrap_or_else(|| {
        let log = std::fs::read_to_string(directory.path().join("serve.log"));
        panic!("the server did not start: {}", log.unwrap_or_default())
    });
    (process, address)
}

/// The address in the ready line of a starting server; `None` when it ends instead.
pub fn ready_line(process: &mut Child) -> Option<String> {
    let stdout = process.stdout.as_mut().expect("it is piped");
    let mut line = String::new();
    // One byte at a time, so that what follows stays in the pipe.
    BufReader::with_capacity(1, stdout).read_line(&mut line).expect("what it printed is text");
    Some(line.strip_prefix("listening on http://")?.strip_suffix('\n')?.to_owned())
}

/// A new directory for a server, with a copy of a data directory or a backup.
pub fn copy_of(data: &Path) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    copy_directory(data, &directory.path().join("data")).unwrap();
    directory
}
