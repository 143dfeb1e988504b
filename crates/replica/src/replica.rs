//! [`Replica`], the public handle of this crate. It connects the write-ahead log, the Raft node and the state machine.

use std::sync::Arc;

use bytes::Bytes;
use handfast_wal::LogWriter;
use tokio::sync::{Mutex, watch};

use crate::error::{BarrierError, FlushError, ProposeError, StartError, StopReason};
use crate::leadership::Leadership;
use crate::limits::{PAYLOAD_BYTES_MAX, UNFLUSHED_BYTES_MAX};
use crate::raft::{
    Config, FirstFailure, FlushMark, LogId, LogStore, MemberNetwork, Node, StateMachineAdapter, Tenures, Unflushed,
    log_index, mark_at, settings,
};
use crate::startup_check::check_store_belongs_to_log;
use crate::state_machine::StateMachine;

#[derive(Debug, Clone)]
pub struct ReplicaConfig {
    /// The id of this node in the cluster. It is stored in votes and memberships, so it must never change.
    pub node_id: u64,
}

impl Default for ReplicaConfig {
    fn default() -> Self {
        ReplicaConfig { node_id: 1 }
    }
}

/// A running replica. Clones are handles of the same one.
///
/// It runs until [`Replica::shutdown`] or a failure; dropping the handles does not stop it.
#[derive(Clone, derive_more::Debug)]
#[debug("Replica({:?})", *shared.leadership.borrow())]
pub struct Replica {
    shared: Arc<Shared>,
}

struct Shared {
    node: Node,
    log: LogWriter,
    leadership: watch::Receiver<Leadership>,
    /// `None` for a single server, whose proposals are never refused while it leads.
    tenures: Option<Arc<Tenures>>,
    mark: watch::Sender<Option<FlushMark>>,
    /// Serializes calls of `flushed`, and is held until openraft has taken the snapshot.
    flushing: Mutex<()>,
    unflushed: Arc<Unflushed>,
}

pub(crate) enum Mode {
    Single,
    Member(Arc<Tenures>),
}

impl Replica {
    /// Starts or resumes a cluster with this node as its only voter. Returns when this node is the leader and has
    /// replayed all committed entries above the state machine's position, each once and in order.
    pub async fn start(
        config: ReplicaConfig,
        log: LogWriter,
        state_machine: impl StateMachine,
    ) -> Result<Replica, StartError> {
        let network = MemberNetwork::without_peers();
        let replica = Replica::open(config.node_id, settings(), network, log, state_machine, Mode::Single).await?;
        let Shared { node, leadership, .. } = &*replica.shared;
        if let Err(error) = node.become_sole_leader(config.node_id).await {
            node.stop().await;
            return Err(error);
        }
        // This node is the leader. Wait until the watch channel reflects that.
        let settled = |seen: &Leadership| !matches!(seen, Leadership::Follower { .. });
        leadership.clone().wait_for(settled).await.expect("its task publishes `Stopped` before it ends");
        Ok(replica)
    }

    /// Starts this node from its stored log and state. The node is not the leader yet.
    pub(crate) async fn open(
        node_id: u64,
        settings: Arc<Config>,
        network: MemberNetwork,
        log: LogWriter,
        mut state_machine: impl StateMachine,
        mode: Mode,
    ) -> Result<Replica, StartError> {
        let position = state_machine.position().await?;
        let opened = position.map(|position| mark_at(&position)).transpose();
        let opened = opened.map_err(StartError::Position)?;
        check_store_belongs_to_log(&log, opened.as_ref().and_then(|mark| mark.last_log_id))?;

        let failure = FirstFailure::default();
        let mark = watch::Sender::new(opened);
        let unflushed = Arc::new(Unflushed::new(log.clone(), mark.subscribe()));
        let store = LogStore::open(log.clone(), failure.clone(), unflushed.clone());
        let store = store.map_err(StartError::LogRecord)?;
        let store = if matches!(mode, Mode::Single) { store } else { store.without_inline_sync() };
        let adapter = StateMachineAdapter::new(state_machine, mark.subscribe(), store.synced(), failure.clone());
        let node = Node::start(node_id, settings, network, store, adapter, failure).await;
        let node = node.map_err(StartError::Stopped)?;

        let (leadership, tenures) = match mode {
            Mode::Single => (node.watch_leadership(), None),
            Mode::Member(tenures) => (tenures.subscribe(), Some(tenures)),
        };
        let flushing = Mutex::new(());
        let shared = Shared { node, log, leadership, tenures, mark, flushing, unflushed };
        Ok(Replica { shared: Arc::new(shared) })
    }

    /// Proposes a payload. Consecutive proposals are applied in order. The call waits only if thousands of proposals
    /// are queued.
    ///
    /// `Ok` means only that the payload is queued; its result comes when it is applied. A payload that has not reached
    /// the log when the leadership ends is never applied, not even in a later term (P2).
    ///
    /// The caller must check the log's `headroom` first (P18), because a full log stops the replica.
    pub async fn propose(&self, payload: Bytes) -> Result<(), ProposeError> {
        self.propose_if(|_| true, payload).await
    }

