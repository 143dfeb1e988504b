//! The I/O shell of a simulated server: it connects the queue manager's state machine to the replica, as the real
//! server does.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::{Incarnation, RequestId, Timestamp};
use handfast_state_machine::limits::FEATURE_LEVEL;
use handfast_state_machine::{Action, Entry, Event, Fatal, Node, Refusal, Response};
use handfast_store::MemStore;
use handfast_wal::LogWriter;
use openraft::rt::AsyncRuntime;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::sleep;
use uuid::Uuid;

use super::network::{Connection, Stream};
use super::runtime::SeededRuntime;
use super::{Mutant, TIMEOUT, peers, time_of};
use crate::raft::log_index;
use crate::{
    BarrierError, Channel, Committed, FlushError, Leadership, Member, MemberConfig, ProposeError, Replica,
    ReplicaConfig, StartError, StateMachine, StateMachineError, StopReason, codec,
};

/// The beginning of a payload that only fills the log. The queue manager does not see it.
const FILLER: &[u8] = b"filler";
const FILLER_BYTES: usize = 200;

/// An applied entry, as reported to the checker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Applied {
    pub index: u64,
    pub term: u64,
    pub payload: Option<Bytes>,
    /// The sets of voters that are in force from this entry on.
    pub voters: Vec<Vec<u64>>,
}

impl Applied {
    pub fn for_queue_manager(&self, position: Bytes) -> Entry {
        let payload = self.payload.clone().filter(|payload| !payload.starts_with(FILLER));
        Entry { index: self.index, position, payload }
    }
}

/// What a process reports to the checker.
pub(super) enum Report {
    Leads {
        term: u64,
    },
    Proposed {
        payload: Bytes,
        after: Option<Bytes>,
    },
    Applied(Applied),
    /// `committed` is the last entry that any member had applied when the barrier began.
    BarrierPassed {
        committed: u64,
        applied: u64,
    },
}

/// Why a process does not go on.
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
    #[error("one of its tasks has panicked")]
    Panicked,
}

/// The part of a process that both its tasks and the world use, in turn, on one thread.
pub(super) struct ShellState {
    pub node: Node<MemStore>,
    pub replica: Option<Replica>,
    /// `None` for a single server.
    pub member: Option<Member>,
    pub tenure: Option<u64>,
    pub is_changing_membership: bool,
    pub ended: Option<Ended>,
    /// The index of the last applied entry.
    pub last: u64,
    /// A snapshot that is durable, and waits for the next start.
    pub received: Option<MemStore>,
    // Set by the world.
    pub now: Timestamp,
    pub committed_anywhere: u64,
    pub snapshot_time: Duration,
    pub apply_time: Duration,
    // Not yet taken by the world.
    pub reports: Vec<Report>,
    pub responses: Vec<(RequestId, Result<Response, Refusal>)>,
    pub opened: Vec<Connection>,
    pub accepted: UnboundedSender<(Channel, Stream)>,
    proposals: UnboundedSender<(u64, Bytes)>,
    last_proposal: Option<Bytes>,
    barriers: UnboundedSender<u64>,
    /// Leaderships and fillers take fresh ids from here.
    last_id: u128,
    /// The entries that [`Mutant::ProposesAgain`] proposes again.
    unanswered: Vec<Bytes>,
}

#[derive(Clone)]
pub(super) struct Shell {
    pub id: u64,
    state: Arc<Mutex<ShellState>>,
}

/// The parameters of a new process, apart from its storage.
#[derive(Debug, Clone, Copy)]
pub(super) struct Start {
    pub id: u64,
    /// The number of this process, unique across all members and restarts.
    pub process: u64,
    pub is_member: bool,
    pub seed: u64,
    pub apply_time: Duration,
}

