//! The queue of pending appends, shared between callers and the writer thread. It also implements backpressure: callers
//! block while the queue is full or a segment must be allocated.

use std::mem;
use std::ops::Range;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::Callback;
use crate::catalog::Catalog;
use crate::disk::{Disk, DiskError};
use crate::error::LogError;
use crate::frame::BATCH_HEADER_BYTES;
use crate::free_space::FreeSpace;
use crate::limits::{IDLE_MARKER_DELAY, PENDING_BYTES_MAX, SPARE_RETRY};
use crate::log::{check, debug_assert_invariants};
use crate::read::ReadPlan;
use crate::record::Record;
use crate::segment::Sequence;
use crate::segment_chain::SegmentChain;

/// The writer thread waits on `work`. Callers that need queue or disk space wait on `space`.
#[derive(Debug)]
pub(super) struct Shared {
    state: Mutex<State>,
    work: Condvar,
    space: Condvar,
    segment_bytes: u64,
}

/// Invariants: `catalog` holds all accepted records, written or not. `space` is what will be left once they are all
/// written.
#[derive(Debug)]
pub(super) struct State {
    pub(super) catalog: Catalog,
    pub(super) space: FreeSpace,
    pub(super) pending: Vec<Pending>,
    pending_bytes: u64,
    /// The number of callers that wait for space. If it is zero, a notification would be a wasted system call.
    waiting: usize,
    /// A caller waits for one more segment.
    spare_wanted: bool,
    /// The number of commits that callers ran inline.
    inline_commits: u64,
    /// The thread sleeps without a time limit.
    is_asleep: bool,
    /// The number of spare allocations that failed on a full disk. A waiting caller compares counts to ignore earlier
    /// failures.
    spare_failures: u64,
    pub(super) failure: Option<DiskError>,
    stopping: bool,
    /// Set once no further commit will run.
    ended: bool,
}

/// One append that is not yet written.
#[derive(derive_more::Debug)]
#[debug("Pending({} records from {first_serial})", records.len())]
pub(super) struct Pending {
    pub(super) records: Vec<Record>,
    first_serial: u64,
    pub(super) done: Callback,
}

/// Why the writer thread woke up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wake {
    /// There is something to do.
    WorkReady,
    /// The idle time has passed without an append.
    Idle,
    /// A caller ran a commit inline, so different maintenance may be due.
    InlineCommit,
    Ended,
}

/// The thread's next piece of work.
#[derive(Debug)]
pub(super) enum Work {
    CommitGroup(CommitGroup),
    AddSpare,
    WriteMarker,
    End,
}

/// The appends that share one fsync.
#[derive(Debug)]
pub(super) struct CommitGroup {
    pub(super) appends: Vec<Pending>,
    pub(super) first_serial: u64,
    /// The oldest segment with a live entry once this group is durable. Every purge that the catalog knows is in this
    /// group or an earlier one.
    pub(super) lowest_live: Sequence,
}

impl Work {
    /// The work that an idle log needs, and the idle time before it is due.
    pub(super) fn when_idle<D: Disk>(chain: &SegmentChain<D>) -> Option<(Duration, Work)> {
        match (chain.needs_marker(), chain.lacks_spare()) {
            (true, _) => Some((IDLE_MARKER_DELAY, Work::WriteMarker)),
            (false, true) => Some((SPARE_RETRY, Work::AddSpare)),
            (false, false) => None,
        }
    }
}

