//! A simulated host: its disk and flushed store, which survive crashes, and its current process.

use std::error::Error;

use handfast_protocol::Timestamp;
use handfast_store::{Family, MemStore, Store, WriteBatch};
use handfast_wal::disk::{Crash, Disk, Fault, SimulatedDisk};
use handfast_wal::{CommitDriver, Log, LogOptions, LogWriter, Record};
use openraft::rt::AsyncRuntime;

use super::checker::POSITION_KEY;
use super::runtime::{SeededRuntime, take_panic};
use super::shell::{Ended, Shell, Start};
use super::{Mutant, TICK, time_of};
use crate::codec::{StateRecord, decode_state, encode_state};
use crate::{Member, offline};

/// Segments are small, so that a run changes them often and a purge frees them. The largest append of a leader to a member
/// that was away must fit.
const SEGMENT_BYTES: u64 = 512 << 10;

/// The cache is small, so that replay and replication read segments, too.
const CACHE_BYTES: usize = 4 << 10;

#[derive(Default)]
pub(super) struct Host {
    disk: SimulatedDisk,
    /// The store as it was last flushed.
    store: MemStore,
    /// A snapshot that the next start installs.
    received: Option<MemStore>,
    /// The disk before the last fsync, which [`Mutant::AcknowledgesBeforeSync`] restores after a power loss.
    unsynced_disk: Option<SimulatedDisk>,
    pub process: Option<Process>,
    /// The tick at which a process starts, if there is none. `None` if the host is lost for good.
    pub starts_at: Option<u64>,
    /// The member is to be removed from the cluster.
    pub is_leaving: bool,
    /// A fault of its disk is planned, so its log may fail.
    pub has_planned_fault: bool,
    /// The tick until which the member refuses entries (P82).
    pub is_full_until: u64,
    /// The last committed entry that a leader knows this member to have.
    pub acknowledged: u64,
    /// The first and the last index of its log when it was last seen.
    pub log_seen: (u64, u64),
}

pub(super) struct Process {
    runtime: SeededRuntime,
    log: CommitDriver<SimulatedDisk>,
    pub shell: Shell,
    pub writer: LogWriter,
    pub number: u64,
    /// The last entry that the checker has seen from this process.
    pub last_checked: u64,
    /// The tick at which the disk is free for the next commit.
    pub next_commit_at: u64,
    /// The tick until which the process is stopped, as by SIGSTOP.
    pub is_paused_until: u64,
    /// The tick that the process's own clock shows.
    clock: u64,
}

impl Host {
    /// Starts a new process with the stored log and the flushed store.
    pub fn start(&mut self, start: Start, now: u64) -> Result<(), Box<dyn Error>> {
        let options = LogOptions { segment_bytes: SEGMENT_BYTES, cache_bytes: CACHE_BYTES, salt: start.id };
        let mut log = Log::open(self.disk.clone(), options)?;
        self.install(&mut log)?;
        if Mutant::ForgetsVote.is_on() {
            forget_vote(&mut log)?;
        }
        let vote = log.state().and_then(|stored| decode_state(&stored).expect("a record of ours").vote);
        if vote.map_or(0, |vote| vote.term) < offline::last_term(&log)? {
            return Err("it has forgotten its vote".into());
        }
        // The server would take this for a restored disk image, and stop (P70).
        if log.last_index() < self.acknowledged {
            return Err("it has lost acknowledged entries".into());
        }
        let (writer, log) = LogWriter::without_thread(log);
        let mut runtime = SeededRuntime::new(1);
        runtime.set_seed(start.seed);
        let shell = runtime.block_on(async { Shell::start(start, writer.clone(), self.store.clone()) });
        let last_checked = shell.state().last;
        self.process = Some(Process {
            runtime,
            log,
            shell,
            writer,
            number: start.process,
            last_checked,
            next_commit_at: 0,
            is_paused_until: 0,
            clock: now,
        });
        Ok(())
    }

