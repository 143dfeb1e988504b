//! The I/O shell of a simulated member: it connects the queue manager's state machine to the replica, as the real
//! server does.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::{Incarnation, RequestId, Timestamp};
use handfast_state_machine::{Action, Entry, Event, Fatal, Node, Refusal, Response};
use handfast_store::MemStore;
use handfast_wal::LogWriter;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::network::{Call, Reply, SimulatedNetwork, serve};
use super::{MEMBERS, Mutant, TICK};
use crate::codec;
use crate::error::{BarrierError, FlushError, ProposeError, StartError, StateMachineError, StopReason};
use crate::leadership::Leadership;
use crate::limits::ELECTION_TIMEOUT_MAX_MS;
use crate::raft::log_index;
use crate::replica::Replica;
use crate::state_machine::{Committed, StateMachine};

/// A leader asks at this interval whether a quorum still follows it. An answer that comes later than `CONFIRM_WITHIN` does
/// not count.
const CONFIRM_EVERY: Duration = Duration::from_millis(250);
const CONFIRM_WITHIN: Duration = Duration::from_millis(750);

/// The time for which a leader may go on after a quorum has answered it.
const LEASE_MS: u64 = ELECTION_TIMEOUT_MAX_MS;

/// An applied entry, as reported to the checker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Applied {
    pub index: u64,
    pub term: u64,
    pub payload: Option<Bytes>,
}

/// Why a member's process does not go on.
#[derive(Debug, thiserror::Error)]
pub(super) enum Ended {
    #[error("it does not start: {0}")]
    Start(StartError),
    #[error("it has stopped: {0}")]
    Stopped(StopReason),
    #[error("its node is broken: {0}")]
    Broken(Fatal),
    #[error("it cannot take a flush mark: {0}")]
    Flush(FlushError),
}

/// The part of a process that both its tasks and the world use, in turn, on one thread.
pub(super) struct ShellState {
    pub node: Node<MemStore>,
    pub now: Timestamp,
    pub replica: Option<Replica>,
    pub ended: Option<Ended>,
    /// The index of the last applied entry.
    pub last: u64,
    // Events that the world has not taken yet.
    pub applied: Vec<Applied>,
    pub terms_led: Vec<u64>,
    pub responses: Vec<(RequestId, Result<Response, Refusal>)>,
    pub replies: Vec<(u64, Reply)>,
    proposals: mpsc::UnboundedSender<Bytes>,
    barriers: mpsc::UnboundedSender<u64>,
    /// Leaderships take fresh ids from here.
    next_leadership: u128,
    mutant: Option<Mutant>,
    /// The entries that [`Mutant::ProposesAgain`] proposes again.
    unanswered: Vec<Bytes>,
}

#[derive(Clone)]
pub(super) struct Shell {
    state: Arc<Mutex<ShellState>>,
}

/// The parameters of a new process, apart from its store.
pub(super) struct Start {
    pub id: u64,
    /// The number of this process, unique across all members and restarts.
    pub process: u64,
    pub log: LogWriter,
    pub network: SimulatedNetwork,
    pub apply_time: Duration,
    pub mutant: Option<Mutant>,
}

/// The world's handles to a process.
pub(super) struct Handles {
    pub shell: Shell,
    pub calls: mpsc::UnboundedSender<(u64, Call)>,
}

