//! Tracks the branches, waits and staged bodies of each client connection, so they can be cleaned up on disconnect.

use std::collections::{BTreeMap, BTreeSet};

use handfast_protocol::{ConnectionId, QueueName};

use super::RequestRefused;
use super::branch::BranchId;
use super::limits::REFUSED_PIPELINES_MAX;
use super::waiting::WaitId;
use crate::{BodyId, QueueId};

/// Everything that one connection has open.
#[derive(Debug, Clone, Default)]
pub(super) struct Connection {
    /// The branches that the connection is associated with.
    pub branches: BTreeSet<BranchId>,
    /// The connection's pending receives.
    pub waits: BTreeSet<WaitId>,
    pub peeks: BTreeSet<WaitId>,
    /// The connection's pending requests to become an exclusive reader.
    pub openers: BTreeSet<(QueueId, WaitId)>,
    /// The connection's staged bodies that no send references yet.
    pub bodies: BTreeSet<BodyId>,
    /// The connection's pending requests for capacity in a full queue.
    pub senders: BTreeSet<(QueueId, WaitId)>,
    pub temporary_queues: BTreeSet<QueueName>,
    /// Pipelines in which a send was refused, with the refusal (Q5). Clients number their pipelines in ascending order,
    /// so the oldest is first.
    refused_pipelines: BTreeMap<u64, RequestRefused>,
}

/// The connections with something open.
#[derive(Debug, Clone, Default)]
pub(super) struct Connections {
    open: BTreeMap<ConnectionId, Connection>,
}

impl Connections {
    pub fn entry(&mut self, id: ConnectionId) -> &mut Connection {
        self.open.entry(id).or_default()
    }

    /// Lets `take` remove entries from a connection, then drops the connection if nothing is left open.
    pub fn close(&mut self, id: ConnectionId, take: impl FnOnce(&mut Connection)) {
        let Some(connection) = self.open.get_mut(&id) else { return };
        take(connection);
        if connection.is_idle() {
            self.open.remove(&id);
        }
    }

    pub fn get(&self, id: ConnectionId) -> Option<&Connection> {
        self.open.get(&id)
    }

    pub fn remove(&mut self, id: ConnectionId) -> Connection {
        self.open.remove(&id).unwrap_or_default()
    }

    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }
}

impl Connection {
    fn is_idle(&self) -> bool {
        let Connection { branches, waits, peeks, openers, bodies, senders, refused_pipelines, temporary_queues } = self;
        let is_quiet = branches.is_empty() && waits.is_empty() && openers.is_empty() && bodies.is_empty();
        is_quiet
            && peeks.is_empty()
            && senders.is_empty()
            && refused_pipelines.is_empty()
            && temporary_queues.is_empty()
    }

    /// The refusal of an earlier send in this pipeline.
    pub fn refused_in(&self, pipeline: u64) -> Option<&RequestRefused> {
        self.refused_pipelines.get(&pipeline)
    }

    pub fn refuse_pipeline(&mut self, pipeline: u64, refusal: RequestRefused) {
        if self.refused_pipelines.len() >= REFUSED_PIPELINES_MAX {
            self.refused_pipelines.pop_first();
        }
        self.refused_pipelines.insert(pipeline, refusal);
    }
}