impl Shell {
    /// Opens the store; the rest happens in tasks of the runtime that it is called in.
    pub fn start(start: Start, log: LogWriter, store: MemStore) -> Shell {
        let node = Node::open(store).expect("a store of ours");
        let ((proposals, proposed), (barriers, asked)) = (unbounded_channel(), unbounded_channel());
        let (accepted, mut connections) = unbounded_channel();
        let state = ShellState {
            last: node.state().position().map_or(0, |position| applied_at(position, None).index),
            node: if start.is_member { node.in_cluster() } else { node },
            replica: None,
            member: None,
            tenure: None,
            is_changing_membership: false,
            ended: None,
            received: None,
            now: Timestamp(0),
            committed_anywhere: 0,
            snapshot_time: Duration::ZERO,
            apply_time: start.apply_time,
            reports: Vec::new(),
            responses: Vec::new(),
            opened: Vec::new(),
            accepted,
            proposals,
            last_proposal: None,
            barriers,
            last_id: u128::from(start.process) << 64,
            unanswered: Vec::new(),
        };
        let shell = Shell { id: start.id, state: Arc::new(Mutex::new(state)) };
        let running = shell.clone();
        SeededRuntime::spawn(async move {
            let (replica, member) = match running.start_replica(start, log).await {
                Ok(started) => started,
                Err(error) => return running.end(Ended::Start(error)),
            };
            running.state().replica = Some(replica.clone());
            running.state().member.clone_from(&member);
            SeededRuntime::spawn(propose(replica.clone(), proposed));
            SeededRuntime::spawn(running.clone().pass_barriers(replica.clone(), asked));
            SeededRuntime::spawn(running.follow_leadership(replica));
            while let (Some(member), Some((channel, stream))) = (&member, connections.recv().await) {
                SeededRuntime::spawn(peers::serve(member.clone(), channel, stream));
            }
        });
        shell
    }

    pub fn state(&self) -> MutexGuard<'_, ShellState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn start_replica(&self, start: Start, log: LogWriter) -> Result<(Replica, Option<Member>), StartError> {
        let machine = NodeStateMachine { shell: self.clone() };
        if !start.is_member {
            return Ok((Replica::start(ReplicaConfig::default(), log, machine).await?, None));
        }
        let config = MemberConfig { id: start.id, election_timeout: time_of(TIMEOUT) };
        let member = Member::start(config, log, machine, Arc::new(self.clone())).await?;
        Ok((member.replica().clone(), Some(member)))
    }

    async fn pass_barriers(self, replica: Replica, mut asked: UnboundedReceiver<u64>) {
        let mut waiting = Vec::new();
        while asked.recv_many(&mut waiting, 64).await > 0 {
            let committed = self.state().committed_anywhere;
            let mut passed = replica.read_barrier().await;
            while matches!(passed, Err(BarrierError::NoQuorum)) && self.state().tenure.is_some() {
                passed = replica.read_barrier().await;
            }
            for barrier in waiting.drain(..).filter(|_| passed.is_ok()) {
                let applied = self.state().last;
                self.state().reports.push(Report::BarrierPassed { committed, applied });
                self.step(Event::BarrierPassed { barrier });
            }
        }
    }

    /// This must be the only task that waits on the leadership: tokio wakes several in a random order.
    async fn follow_leadership(self, replica: Replica) {
        let mut leadership = replica.leadership();
        loop {
            let now = leadership.borrow_and_update().clone();
            match now {
                Leadership::Leader { term, tenure } => {
                    let event = self.state().leads(term, tenure);
                    self.step(event);
                }
                Leadership::Follower { .. } => {
                    self.state().tenure = None;
                    self.step(Event::Follow);
                }
                Leadership::Stopped { reason } => return self.end(Ended::Stopped(reason)),
            }
            leadership.changed().await.expect("the last value is `Stopped`");
        }
    }

    /// Tells the log that the store is durable up to `position`.
    pub async fn flushed(self, replica: Replica, position: Bytes) {
        match replica.flushed(position).await {
            Ok(()) | Err(FlushError::Stopped(_)) => {}
            Err(error) => self.end(Ended::Flush(error)),
        }
    }

    pub fn step(&self, event: Event) {
        let stepped = self.state().step(event);
        stepped.unwrap_or_else(|fatal| self.end(Ended::Broken(fatal)));
    }

    pub fn end(&self, ended: Ended) {
        self.state().ended.get_or_insert(ended);
    }
}

