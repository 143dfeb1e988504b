//! Supervises the processes of a crash test: kills them, restarts them immediately, and records both in the history.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use handfast_checker::history::{Event, EventKind, Fact, Op};
use handfast_client::Handfast;
use serde::Serialize;
use serde_json::json;
use tokio::process::{Child, Command};

use crate::audit;
use crate::cluster::{Cluster, FaultCounts};
use crate::error::CrashTestError;
use crate::launcher::Launcher;
use crate::limits::{POLL_INTERVAL, STALL_TIMEOUT};
use crate::process::ProcessTree;
use crate::recorder::HistoryRecorder;
use crate::remote::{REMOTE, Remote};

/// The names of the server and the database in the history.
pub const SERVER: &str = "server";
pub const DATABASE: &str = "database";

/// About the size of one transaction in a history file.
const TAIL_BYTES: u64 = 2_000;

/// The number of kills of each process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct Kills {
    pub server: u32,
    /// Kills of the server before it served again. `server` counts them too.
    pub while_starting: u32,
    pub trigger: u32,
    pub database: u32,
    /// The second server, if there is one.
    pub remote: u32,
}

impl Kills {
    pub fn total(&self) -> u32 {
        self.server + self.trigger + self.database + self.remote
    }
}

/// The processes that a kill hits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Victim {
    Server,
    Trigger,
    Both,
    Database,
    Remote,
}

/// The arguments of the trigger's process.
#[derive(Debug, Clone)]
pub struct TriggerProcess {
    pub file: PathBuf,
    pub workers: u16,
    /// The directory for the histories of its workers.
    pub worker_histories: PathBuf,
    /// The table in which its workers leave their rows.
    pub table: String,
    /// As in [`crate::Settings`].
    pub reject_one_in: Option<u32>,
    /// The user's worker, if it replaces the trigger.
    pub worker: Option<Worker>,
}

impl TriggerProcess {
    /// Returns the history file of one generation of the trigger process.
    fn history_file(&self, generation: u32) -> PathBuf {
        self.worker_histories.join(format!("{}.jsonl", trigger_name(generation)))
    }
}

/// A user-supplied command that replaces the built-in trigger.
#[derive(Debug, Clone)]
pub struct Worker {
    pub command: String,
    /// The URL of the database, and the table for the orders.
    pub database: String,
    pub orders: String,
}

/// The queue manager under test.
#[derive(Debug)]
pub enum Servers {
    Single(Child),
    Cluster(Cluster),
}

#[derive(Debug)]
pub struct Supervisor {
    pub program: Launcher,
    pub kills: Kills,
    pub recorder: HistoryRecorder,
    servers: Servers,
    trigger_process: TriggerProcess,
    trigger: ProcessTree,
    /// The length of each generation's history when it was killed.
    lengths_at_kills: Vec<u64>,
    remote: Option<Remote>,
    /// The number of times that the trigger was started.
    generation: u32,
    crash_database: Option<String>,
}

impl Supervisor {
    /// Starts the trigger beside a server that is ready.
    pub fn start(
        program: Launcher,
        servers: Servers,
        remote: Option<Remote>,
        recorder: HistoryRecorder,
        trigger_process: TriggerProcess,
        crash_database: Option<String>,
    ) -> Result<Supervisor, CrashTestError> {
        let trigger = start_trigger(&program, &trigger_process, 1, false)?;
        let kills = Kills::default();
        Ok(Supervisor {
            program,
            kills,
            recorder,
            servers,
            trigger_process,
            trigger,
            lengths_at_kills: Vec::new(),
            remote,
            generation: 1,
            crash_database,
        })
    }

    /// Whether a run that has failed can still be audited. A cluster may recover at any moment, and the audit would then
    /// take the work of the running trigger for partial commits.
    pub fn can_be_audited(&mut self) -> bool {
        match &mut self.servers {
            Servers::Single(server) => matches!(server.try_wait(), Ok(None)),
            Servers::Cluster(_) => false,
        }
    }

    pub fn fault_counts(&self) -> FaultCounts {
        match &self.servers {
            Servers::Single(_) => FaultCounts::default(),
            Servers::Cluster(cluster) => cluster.counts,
        }
    }

    /// Waits until a cluster can lose a member, and finds its leader.
    pub async fn await_health(&mut self) -> Result<(), CrashTestError> {
        match &mut self.servers {
            Servers::Single(_) => Ok(()),
            Servers::Cluster(cluster) => cluster.await_health().await,
        }
    }

    pub fn remote(&self) -> Option<&Remote> {
        self.remote.as_ref()
    }

    /// Returns the events recorded so far.
    pub fn take_recorder(&mut self) -> HistoryRecorder {
        self.recorder.take()
    }

