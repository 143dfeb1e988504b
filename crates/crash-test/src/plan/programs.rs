//! Runs the commands of a plan, and watches its programs from outside: whether they compute, listen or have connected.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};

use super::limits::{OUTPUT_BYTES_SHOWN, OUTPUT_LINES_SHOWN, PROCESSES_INTERVAL, QUEUES_INTERVAL, START_MAX};
use crate::launcher::isolate;
use crate::process::{ProcessTree, table};

/// The directory and the environment of all commands of a run.
#[derive(Debug, Clone)]
pub struct Shell {
    pub directory: PathBuf,
    pub variables: BTreeMap<String, String>,
    /// The directory for the output of the commands.
    pub logs: PathBuf,
}

impl Shell {
    /// Sets those of the variables that have no value yet.
    pub fn offer(&mut self, variables: impl IntoIterator<Item = (impl Into<String>, String)>) {
        variables.into_iter().for_each(|(name, value)| _ = self.variables.entry(name.into()).or_insert(value));
    }

    /// Appends the output to the file `log`. An unset variable is an error, because a program might take its default.
    fn command(&self, line: &str, log: &Path) -> io::Result<Command> {
        let log = File::options().create(true).append(true).open(log)?;
        let mut command = Command::new("sh");
        command.args(["-u", "-c", line]).current_dir(&self.directory);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        isolate(&mut command);
        command.envs(&self.variables);
        Ok(command)
    }

    /// Runs a command that has to succeed, and returns its standard output.
    pub async fn run(&self, line: &str, within: Duration) -> anyhow::Result<Vec<u8>> {
        let (output, errors) = (self.logs.join("command.out"), self.logs.join("command.err"));
        File::create(&errors)?;
        let mut processes = ProcessTree::spawn(self.command(line, &errors)?.stdout(File::create(&output)?))?;
        let began = Instant::now();
        let problem = loop {
            match processes.first_status()? {
                Some(status) if status.success() => return Ok(std::fs::read(output)?),
                Some(status) => break format!("has ended with {status}"),
                None if began.elapsed() > within => break format!("has not ended within {within:?}"),
                None => tokio::time::sleep(QUEUES_INTERVAL).await,
            }
        };
        bail!("the command {problem}\n{}", [tail(&output), tail(&errors)].join("\n").trim())
    }
}

/// The last lines of a log.
fn tail(path: &Path) -> String {
    let read = || -> io::Result<Vec<u8>> {
        let (mut file, mut bytes) = (File::open(path)?, Vec::new());
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(OUTPUT_BYTES_SHOWN)))?;
        file.take(OUTPUT_BYTES_SHOWN).read_to_end(&mut bytes).map(|_| bytes)
    };
    let bytes = read().unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.trim().lines().collect();
    lines[lines.len().saturating_sub(OUTPUT_LINES_SHOWN)..].join("\n")
}

/// The end of the output of the program with this name.
pub fn output_of(logs: &Path, name: &str) -> String {
    tail(&logs.join(format!("{name}.log")))
}

pub struct Program {
    pub name: String,
    pub processes: ProcessTree,
    pub seen: Seen,
    /// How often it has ended by itself since the last kill.
    pub exits: u32,
    command: Command,
}

/// What is known of a program since it was last started.
pub struct Seen {
    pub has_connected: bool,
    pub listening: BTreeSet<u16>,
    /// The time in which it has waited without having connected.
    pub idle: Duration,
    started_at: Instant,
    observed_at: Instant,
}

impl Seen {
    fn new() -> Seen {
        let (now, listening) = (Instant::now(), BTreeSet::new());
        Seen { has_connected: false, listening, idle: Duration::ZERO, started_at: now, observed_at: now }
    }

    /// Whether a kill reaches the processes that do the program's work.
    pub fn is_up(&self) -> bool {
        self.has_connected || !self.listening.is_empty()
    }

    pub fn is_overdue(&self, connect_timeout: Duration) -> bool {
        self.idle >= connect_timeout || self.started_at.elapsed() > START_MAX.max(connect_timeout)
    }

    pub fn needs_observing(&self) -> bool {
        !self.has_connected && self.observed_at.elapsed() >= PROCESSES_INTERVAL
    }
}

impl Program {
    pub fn start(shell: &Shell, name: &str, line: &str, port: u16) -> anyhow::Result<Program> {
        let mut command = shell.command(line, &shell.logs.join(format!("{name}.log")))?;
        let processes = ProcessTree::spawn(command.env("PORT", port.to_string()));
        let processes = processes.with_context(|| format!("cannot start {name}"))?;
        Ok(Program { name: name.to_owned(), processes, seen: Seen::new(), exits: 0, command })
    }

    /// Kills what is left of the program, and starts it again.
    pub fn restart(&mut self) -> io::Result<()> {
        self.processes.kill()?;
        (self.processes, self.seen) = (ProcessTree::spawn(&mut self.command)?, Seen::new());
        Ok(())
    }

    /// `local_clients` are the processes that are connected to a local socket of a server.
    pub fn observe(&mut self, server_ports: &BTreeSet<u16>, local_clients: &BTreeSet<u32>) {
        let members = self.processes.members();
        let (ports, seen) = (table::ports_of(&members), &mut self.seen);
        seen.has_connected |= !ports.connected_to.is_disjoint(server_ports) || !members.is_disjoint(local_clients);
        seen.listening = ports.listening;
        if !members.iter().any(|id| table::is_busy(*id)) {
            seen.idle += seen.observed_at.elapsed().min(2 * PROCESSES_INTERVAL);
        }
        seen.observed_at = Instant::now();
    }
}
