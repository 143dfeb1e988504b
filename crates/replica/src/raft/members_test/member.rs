//! A simulated member: its disk and flushed store, which survive crashes, and its current process.

use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::Timestamp;
use handfast_store::{Family, MemStore, Store, WriteBatch};
use handfast_wal::disk::{Crash, Disk, Fault, SimulatedDisk};
use handfast_wal::{CommitDriver, Log, LogOptions, LogWriter, OpenError, Record};
use openraft::rt::AsyncRuntime;
use tokio::sync::mpsc;

use super::network::{Call, Outbox, SimulatedNetwork};
use super::runtime::SeededRuntime;
use super::shell::{Handles, Shell, Start, position_of};
use super::{Mutant, TICK};
use crate::codec::{StateRecord, decode_state, encode_state};

/// Segments are small, so that a run changes them often and a purge frees them. The largest append of a leader to a member
/// that was away must fit.
const SEGMENT_BYTES: u64 = 256 << 10;

/// The cache is small, so that replay and replication read segments, too.
const CACHE_BYTES: usize = 4 << 10;

pub(super) struct Member {
    pub id: u64,
    disk: SimulatedDisk,
    /// The store as it was last flushed.
    store: MemStore,
    /// The last entry that was applied when the whole log was durable. A crash cannot lose it.
    pub safe: u64,
    pub process: Option<Process>,
    /// A fault of its disk is planned, so its log may fail.
    pub has_planned_fault: bool,
    mutant: Option<Mutant>,
    /// The disk before the last fsync, which [`Mutant::AcknowledgesBeforeSync`] restores after a power loss.
    unsynced_disk: Option<SimulatedDisk>,
}

pub(super) struct Process {
    runtime: SeededRuntime,
    pub shell: Shell,
    pub calls: mpsc::UnboundedSender<(u64, Call)>,
    pub outbox: Outbox,
    log: CommitDriver<SimulatedDisk>,
    pub writer: LogWriter,
    /// The log was durable at least up to this entry after its last round.
    pub durable: u64,
    pub number: u64,
    /// The tick at which the disk is free for the next round.
    pub next_commit_at: u64,
    /// A store image that is being flushed. It becomes durable once every member has the log up to its position.
    flushing: Option<Image>,
}

struct Image {
    store: MemStore,
    index: u64,
    position: Bytes,
}

impl Member {
    pub fn new(id: u64, mutant: Option<Mutant>) -> Member {
        let (disk, store) = (SimulatedDisk::new(), MemStore::default());
        Member { id, disk, store, safe: 0, process: None, has_planned_fault: false, mutant, unsynced_disk: None }
    }

    /// Starts a new process with the stored log and the flushed store.
    pub fn start(&mut self, process: u64, seed: u64, now: Timestamp, apply_time: Duration) -> Result<(), OpenError> {
        let options = LogOptions { segment_bytes: SEGMENT_BYTES, cache_bytes: CACHE_BYTES, salt: self.id };
        let mut log = Log::open(self.disk.clone(), options)?;
        if self.mutant == Some(Mutant::ForgetsVote) {
            forget_vote(&mut log);
        }
        let (writer, log) = LogWriter::without_thread(log);
        let mut runtime = SeededRuntime::new(1);
        runtime.set_seed(seed);
        let outbox = Outbox::default();
        let network = SimulatedNetwork { from: self.id, outbox: outbox.clone() };
        let start = Start { id: self.id, process, log: writer.clone(), network, apply_time, mutant: self.mutant };
        let store = self.store.clone();
        let Handles { shell, calls } =
            runtime.block_on(async { Shell::start(start, store, now) }).expect("a store of ours");
        let durable = writer.last_index();
        let (number, next_commit_at, flushing) = (process, 0, None);
        self.process =
            Some(Process { runtime, shell, calls, outbox, log, writer, durable, number, next_commit_at, flushing });
        Ok(())
    }

    /// Schedules a disk fault. A crash cancels the fault if it has not occurred yet.
    pub fn inject_fault(&mut self, fault: Fault) {
        self.has_planned_fault = true;
        self.disk.plan(fault);
    }

    /// Crashes the process during a commit, of which `changes` disk changes still happen.
    pub fn crash(&mut self, crash: Crash, changes: u64) {
        if let Some(Process { runtime, shell, mut log, .. }) = self.process.take() {
            if self.mutant == Some(Mutant::FlushesAheadOfLog) {
                self.store = flushed(shell.state().node.store());
            }
            // Dropping the runtime cancels all tasks, so the result of the commit is never delivered.
            drop(runtime);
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
        let before = (self.mutant == Some(Mutant::AcknowledgesBeforeSync)).then(|| self.disk.fork());
        let worked = process.log.commit_pending();
        if worked {
            self.unsynced_disk = before;
        } else {
            process.log.run_idle_work();
        }
        // Nothing is known about a log that may have failed.
        if !self.has_planned_fault {
            // Everything that the log was given is durable.
            process.durable = process.writer.last_index();
            self.safe = self.safe.max(process.shell.state().last);
        }
        worked
    }

    /// Begins to flush the store as it is now.
    pub fn begin_flush(&mut self) {
        let Some(process) = self.process.as_mut().filter(|process| process.flushing.is_none()) else { return };
        let state = process.shell.state();
        let Some(position) = state.node.state().position().cloned() else { return };
        let store = flushed(state.node.store());
        drop(state);
        let (index, _) = position_of(&position);
        process.flushing = Some(Image { store, index, position });
    }

    /// Ends the flush when no member can need the entries that are purged then, because snapshots carry no data yet (P30).
    /// `purgeable` is the last entry that no member needs any more.
    pub fn end_flush(&mut self, purgeable: u64) -> Option<u64> {
        let process = self.process.as_mut()?;
        let replica = process.shell.state().replica.clone()?;
        let Image { mut store, index, position } = process.flushing.take_if(|image| image.index <= purgeable)?;
        if self.mutant == Some(Mutant::FlushesPositionOnly) {
            let mut batch = WriteBatch::default();
            batch.put(Family::State, POSITION_KEY, position.clone());
            store = self.store.clone();
            store.write(batch).expect("in memory");
            store.flush().expect("in memory");
        }
        self.store = store;
        let flushed = process.shell.clone().flushed(replica, position);
        process.runtime.block_on(async { drop(tokio::spawn(flushed)) });
        Some(index)
    }
}

impl Process {
    /// Lets the process run for a tick.
    pub fn run(&mut self, now: Timestamp) -> Result<(), handfast_state_machine::Fatal> {
        let mut state = self.shell.state();
        state.now = now;
        state.tick()?;
        drop(state);
        self.runtime.block_on(async { tokio::time::sleep(TICK).await });
        Ok(())
    }
}

/// The key at which the queue manager's state keeps its position.
const POSITION_KEY: &[u8] = &[0xF1];

/// A copy of the store in which everything is durable.
fn flushed(store: &MemStore) -> MemStore {
    store.crashed(store.unflushed())
}

fn forget_vote<D: Disk>(log: &mut Log<D>) {
    let Some(stored) = log.state() else { return };
    let state = StateRecord { vote: None, ..decode_state(&stored).expect("a record of ours") };
    // If the disk fails here, the start fails too.
    drop(log.append(&[Record::State { payload: encode_state(&state) }]));
    drop(log.sync());
}