impl Shared {
    pub(super) fn new<D: Disk>(chain: &SegmentChain<D>, catalog: Catalog, failure: Option<DiskError>) -> Self {
        let state = State {
            catalog,
            space: chain.free_space(),
            pending: Vec::new(),
            pending_bytes: 0,
            waiting: 0,
            spare_wanted: false,
            inline_commits: 0,
            is_asleep: false,
            spare_failures: 0,
            failure,
            stopping: false,
            ended: false,
        };
        Shared {
            state: Mutex::new(state),
            work: Condvar::new(),
            space: Condvar::new(),
            segment_bytes: chain.segment_bytes(),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn plan_read(&self, range: Range<u64>, max_bytes: usize) -> Result<ReadPlan, LogError> {
        let state = self.lock();
        state.check_failure()?;
        Ok(state.catalog.plan_read(range, max_bytes))
    }

    /// Queues the records, or returns the error together with the callback. Returns true if the queue was empty: the
    /// caller must then wake the thread or commit inline.
    pub(super) fn append(
        &self,
        records: Vec<Record>,
        done: Callback,
        may_wait: bool,
    ) -> Result<bool, (LogError, Callback)> {
        let mut state = match self.wait_for_space(&records, may_wait) {
            Ok(state) => state,
            Err(error) => return Err((error, done)),
        };
        let first_serial = state.catalog.admit(&records);
        debug_assert_invariants(&state.catalog);
        state.pending_bytes += cost(&records);
        let was_idle = state.pending.is_empty();
        state.pending.push(Pending { records, first_serial, done });
        Ok(was_idle)
    }

    /// Wakes the thread.
    pub(super) fn wake(&self) {
        self.work.notify_one();
    }

    /// Counts an inline commit. Wakes the thread if it sleeps without a timeout, because a sync marker may now be due.
    pub(super) fn note_inline_commit(&self) {
        let mut state = self.lock();
        state.inline_commits += 1;
        let is_asleep = state.is_asleep;
        drop(state);
        if is_asleep {
            self.work.notify_one();
        }
    }

    pub(super) fn inline_commits(&self) -> u64 {
        self.lock().inline_commits
    }

    pub(super) fn stop(&self) {
        self.lock().stopping = true;
        self.work.notify_one();
        self.space.notify_all();
    }

    /// Sleeps until there is work, or for at most `idle`. `inline_commits` is the value of that counter when the thread
    /// computed `idle`.
    pub(super) fn wait(&self, idle: Option<Duration>, inline_commits: u64) -> Wake {
        let mut state = self.lock();
        loop {
            if state.ended {
                return Wake::Ended;
            }
            if !state.has_no_work() {
                return Wake::WorkReady;
            }
            if state.inline_commits != inline_commits {
                return Wake::InlineCommit;
            }
            let Some(idle) = idle else {
                state.is_asleep = true;
                state = self.work.wait(state).unwrap_or_else(PoisonError::into_inner);
                state.is_asleep = false;
                continue;
            };
            let (woken, timeout) = self.work.wait_timeout(state, idle).unwrap_or_else(PoisonError::into_inner);
            state = woken;
            let is_idle = state.has_no_work() && !state.ended && state.inline_commits == inline_commits;
            if timeout.timed_out() && is_idle {
                return Wake::Idle;
            }
        }
    }

    pub(super) fn ready_work<D: Disk>(&self, chain: &SegmentChain<D>) -> Option<Work> {
        self.take_ready_work(self.lock(), chain).ok()
    }

    pub(super) fn idle_work<D: Disk>(&self, chain: &SegmentChain<D>) -> Option<Work> {
        let mut state = self.lock();
        let (_, work) = Work::when_idle(chain).filter(|_| state.has_no_work())?;
        state.charge_idle(&work);
        Some(work)
    }

    /// Returns the lock if there is nothing to do.
    fn take_ready_work<'a, D: Disk>(
        &'a self,
        mut state: MutexGuard<'a, State>,
        chain: &SegmentChain<D>,
    ) -> Result<Work, MutexGuard<'a, State>> {
        if !state.pending.is_empty() {
            let group = state.take_group(chain.active_sequence());
            self.notify_waiters(state);
            return Ok(Work::CommitGroup(group));
        }
        if state.spare_wanted {
            return Ok(Work::AddSpare);
        }
        if state.stopping {
            return Ok(Work::End);
        }
        Err(state)
    }

