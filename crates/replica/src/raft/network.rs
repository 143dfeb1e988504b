//! The network trait that a Raft node needs, and its implementation for a single server.
//!
//! A single server has no other members, so openraft never creates a client from [`NoNetwork`]. If it did, every call
//! would fail with [`NoMembers`], like a call to an unreachable node. A cluster uses `member_network.rs`.

use std::future::Future;

use bytes::Bytes;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{NetSnapshot, RPCOption};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::{RaftNetworkFactory, RaftNetworkV2};

use super::snapshot::{MarkSnapshot, NoSnapshotData};
use super::type_config::{TypeConfig, Vote};

/// openraft's network trait, specialized for this crate's snapshots.
pub(crate) trait Network:
    RaftNetworkFactory<TypeConfig, Network: NetSnapshot<TypeConfig, SnapshotData = NoSnapshotData>>
{
}

impl<N> Network for N where
    N: RaftNetworkFactory<TypeConfig, Network: NetSnapshot<TypeConfig, SnapshotData = NoSnapshotData>>
{
}

#[derive(Debug, thiserror::Error)]
#[error("node {target} is unreachable: this server is not a member of a cluster")]
pub(crate) struct NoMembers {
    target: u64,
}

#[derive(Debug)]
pub(crate) struct NoNetwork;

impl RaftNetworkFactory<TypeConfig> for NoNetwork {
    type Network = NoClient;

    async fn new_client(&mut self, target: u64, _node: &Bytes) -> NoClient {
        NoClient { target }
    }
}

#[derive(Debug)]
pub(crate) struct NoClient {
    target: u64,
}

impl NoClient {
    fn unreachable(&self) -> Unreachable<TypeConfig> {
        Unreachable::new(&NoMembers { target: self.target })
    }
}

impl RaftNetworkV2<TypeConfig> for NoClient {
    type SnapshotData = NoSnapshotData;

    async fn append_entries(
        &mut self,
        _rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        Err(self.unreachable().into())
    }

    async fn vote(
        &mut self,
        _rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        Err(self.unreachable().into())
    }

    /// The default implementation would grant the pre-vote.
    async fn pre_vote(
        &mut self,
        _rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        Err(self.unreachable().into())
    }

    async fn full_snapshot(
        &mut self,
        _vote: Vote,
        _snapshot: MarkSnapshot,
        _cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        Err(self.unreachable().into())
    }
}