    /// Like [`Replica::propose`], but only in this tenure. A refused proposal ends the tenure, so if the calls do not
    /// overlap, the log gets a prefix of the tenure's proposals (P61).
    pub async fn propose_in(&self, tenure: u64, payload: Bytes) -> Result<(), ProposeError> {
        self.propose_if(|current| current == tenure, payload).await
    }

    async fn propose_if(&self, is_meant: impl Fn(u64) -> bool, payload: Bytes) -> Result<(), ProposeError> {
        let shared = &*self.shared;
        let (term, tenure) = match &*shared.leadership.borrow() {
            Leadership::Leader { term, tenure } if is_meant(*tenure) => (*term, *tenure),
            Leadership::Leader { .. } => return Err(ProposeError::NotLeader { leader: None }),
            Leadership::Follower { leader } => {
                return Err(ProposeError::NotLeader { leader: *leader });
            }
            Leadership::Stopped { reason } => return Err(ProposeError::Stopped(reason.clone())),
        };
        if payload.len() > PAYLOAD_BYTES_MAX {
            return Err(ProposeError::TooLarge { bytes: payload.len() });
        }
        let unflushed = shared.unflushed.bytes();
        if unflushed >= UNFLUSHED_BYTES_MAX {
            return Err(ProposeError::Unflushed { bytes: unflushed });
        }
        let Some(tenures) = &shared.tenures else {
            return shared.node.write(term, payload).await.map_err(ProposeError::Stopped);
        };
        if shared.node.try_write(term, payload).await.map_err(ProposeError::Stopped)? {
            return Ok(());
        }
        tenures.end(tenure);
        Err(ProposeError::NotLeader { leader: None })
    }

    /// The current leader, and whether the replica still runs. The last value is `Stopped`.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.shared.leadership.clone()
    }

    /// Reports that the store is durable up to `position`, which came with an applied entry. It becomes the snapshot mark,
    /// and a single server purges the log up to it (P30). A position that is not newer than the last one is ignored.
    pub async fn flushed(&self, position: Bytes) -> Result<(), FlushError> {
        let shared = &*self.shared;
        let mark = mark_at(&position).map_err(FlushError::Position)?;
        let _one_at_a_time = shared.flushing.lock().await;
        let marked: Option<LogId> = shared.mark.borrow().as_ref().and_then(|mark| mark.last_log_id);
        let Some(flushed) = mark.last_log_id.filter(|&flushed| Some(flushed) > marked) else {
            return Ok(());
        };
        let last = shared.log.last_index();
        if log_index(flushed.index) > last {
            return Err(FlushError::AheadOfLog { position: log_index(flushed.index), last });
        }
        shared.mark.send_replace(Some(mark));
        shared.node.snapshot_at(flushed).await.map_err(FlushError::Stopped)?;
        shared.unflushed.refresh();
        Ok(())
    }

    /// The number of log bytes above the flush mark. The server flushes its store at [`crate::UNFLUSHED_BYTES_FLUSH`],
    /// and proposals are rejected at [`UNFLUSHED_BYTES_MAX`] (P30).
    pub fn unflushed_bytes(&self) -> u64 {
        self.shared.unflushed.bytes()
    }

    /// The memory used by the log's cached and unwritten entries, at most [`crate::LOG_MEMORY_BYTES_MAX`].
    pub fn log_memory_bytes(&self) -> usize {
        self.shared.log.memory_bytes()
    }

    /// Returns when everything that was committed before the call is applied, if this node still
    /// leads (P8).
    pub async fn read_barrier(&self) -> Result<(), BarrierError> {
        self.shared.node.read_barrier().await
    }

    pub(crate) fn log(&self) -> &LogWriter {
        &self.shared.log
    }

    pub(crate) fn node(&self) -> &Node {
        &self.shared.node
    }

    /// Stops accepting proposals, waits for the state machine to finish, and then fsyncs and closes the log. Nothing is
    /// applied after this returns. Payloads that were proposed but not yet applied may or may not survive a restart.
    /// Returns the cause if the replica had already failed.
    pub async fn shutdown(&self) -> Result<(), StopReason> {
        let Shared { node, log, .. } = &*self.shared;
        node.stop().await;
        let log = log.clone();
        // Run on a blocking thread: this joins the writer thread, which may be in an fsync.
        let closed = tokio::task::spawn_blocking(move || log.shutdown()).await;
        closed.map_err(|panic| StopReason::Raft { report: panic.to_string() })?;
        match node.stop_reason() {
            StopReason::Shutdown => Ok(()),
            reason if reason.needs_restart() => Ok(()),
            reason => Err(reason),
        }
    }
}