    /// Updates the free space and wakes the callers that wait for it.
    pub(super) fn set_free_space(&self, space: FreeSpace) {
        let mut state = self.lock();
        state.charge_pending(space);
        self.notify_waiters(state);
    }

    /// Publishes the result of a spare allocation to the callers that wait for it.
    pub(super) fn spare_tried(&self, added: bool, space: FreeSpace) {
        let mut state = self.lock();
        state.spare_wanted = false;
        state.spare_failures += u64::from(!added);
        state.charge_pending(space);
        self.notify_waiters(state);
    }

    fn notify_waiters(&self, state: MutexGuard<'_, State>) {
        let is_anyone_waiting = state.waiting > 0;
        drop(state);
        if is_anyone_waiting {
            self.space.notify_all();
        }
    }

    /// Closes the log: later calls fail with `failure`, or with `Closed` if it is `None`. Returns the queued appends.
    pub(super) fn end(&self, failure: Option<DiskError>) -> Vec<Pending> {
        let mut state = self.lock();
        state.ended = true;
        if state.failure.is_none() {
            state.failure = failure;
        }
        let waiting = mem::take(&mut state.pending);
        drop(state);
        self.work.notify_one();
        self.space.notify_all();
        waiting
    }

    /// Blocks until the records can be accepted, and reserves their space.
    fn wait_for_space(&self, records: &[Record], may_wait: bool) -> Result<MutexGuard<'_, State>, LogError> {
        let needed = cost(records);
        let mut state = self.lock();
        let mut failures_before = None;
        loop {
            state.check_open()?;
            check(&state.catalog, records, self.segment_bytes)?;
            let overfull = !state.pending.is_empty() && state.pending_bytes + needed > PENDING_BYTES_MAX;
            if !(overfull && may_wait) {
                if state.space.admit(records) {
                    return Ok(state);
                }
                let refused = *failures_before.get_or_insert(state.spare_failures) < state.spare_failures;
                if refused || !may_wait {
                    return Err(LogError::NoSpace { needed, headroom: state.space.headroom() });
                }
                state.spare_wanted = true;
                self.work.notify_one();
            }
            state.waiting += 1;
            state = self.space.wait(state).unwrap_or_else(PoisonError::into_inner);
            state.waiting -= 1;
        }
    }
}

impl State {
    fn check_failure(&self) -> Result<(), LogError> {
        match &self.failure {
            Some(cause) => Err(LogError::Poisoned { cause: cause.clone() }),
            None => Ok(()),
        }
    }

    fn check_open(&self) -> Result<(), LogError> {
        self.check_failure()?;
        if self.stopping || self.ended { Err(LogError::Closed) } else { Ok(()) }
    }

    fn take_group(&mut self, active: Sequence) -> CommitGroup {
        let appends = mem::take(&mut self.pending);
        let first_serial = appends.first().expect("a group is not empty").first_serial;
        self.pending_bytes = 0;
        CommitGroup { appends, first_serial, lowest_live: self.catalog.lowest_live(active) }
    }

    fn has_no_work(&self) -> bool {
        self.pending.is_empty() && !self.spare_wanted && !self.stopping
    }

    /// Reserves space for a sync marker.
    fn charge_idle(&mut self, work: &Work) {
        if matches!(work, Work::WriteMarker) {
            self.space.remaining = self.space.remaining.saturating_sub(BATCH_HEADER_BYTES);
        }
    }

    /// Sets the free space to that of the segment chain, minus the reservations of the queued records.
    fn charge_pending(&mut self, mut space: FreeSpace) {
        let fits = space.charge(self.pending.iter().flat_map(|pending| &pending.records));
        assert!(fits, "space for the queued records was reserved");
        self.space = space;
    }
}

fn cost(records: &[Record]) -> u64 {
    records.iter().map(FreeSpace::cost).sum()
}