    /// Checks that no process has ended by itself.
    pub fn check(&mut self) -> Result<(), CrashTestError> {
        let remote = self.remote.as_mut().map(|remote| ("serve", &remote.program, &mut remote.server));
        let program = &self.program;
        let server = match &mut self.servers {
            Servers::Single(server) => Some(("serve", program, server)),
            Servers::Cluster(cluster) => cluster.check().map(|()| None)?,
        };
        let servers = server.into_iter().chain(remote).map(|(name, program, child)| (name, program, child.try_wait()));
        for (name, program, status) in servers.chain([("trigger", program, self.trigger.exit_status())]) {
            if let Some(status) = status.map_err(CrashTestError::Process)? {
                let last_words = program.tail(name);
                return Err(CrashTestError::Ended { name: name.to_owned(), status, last_words });
            }
        }
        Ok(())
    }

    /// Waits up to `within` until the trigger has a commit request in flight.
    pub async fn trigger_commits(&self, within: Duration) {
        let history = self.trigger_process.history_file(self.generation);
        let began = Instant::now();
        while !tail(&history).is_ok_and(|tail| is_committing(&tail)) && began.elapsed() < within {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Waits up to `within` until the trigger has recorded more steps than an idle one does.
    pub async fn trigger_works(&self, within: Duration) {
        let length = || self.history_length(self.generation);
        let (began, before) = (Instant::now(), length());
        while length() < before + TAIL_BYTES && began.elapsed() < within {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    fn history_length(&self, generation: u32) -> u64 {
        std::fs::metadata(self.trigger_process.history_file(generation)).map_or(0, |metadata| metadata.len())
    }

    /// Whether the worker of `--program` has yet to record its first step.
    pub fn is_worker_starting(&self) -> bool {
        self.trigger_process.worker.is_some() && self.history_length(self.generation) == 0
    }

    /// Whether a process has recorded steps after its kill, so that the kill has missed it.
    pub fn has_survivor(&self) -> bool {
        (1..).zip(&self.lengths_at_kills).any(|(generation, length)| self.history_length(generation) > *length)
    }

    /// Waits until the worker of `--program` has recorded its first step. A JVM starts more slowly than the kills come.
    /// `is_drained` tells whether all orders so far are processed.
    pub async fn await_worker(&mut self, is_drained: impl AsyncFn() -> bool) -> Result<(), CrashTestError> {
        let began = Instant::now();
        while self.is_worker_starting() {
            self.check()?;
            if is_drained().await && self.is_worker_starting() {
                return Err(if self.has_survivor() { CrashTestError::Survivor } else { CrashTestError::NoHistory });
            }
            if began.elapsed() > STALL_TIMEOUT {
                return Err(CrashTestError::Stuck { waited: STALL_TIMEOUT, last_words: self.program.tail("trigger") });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits until the trigger has committed one more transaction.
    pub async fn await_commit(&mut self) -> Result<(), CrashTestError> {
        let history = self.trigger_process.history_file(self.generation);
        let (began, from) = (Instant::now(), self.history_length(self.generation));
        while !read_from(&history, |_| from).is_ok_and(|lines| has_commit(&lines)) {
            self.check()?;
            if began.elapsed() > STALL_TIMEOUT {
                return Err(CrashTestError::Stuck { waited: STALL_TIMEOUT, last_words: self.program.tail("trigger") });
            }
            tokio::time::sleep(POLL_INTERVAL * 5).await;
        }
        Ok(())
    }

    /// Kills and restarts the victim. For each delay in `again`, a server that is not a member is killed once more that
    /// long after its restart.
    pub async fn kill(
        &mut self,
        victim: Victim,
        again: &[Duration],
        random: &mut fastrand::Rng,
    ) -> Result<(), CrashTestError> {
        match victim {
            Victim::Server => self.kill_server(again, random).await,
            Victim::Trigger => self.kill_trigger().await,
            Victim::Both => {
                self.kill_trigger().await?;
                self.kill_server(again, random).await
            }
            Victim::Database => self.kill_database().await,
            Victim::Remote => self.kill_remote(again).await,
        }
    }

    async fn kill_server(&mut self, again: &[Duration], random: &mut fastrand::Rng) -> Result<(), CrashTestError> {
        let server = match &mut self.servers {
            Servers::Single(server) => server,
            Servers::Cluster(cluster) => {
                self.kills.server += 1;
                return cluster.hit_leader(&mut self.recorder, random).await;
            }
        };
        kill_and_restart(SERVER, &self.program, server, &mut self.recorder, again).await?;
        let starts_again = u32::try_from(again.len()).unwrap_or(u32::MAX);
        self.kills.server += 1 + starts_again;
        self.kills.while_starting += starts_again;
        let recovered = audit::recovered(&Handfast::connect(&self.program.url()).await?).await?;
        self.recorder.record(SERVER, EventKind::Info(recovered));
        Ok(())
    }

    async fn kill_remote(&mut self, again: &[Duration]) -> Result<(), CrashTestError> {
        let Some(Remote { program, server }) = &mut self.remote else { return Ok(()) };
        kill_and_restart(REMOTE, program, server, &mut self.recorder, again).await?;
        self.kills.remote += 1 + u32::try_from(again.len()).unwrap_or(u32::MAX);
        Ok(())
    }

    async fn kill_trigger(&mut self) -> Result<(), CrashTestError> {
        self.trigger.kill().map_err(CrashTestError::Process)?;
        self.lengths_at_kills.push(self.history_length(self.generation));
        self.kills.trigger += 1;
        let name = trigger_name(self.generation);
        self.recorder.record(&name, EventKind::Info(Fact::Crashed { how: "killed".to_owned() }));
        self.restart_trigger(false)
    }

    fn restart_trigger(&mut self, until_empty: bool) -> Result<(), CrashTestError> {
        self.generation += 1;
        self.trigger = start_trigger(&self.program, &self.trigger_process, self.generation, until_empty)?;
        Ok(())
    }

    async fn kill_database(&mut self) -> Result<(), CrashTestError> {
        let Some(command) = &self.crash_database else { return Ok(()) };
        self.recorder.record(DATABASE, EventKind::Info(Fact::Unavailable));
        self.recorder.record(DATABASE, EventKind::Info(Fact::Crashed { how: "by its command".to_owned() }));
        let status = Command::new("sh").args(["-c", command]).status().await.map_err(CrashTestError::Process)?;
        if !status.success() {
            return Err(CrashTestError::CrashDatabase { command: command.clone(), status });
        }
        self.kills.database += 1;
        self.recorder.record(DATABASE, EventKind::Info(Fact::Available));
        Ok(())
    }

    /// Restarts the trigger with `--until-empty`.
    pub async fn finish(&mut self) -> Result<(), CrashTestError> {
        self.program.finish_tree("trigger", &mut self.trigger).await?;
        self.restart_trigger(true)
    }

    /// Whether the trigger has drained its queue and exited. Once that `is_empty`, processes that it leaves do not
    /// count.
    pub fn is_finished(&mut self, is_empty: bool) -> Result<bool, CrashTestError> {
        let status = if is_empty { self.trigger.first_status() } else { self.trigger.exit_status() };
        match status.map_err(CrashTestError::Process)? {
            Some(status) => self.program.expect("trigger", status).map(|()| true),
            None => Ok(false),
        }
    }
}

/// The last few lines of a history file.
fn tail(path: &Path) -> std::io::Result<String> {
    read_from(path, |length| length.saturating_sub(TAIL_BYTES))
}

/// Reads a file from the offset that `start` computes from its length.
fn read_from(path: &Path, start: impl FnOnce(u64) -> u64) -> std::io::Result<String> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(start(length)))?;
    let mut end = Vec::new();
    file.read_to_end(&mut end)?;
    Ok(String::from_utf8_lossy(&end).into_owned())
}

/// Whether the last commit in these lines has no outcome yet. A worker may have asked for its next messages since.
fn is_committing(lines: &str) -> bool {
    lines.lines().rfind(|line| line.contains(r#""op":{"commit""#)).is_some_and(|line| line.contains(r#""invoke""#))
}

/// Whether these lines have a successful commit. The first and the last may be incomplete.
fn has_commit(lines: &str) -> bool {
    let mut events = lines.lines().filter_map(|line| Event::of_line(line).ok());
    events.any(|event| matches!(event.what, EventKind::Ok(Op::Commit { .. })))
}

fn trigger_name(generation: u32) -> String {
    format!("trigger-{generation}")
}

/// Kills and restarts a server. For each delay in `again`, it is killed once more that long after its restart.
async fn kill_and_restart(
    name: &str,
    program: &Launcher,
    server: &mut Child,
    recorder: &mut HistoryRecorder,
    again: &[Duration],
) -> Result<(), CrashTestError> {
    recorder.record(name, EventKind::Info(Fact::Unavailable));
    for within in again.iter().map(Some).chain([None]) {
        server.kill().await.map_err(CrashTestError::Process)?;
        recorder.record(name, EventKind::Info(Fact::Crashed { how: "killed".to_owned() }));
        recorder.record(name, EventKind::Invoke(Op::Start));
        *server = program.serve()?;
        let Some(within) = within else { break };
        tokio::time::sleep(*within).await;
    }
    program.ready(server).await?;
    recorder.record(name, EventKind::Ok(Op::Start));
    recorder.record(name, EventKind::Info(Fact::Available));
    Ok(())
}

fn start_trigger(
    program: &Launcher,
    process: &TriggerProcess,
    generation: u32,
    until_empty: bool,
) -> Result<ProcessTree, CrashTestError> {
    let history_file = process.history_file(generation);
    if let Some(Worker { command, database, orders }) = &process.worker {
        let TriggerProcess { workers, table, .. } = process;
        let config = json!({
            "history": history_file, "table": table, "orders": orders, "database": database, "workers": workers,
            "until_empty": until_empty,
        });
        return program.start_worker("trigger", command, &config.to_string());
    }
    let (file, history_file, workers) =
        (process.file.display().to_string(), history_file.display().to_string(), process.workers.to_string());
    let mut args = vec!["trigger", "run", &file, "--workers", &workers];
    args.extend(["--witness", &history_file, "--witness-table", &process.table]);
    let one_in = process.reject_one_in.map(|count| count.to_string());
    args.extend(one_in.iter().flat_map(|count| ["--witness-rejects", count]));
    args.extend(until_empty.then_some("--until-empty"));
    program.start_tree("trigger", &args)
}
