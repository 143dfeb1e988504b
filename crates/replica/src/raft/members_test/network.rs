//! A member's end of the simulated network. Its RPCs wait in an outbox until the simulation delivers them.

use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};

use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, RPCTypes};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::{RaftNetworkFactory, RaftNetworkV2};
use tokio::sync::oneshot;

use crate::raft::snapshot::{MarkSnapshot, NoSnapshotData};
use crate::raft::type_config::{Raft, TypeConfig, Vote};

#[derive(Debug, Clone)]
pub(super) enum Call {
    Append(AppendEntriesRequest<TypeConfig>),
    Vote(VoteRequest<TypeConfig>),
}

#[derive(Debug, Clone)]
pub(super) enum Reply {
    Append(AppendEntriesResponse<TypeConfig>),
    Vote(VoteResponse<TypeConfig>),
}

/// An outgoing RPC. Dropping `reply_to` ends the call, so it is kept when a message is lost: the caller must not learn
/// of the loss.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub to: u64,
    pub call: Call,
    pub reply_to: oneshot::Sender<Reply>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Outbox {
    calls: Arc<Mutex<Vec<Outgoing>>>,
}

impl Outbox {
    pub(super) fn take(&self) -> Vec<Outgoing> {
        std::mem::take(&mut self.calls.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// The network as the member `from` sees it.
#[derive(Debug, Clone)]
pub(super) struct SimulatedNetwork {
    pub from: u64,
    pub outbox: Outbox,
}

#[derive(Debug)]
pub(super) struct Client {
    network: SimulatedNetwork,
    to: u64,
}

impl RaftNetworkFactory<TypeConfig> for SimulatedNetwork {
    type Network = Client;

    async fn new_client(&mut self, to: u64, _node: &bytes::Bytes) -> Client {
        Client { network: self.clone(), to }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the simulated network carries no snapshots")]
struct NoSnapshots;

impl Client {
    /// Without a reply the call times out, whichever message was lost.
    async fn send_call(&self, call: Call, action: RPCTypes, option: &RPCOption) -> Result<Reply, RPCError<TypeConfig>> {
        let (reply_to, replied) = oneshot::channel();
        let outgoing = Outgoing { to: self.to, call, reply_to };
        self.network.outbox.calls.lock().unwrap_or_else(PoisonError::into_inner).push(outgoing);
        let timeout = option.soft_ttl();
        match tokio::time::timeout(timeout, replied).await {
            Ok(Ok(reply)) => Ok(reply),
            Ok(Err(_)) | Err(_) => Err(Timeout { action, id: self.network.from, target: self.to, timeout }.into()),
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = NoSnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.send_call(Call::Append(rpc), RPCTypes::AppendEntries, &option).await? {
            Reply::Append(reply) => Ok(reply),
            Reply::Vote(reply) => panic!("a vote answers an append: {reply:?}"),
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.send_call(Call::Vote(rpc), RPCTypes::Vote, &option).await? {
            Reply::Vote(reply) => Ok(reply),
            Reply::Append(reply) => panic!("an append answers a vote: {reply:?}"),
        }
    }

    async fn full_snapshot(
        &mut self,
        _vote: Vote,
        _snapshot: MarkSnapshot,
        _cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        Err(Unreachable::new(&NoSnapshots).into())
    }
}

/// Handles an incoming RPC. Returns `None` if the member has stopped.
pub(super) async fn serve(raft: &Raft, call: Call) -> Option<Reply> {
    match call {
        Call::Append(rpc) => raft.append_entries(rpc).await.ok().map(Reply::Append),
        Call::Vote(rpc) => raft.vote(rpc).await.ok().map(Reply::Vote),
    }
}
