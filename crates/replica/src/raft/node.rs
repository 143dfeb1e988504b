//! Wraps the running openraft node, and translates its results and errors into this crate's types.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{Fatal, LinearizableReadError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::metrics::RaftServerMetrics;
use openraft::{Config, ReadPolicy, ServerState};
use tokio::sync::watch;
use tokio::task::unconstrained;

use super::failure::FirstFailure;
use super::log_store::LogStore;
use super::member_network::MemberNetwork;
use super::state_machine_adapter::{AdapterDropped, StateMachineAdapter};
use super::type_config::{CommittedLeaderId, LogId, Payload, Raft, TypeConfig};
use crate::error::{BarrierError, StartError, StopReason};
use crate::leadership::Leadership;

#[derive(Clone)]
pub(crate) struct Node {
    pub(super) raft: Raft,
    adapter_dropped: AdapterDropped,
    pub(super) failure: FirstFailure,
}

impl Node {
    /// Starts the node and replays the entries that are known to be committed. The node is not the leader yet.
    ///
    /// The future is boxed so that openraft is compiled in this crate, and not in each one that awaits it.
    pub(crate) fn start(
        id: u64,
        settings: Arc<Config>,
        network: MemberNetwork,
        store: LogStore,
        adapter: StateMachineAdapter,
        failure: FirstFailure,
    ) -> BoxFuture<'static, Result<Self, StopReason>> {
        Box::pin(async move {
            let adapter_dropped = adapter.end();
            let raft = Raft::new(id, settings, network, store, adapter).await;
            let raft = raft.map_err(|error| match error {
                RaftError::Fatal(fatal) => reason(&failure, &fatal),
                RaftError::APIError(invalid) => StopReason::Raft { report: invalid.to_string() },
            })?;
            let node = Node { raft, adapter_dropped, failure };
            tokio::spawn(node.clone().stop_when_adapter_drops());
            Ok(node)
        })
    }

    /// Stops the node as soon as the state machine panics (D12). openraft would notice only at the next entry. In every
    /// other case the core stops before the adapter is dropped.
    async fn stop_when_adapter_drops(self) {
        self.adapter_dropped.clone().reached().await;
        if self.raft.metrics().borrow_watched().running_state.is_ok() {
            self.stop_for(StopReason::StateMachinePanicked).await;
        }
    }

    /// Initializes a single-voter cluster if there is none, and starts an election without waiting for the timeout.
    /// Returns when the whole log is committed and applied.
    pub(crate) async fn become_sole_leader(&self, id: u64) -> Result<(), StartError> {
        let stopped = |fatal| StartError::Stopped(reason(&self.failure, &fatal));
        if self.raft.is_initialized().await.map_err(stopped)? {
            let voters = self.voters().await.map_err(stopped)?;
            if voters != [id] {
                return Err(StartError::Members { node_id: id, voters });
            }
            self.raft.trigger().elect(false).await.map_err(stopped)?;
        } else {
            // `initialize` also begins an election.
            match self.raft.initialize(BTreeMap::from([(id, Bytes::new())])).await {
                Ok(()) => {}
                Err(RaftError::Fatal(fatal)) => return Err(stopped(fatal)),
                Err(RaftError::APIError(refused)) => {
                    panic!("a node without a log or vote can always be initialized: {refused}")
                }
            }
        }
        let recovered = self.raft.wait_for_recovery(None).await;
        recovered.map_err(|_| StartError::Stopped(self.stop_reason()))?;
        Ok(())
    }

    pub(super) async fn voters(&self) -> Result<Vec<u64>, Fatal<TypeConfig>> {
        let voters = self.raft.with_raft_state(|state| {
            let membership = state.membership_state.effective();
            membership.membership().voter_ids().collect()
        });
        voters.await
    }

    /// Queues a payload for `term`; in any other term it is dropped (P2).
    pub(crate) async fn write(&self, term: u64, payload: Bytes) -> Result<(), StopReason> {
        let write = self.raft.write(Payload(payload)).with_leader(CommittedLeaderId::new(term));
        write.await.map_err(|fatal| reason(&self.failure, &fatal))
    }

    /// Like `write`, but returns whether Raft has appended the payload. It refuses payloads while no quorum answers.
    pub(crate) async fn try_write(&self, term: u64, payload: Bytes) -> Result<bool, StopReason> {
        let (responder, result) = ProgressResponder::complete_only();
        let write = self.raft.write(Payload(payload)).with_leader(CommittedLeaderId::new(term)).responder(responder);
        write.await.map_err(|fatal| reason(&self.failure, &fatal))?;
        // The core handles its messages in order, so after this one it has appended or refused the payload.
        self.raft.with_raft_state(|_| ()).await.map_err(|fatal| reason(&self.failure, &fatal))?;
        #[cfg(test)]
        if super::members_test::Mutant::IgnoresRefusals.is_on() {
            return Ok(true);
        }
        Ok(matches!(unconstrained(result).now_or_never(), None | Some(Ok(Ok(_)))))
    }

    /// Makes openraft adopt the current flush mark as its snapshot. A single server purges the log below it. Calls must
    /// not overlap, because openraft drops a request that arrives while it builds a snapshot.
    pub(crate) async fn snapshot_at(&self, mark: LogId) -> Result<(), StopReason> {
        let triggered = self.raft.trigger().snapshot().await;
        triggered.map_err(|fatal| reason(&self.failure, &fatal))?;
        // openraft starts the purge in the same step in which it records the snapshot.
        let wait = self.raft.wait(None);
        let taken = wait.metrics(|node| node.snapshot >= Some(mark), "flush mark").await;
        taken.map_err(|_| self.stop_reason())?;
        Ok(())
    }

    pub(crate) async fn read_barrier(&self) -> Result<(), BarrierError> {
        match self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Err(BarrierError::NotLeader { leader: forward.leader_id })
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => Err(BarrierError::NoQuorum),
            Err(RaftError::Fatal(fatal)) => Err(BarrierError::Stopped(reason(&self.failure, &fatal))),
        }
    }

    /// Stops the node and waits until the state machine has applied the entries that were already sent to it. May be
    /// called again on a stopped node.
    pub(crate) async fn stop(&self) {
        if self.raft.metrics().borrow_watched().running_state.is_ok() {
            self.failure.request_stop();
        }
        if let Err(panicked) = self.raft.try_shutdown().await {
            tracing::error!(%panicked, "the Raft core did not shut down cleanly");
        }
        self.adapter_dropped.clone().reached().await;
    }

    pub(super) async fn stop_for(&self, reason: StopReason) {
        self.failure.keep(reason);
        self.stop().await;
    }

    /// The reason why the node stopped. Call it only after the node has stopped.
    pub(crate) fn stop_reason(&self) -> StopReason {
        match &self.raft.metrics().borrow_watched().running_state {
            Err(fatal) => reason(&self.failure, fatal),
            Ok(()) => reason(&self.failure, &Fatal::Panicked),
        }
    }

    /// Spawns a task that publishes a single server's leadership until the node stops.
    pub(crate) fn watch_leadership(&self) -> watch::Receiver<Leadership> {
        let node = self.clone();
        let mut server = self.raft.server_metrics();
        let (publish, leadership) = watch::channel(leadership_of(&server.borrow_watched()));
        tokio::spawn(async move {
            // The node's end closes the channel.
            while server.changed().await.is_ok() {
                let seen = server.borrow_watched().clone();
                // openraft reports its shutdown before the cause. As a follower, the node would hide that cause.
                if seen.state == ServerState::Shutdown {
                    continue;
                }
                let now = leadership_of(&seen);
                // openraft reports other changes on this channel too. Filter them out, because receivers treat every
                // notification as the end of a leadership.
                publish.send_if_modified(|before| {
                    let has_changed = !before.is_same_as(&now);
                    *before = now;
                    has_changed
                });
            }
            publish.send_replace(Leadership::Stopped { reason: node.stop_reason() });
        });
        leadership
    }
}

fn leadership_of(server: &RaftServerMetrics<TypeConfig>) -> Leadership {
    match server.state {
        ServerState::Leader => {
            Leadership::Leader { term: server.vote.leader_id.term, tenure: server.vote.leader_id.term }
        }
        ServerState::Follower | ServerState::Candidate | ServerState::Learner | ServerState::Shutdown => {
            Leadership::Follower { leader: server.current_leader }
        }
    }
}

/// Prefers the typed failure over openraft's text of it.
pub(super) fn reason(failure: &FirstFailure, fatal: &Fatal<TypeConfig>) -> StopReason {
    match (failure.cause(), fatal) {
        (Some(cause), _) => cause,
        (None, Fatal::Stopped) if failure.is_stop_requested() => StopReason::Shutdown,
        // openraft reports the end of the state machine's task as an ordinary stop.
        (None, Fatal::Stopped) => StopReason::StateMachinePanicked,
        (None, Fatal::Panicked | Fatal::StorageError(_)) => StopReason::Raft { report: fatal.to_string() },
    }
}