impl Shell {
    /// Opens the store; the rest happens in tasks of the runtime that it is called in.
    pub(super) fn start(start: Start, store: MemStore, now: Timestamp) -> Result<Handles, Fatal> {
        let node = Node::open(store)?;
        let last = node.state().position().map_or(0, |position| position_of(position).0);
        let (proposals, proposed) = mpsc::unbounded_channel();
        let (barriers, barrier_requests) = mpsc::unbounded_channel();
        let (calls, called) = mpsc::unbounded_channel();
        let state = ShellState {
            node,
            now,
            replica: None,
            ended: None,
            last,
            applied: Vec::new(),
            terms_led: Vec::new(),
            responses: Vec::new(),
            replies: Vec::new(),
            proposals,
            barriers,
            next_leadership: u128::from(start.process) << 64,
            mutant: start.mutant,
            unanswered: Vec::new(),
        };
        let shell = Shell { state: Arc::new(Mutex::new(state)) };
        tokio::spawn(shell.clone().run(start, proposed, barrier_requests, called));
        Ok(Handles { shell, calls })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, ShellState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn run(
        self,
        start: Start,
        proposed: mpsc::UnboundedReceiver<Bytes>,
        barrier_requests: mpsc::UnboundedReceiver<u64>,
        called: mpsc::UnboundedReceiver<(u64, Call)>,
    ) {
        let adapter = NodeStateMachine { shell: self.clone(), apply_time: start.apply_time };
        let replica = match Replica::open(
            start.id,
            crate::raft::settings(),
            start.network,
            start.log,
            adapter,
            crate::replica::Mode::Single,
        )
        .await
        {
            Ok(replica) => replica,
            Err(error) => return self.end(Ended::Start(error)),
        };
        self.state().replica = Some(replica.clone());
        tokio::spawn(self.clone().propose(replica.clone(), proposed));
        tokio::spawn(self.clone().pass_barriers(replica.clone(), barrier_requests));
        tokio::spawn(self.clone().serve(replica.clone(), called));
        tokio::spawn(self.follow_leadership(replica.clone()));
        if start.id == 1 {
            // This fails if the member already belongs to a group, and that is fine.
            drop(replica.node().raft.initialize(BTreeMap::from(MEMBERS.map(|id| (id, Bytes::new())))).await);
        }
    }

    async fn propose(self, replica: Replica, mut proposed: mpsc::UnboundedReceiver<Bytes>) {
        while let Some(entry) = proposed.recv().await {
            match replica.propose(entry).await {
                // The node hears of the end of this leadership by itself. The entry belongs to an epoch that is over.
                Ok(()) | Err(ProposeError::NotLeader { .. } | ProposeError::Stopped(_)) => {}
                Err(error) => panic!("a proposal is refused: {error}"),
            }
        }
    }

    async fn pass_barriers(self, replica: Replica, mut barrier_requests: mpsc::UnboundedReceiver<u64>) {
        while let Some(barrier) = barrier_requests.recv().await {
            match replica.read_barrier().await {
                Ok(()) => self.step(Event::BarrierPassed { barrier }),
                // Without a barrier there is no sweep. The coordinator asks again at the next one.
                Err(BarrierError::NotLeader { .. } | BarrierError::NoQuorum | BarrierError::Stopped(_)) => {}
            }
        }
    }

    async fn serve(self, replica: Replica, mut called: mpsc::UnboundedReceiver<(u64, Call)>) {
        while let Some((id, call)) = called.recv().await {
            let (shell, replica) = (self.clone(), replica.clone());
            tokio::spawn(async move {
                if let Some(reply) = serve(&replica.node().raft, call).await {
                    shell.state().replies.push((id, reply));
                }
            });
        }
    }

    async fn follow_leadership(self, replica: Replica) {
        let mut leadership = replica.leadership();
        loop {
            let now = leadership.borrow_and_update().clone();
            match now {
                Leadership::Leader { term, .. } => {
                    self.state().terms_led.push(term);
                    tokio::select! {
                        biased;
                        _ = leadership.changed() => {}
                        () = self.lead(&replica) => {}
                    }
                    self.step(Event::Follow);
                }
                Leadership::Follower { .. } => drop(leadership.changed().await),
                Leadership::Stopped { reason } => return self.end(Ended::Stopped(reason)),
            }
        }
    }

    /// Leads while a quorum answers in time, and returns when it no longer does. If no quorum has answered a leader for an
    /// election timeout, openraft drops its proposals without telling the caller. But a leading node relies on its proposals
    /// being applied in order until its leadership ends. So the node begins a new epoch when a quorum answers again.
    async fn lead(&self, replica: &Replica) {
        const _: () = assert!(2 * CONFIRM_WITHIN.as_millis() + CONFIRM_EVERY.as_millis() < LEASE_MS as u128);
        let confirmed = async || matches!(timeout(CONFIRM_WITHIN, replica.read_barrier()).await, Ok(Ok(())));
        let confirms = self.state().mutant != Some(Mutant::LeadsUnconfirmed);
        while confirms && !confirmed().await {
            sleep(CONFIRM_EVERY).await;
        }
        let event = self.state().leads();
        self.step(event);
        while !confirms || confirmed().await {
            sleep(CONFIRM_EVERY).await;
        }
    }

    /// Tells the log that the store is durable up to `position`.
    pub(super) async fn flushed(self, replica: Replica, position: Bytes) {
        match replica.flushed(position).await {
            Ok(()) | Err(FlushError::Stopped(_)) => {}
            Err(error) => self.end(Ended::Flush(error)),
        }
    }

    /// If it leads: its term, and the last entry that it knows every member to have.
    pub(super) fn replicated_index(&self) -> Option<(u64, u64)> {
        let replica = self.state().replica.clone()?;
        let metrics = replica.node().raft.metrics().borrow_watched().clone();
        let everywhere = metrics.replication?.values().map(|&has| has.map_or(0, |has| log_index(has.index))).min()?;
        Some((metrics.current_term, everywhere))
    }

    pub(super) fn step(&self, event: Event) {
        let mut state = self.state();
        if let Err(fatal) = state.step(event) {
            state.ended.get_or_insert(Ended::Broken(fatal));
        }
    }

    fn end(&self, ended: Ended) {
        self.state().ended.get_or_insert(ended);
    }
}

impl ShellState {
    fn step(&mut self, event: Event) -> Result<(), Fatal> {
        let mut actions = Vec::new();
        let done = self.node.step(self.now, event, &mut actions);
        self.carry(actions);
        done
    }