    fn install(&mut self, log: &mut Log<SimulatedDisk>) -> Result<(), offline::CopyError> {
        let Some(received) = &self.received else { return Ok(()) };
        let position = received.get(Family::State, POSITION_KEY).expect("in memory").expect("a position");
        if Mutant::InstallsHalf.is_on() || offline::fit_to_snapshot(log, &position)? {
            self.store = received.clone();
        }
        self.received = None;
        Ok(())
    }

    pub fn member(&self) -> Option<Member> {
        self.process.as_ref()?.shell.state().member.clone()
    }

    /// Schedules a disk fault. A crash cancels the fault if it has not occurred yet.
    pub fn inject_fault(&mut self, fault: Fault) {
        self.has_planned_fault = true;
        self.disk.plan(fault);
    }

    /// Crashes the process during a commit, of which `changes` disk changes still happen.
    pub fn crash(&mut self, crash: Crash, changes: u64) {
        if let Some(Process { runtime, shell, mut log, .. }) = self.process.take() {
            // Dropping the runtime cancels all tasks, so the result of the commit is never delivered.
            drop(runtime);
            let mut state = shell.state();
            // The member and the shell refer to each other.
            (self.received, state.member, state.replica) = (state.received.take(), None, None);
            self.disk.plan(Fault::Halt { after: changes });
            log.commit_pending();
        }
        if let (Crash::PowerLoss(_), Some(unsynced_disk)) = (crash, self.unsynced_disk.take()) {
            self.disk = unsynced_disk;
        }
        self.disk.crash(crash);
        self.has_planned_fault = false;
    }

    /// Runs one group commit, or else the log's idle work. Returns whether there was a commit.
    pub fn commit_log(&mut self) -> bool {
        let Some(process) = &mut self.process else { return false };
        let before = Mutant::AcknowledgesBeforeSync.is_on().then(|| self.disk.fork());
        let worked = process.log.commit_pending();
        if worked {
            self.unsynced_disk = before;
        } else {
            process.log.run_idle_work();
        }
        worked
    }

    /// Makes the store durable as it is now, and tells the replica.
    pub fn flush(&mut self) {
        let Some(process) = &mut self.process else { return };
        let state = process.shell.state();
        let (Some(replica), Some(position)) = (state.replica.clone(), state.node.state().position().cloned()) else {
            return;
        };
        if Mutant::FlushesPositionOnly.is_on() {
            let mut batch = WriteBatch::default();
            batch.put(Family::State, POSITION_KEY, position.clone());
            self.store.write(batch).expect("in memory");
        } else {
            self.store = state.node.store().clone();
        }
        drop(state);
        self.store.flush().expect("in memory");
        process.spawn(process.shell.clone().flushed(replica, position));
    }
}

impl Process {
    /// Lets the process run for the tick `now`.
    pub fn run(&mut self, now: u64) {
        let mut state = self.shell.state();
        state.now = Timestamp(now * TICK.as_millis() as u64);
        let ticked = state.tick();
        drop(state);
        ticked.unwrap_or_else(|fatal| self.shell.end(Ended::Broken(fatal)));
        let paused = now - std::mem::replace(&mut self.clock, now + 1);
        self.runtime.block_on(async {
            if paused > 0 {
                tokio::time::advance(time_of(paused)).await;
            }
            tokio::time::sleep(TICK).await;
        });
        if take_panic() {
            self.shell.state().ended = Some(Ended::Panicked);
        }
    }

    /// The task first runs in the process's next tick.
    pub fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.block_on(async { drop(SeededRuntime::spawn(task)) });
    }

    pub fn tasks(&mut self) -> usize {
        self.runtime.block_on(async { tokio::runtime::Handle::current().metrics().num_alive_tasks() })
    }

    /// Whether the queue manager serves requests.
    pub fn serves(&self) -> bool {
        self.shell.state().node.identity().is_some()
    }
}

fn forget_vote<D: Disk>(log: &mut Log<D>) -> Result<(), offline::CopyError> {
    let Some(stored) = log.state() else { return Ok(()) };
    log.append(&[Record::State { payload: encode_state(&StateRecord { vote: None, ..decode_state(&stored)? }) }])?;
    log.sync()?;
    Ok(())
}
