//! The branches, waits and bodies of each client connection, which end with it.

use std::collections::{BTreeMap, BTreeSet};

use handfast_protocol::ConnectionId;

use super::RequestRefused;
use super::branch::BranchId;
use super::limits::REFUSED_PIPELINES_MAX;
use super::waiting::WaitId;
use crate::{BodyId, QueueId};

/// The open things of one connection.
#[derive(Debug, Clone, Default)]
pub(super) struct Connection {
    /// Branches it started.
    pub branches: BTreeSet<BranchId>,
    /// Its receives that are not answered yet.
    pub waits: BTreeSet<WaitId>,
    /// Its waits to become an exclusive reader.
    pub openers: BTreeSet<(QueueId, WaitId)>,
    /// Bodies it staged and has not named in a send.
    pub bodies: BTreeSet<BodyId>,
    /// Its waits for room in a queue.
    pub senders: BTreeSet<(QueueId, WaitId)>,
    /// Lines of sends of which one was refused, with the refusal (Q5). A client numbers its lines, so the oldest is first.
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

    /// Takes something off a connection; one with nothing left is forgotten.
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
        let Connection { branches, waits, openers, bodies, senders, refused_pipelines } = self;
        let is_quiet = branches.is_empty() && waits.is_empty() && openers.is_empty() && bodies.is_empty();
        is_quiet && senders.is_empty() && refused_pipelines.is_empty()
    }

    /// The refusal of an earlier send of this line.
    pub fn refused_in(&self, pipeline: u64) -> Option<&RequestRefused> {
        self.refused_pipelines.get(&pipeline)
    }

    pub fn refuse_line(&mut self, pipeline: u64, refusal: RequestRefused) {
        if self.refused_pipelines.len() >= REFUSED_PIPELINES_MAX {
            self.refused_pipelines.pop_first();
        }
        self.refused_pipelines.insert(pipeline, refusal);
    }
}