    /// Lets the node do its due work, and proposes the entries that it has gathered.
    pub(super) fn tick(&mut self) -> Result<(), Fatal> {
        if self.node.next_tick().is_some_and(|due| due <= self.now) {
            self.step(Event::Tick)?;
        }
        let mut actions = Vec::new();
        self.node.flush(self.now, &mut actions);
        self.carry(actions);
        Ok(())
    }

    fn leads(&mut self) -> Event {
        for entry in self.unanswered.drain(..) {
            drop(self.proposals.send(entry));
        }
        self.next_leadership += 1;
        Event::Lead {
            leadership: Uuid::from_u128(self.next_leadership),
            manager_id: Uuid::from_u128(7),
            incarnation: Incarnation(1),
            level: handfast_state_machine::limits::FEATURE_LEVEL,
        }
    }

    fn committed(&mut self, entries: Vec<Committed>) -> Result<(), Fatal> {
        for entry in &entries {
            let (index, term) = position_of(&entry.position);
            assert_eq!(index, entry.index, "a position is that of its entry");
            self.unanswered.retain(|proposed| Some(proposed) != entry.payload.as_ref());
            self.applied.push(Applied { index, term, payload: entry.payload.clone() });
            self.last = index;
        }
        let entry = |Committed { index, position, payload }| Entry { index, position, payload };
        self.step(Event::Committed { entries: entries.into_iter().map(entry).collect() })
    }

    fn carry(&mut self, actions: Vec<Action>) {
        for action in actions {
            match action {
                // A receiver is gone only with the whole process.
                Action::Propose(entry) => {
                    if self.mutant == Some(Mutant::ProposesAgain) {
                        self.unanswered.push(entry.clone());
                    }
                    drop(self.proposals.send(entry));
                }
                Action::Barrier { barrier } => drop(self.barriers.send(barrier)),
                Action::Note { .. } | Action::Remote { .. } => {}
                Action::Response { request, response } => self.responses.push((request, response)),
                Action::Call { .. } => unreachable!("there are no resources"),
            }
        }
    }
}

struct NodeStateMachine {
    shell: Shell,
    apply_time: Duration,
}

impl StateMachine for NodeStateMachine {
    async fn position(&mut self) -> Result<Option<Bytes>, StateMachineError> {
        Ok(self.shell.state().node.state().position().cloned())
    }

    async fn apply(&mut self, entries: Vec<Committed>) -> Result<(), StateMachineError> {
        if self.apply_time >= TICK {
            sleep(self.apply_time).await;
        }
        self.shell.state().committed(entries).map_err(StateMachineError::new)
    }
}

/// The log's index and the term of a position.
pub(super) fn position_of(position: &Bytes) -> (u64, u64) {
    let position = codec::decode_position(position).expect("the replica has made it");
    (log_index(position.log_id.index), position.log_id.term)
}