async fn propose(replica: Replica, mut proposed: UnboundedReceiver<(u64, Bytes)>) {
    while let Some((tenure, entry)) = proposed.recv().await {
        match replica.propose_in(tenure, entry).await {
            // The node hears of the end of this tenure by itself.
            Ok(()) | Err(ProposeError::NotLeader { .. } | ProposeError::Stopped(_)) => {}
            Err(error) => panic!("a proposal is refused: {error}"),
        }
    }
}

/// The event that begins an epoch.
pub(super) fn lead(leadership: u128) -> Event {
    let (leadership, manager_id) = (Uuid::from_u128(leadership), Uuid::from_u128(7));
    Event::Lead { leadership, manager_id, incarnation: Incarnation(1), level: FEATURE_LEVEL }
}

impl ShellState {
    fn step(&mut self, event: Event) -> Result<(), Fatal> {
        let mut actions = Vec::new();
        let done = self.node.step(self.now, event, &mut actions);
        self.carry(actions);
        done
    }

    /// Lets the node do its due work, and proposes the entries that it has gathered.
    pub fn tick(&mut self) -> Result<(), Fatal> {
        if self.node.next_tick().is_some_and(|due| due <= self.now) {
            self.step(Event::Tick)?;
        }
        let mut actions = Vec::new();
        self.node.flush(self.now, &mut actions);
        self.carry(actions);
        Ok(())
    }

    /// Proposes an entry that no client waits for, if this member leads.
    pub fn propose_filler(&mut self) {
        self.last_id += 1;
        self.propose([FILLER, &self.last_id.to_be_bytes(), &[0; FILLER_BYTES]].concat().into());
    }

    fn propose(&mut self, payload: Bytes) {
        let Some(tenure) = self.tenure else { return };
        if Mutant::ProposesAgain.is_on() {
            self.unanswered.push(payload.clone());
        }
        let after = self.last_proposal.replace(payload.clone());
        self.reports.push(Report::Proposed { payload: payload.clone(), after });
        // A receiver is gone only with the whole process.
        self.proposals.send((tenure, payload)).ok();
    }

    fn leads(&mut self, term: u64, tenure: u64) -> Event {
        self.reports.push(Report::Leads { term });
        (self.tenure, self.last_proposal) = (Some(tenure), None);
        for payload in std::mem::take(&mut self.unanswered) {
            self.propose(payload);
        }
        self.last_id += 1;
        lead(self.last_id)
    }

    fn committed(&mut self, committed: Vec<Committed>) -> Result<(), Fatal> {
        let mut entries = Vec::new();
        for Committed { index, position, payload } in committed {
            self.unanswered.retain(|proposed| Some(proposed) != payload.as_ref());
            let applied = applied_at(&position, payload);
            assert_eq!(applied.index, index, "a position is that of its entry");
            entries.push(applied.for_queue_manager(position));
            self.reports.push(Report::Applied(applied));
            self.last = index;
        }
        self.step(Event::Committed { entries })
    }

    fn carry(&mut self, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Propose(payload) => self.propose(payload),
                Action::Barrier { barrier } => drop(self.barriers.send(barrier)),
                Action::Note { .. }
                | Action::Audited(_)
                | Action::Remote { .. }
                | Action::Machine(_)
                | Action::Envelope(_) => {}
                Action::Response { request, response } => self.responses.push((request, response)),
                Action::Call { .. } => unreachable!("there are no resources"),
            }
        }
    }
}

struct NodeStateMachine {
    shell: Shell,
}

impl StateMachine for NodeStateMachine {
    async fn position(&mut self) -> Result<Option<Bytes>, StateMachineError> {
        Ok(self.shell.state().node.state().position().cloned())
    }

    async fn apply(&mut self, entries: Vec<Committed>) -> Result<(), StateMachineError> {
        let takes = self.shell.state().apply_time;
        if !takes.is_zero() {
            sleep(takes).await;
        }
        self.shell.state().committed(entries).map_err(StateMachineError::new)
    }
}

fn applied_at(position: &[u8], payload: Option<Bytes>) -> Applied {
    let position = codec::decode_position(position).expect("the replica has made it");
    let (index, term) = (log_index(position.log_id.index), position.log_id.term);
    Applied { index, term, payload, voters: position.membership.voters }
}
