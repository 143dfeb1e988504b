//! A server's state machine and log, opened on its simulated disk and store.

use std::fmt;

use handfast_state_machine::{Node, Sizes};
use handfast_wal::disk::SimulatedDisk;
use handfast_wal::{Log, LogOptions};

use super::process::open_failure;
use super::{Failure, FlushedStore};

pub struct Engine {
    pub disk: SimulatedDisk,
    pub store: FlushedStore,
    pub node: Node<FlushedStore>,
    /// `None` at a member of a cluster, whose log is part of a [`crate::replicated_log::ReplicatedLog`].
    log: Option<Log<SimulatedDisk>>,
}

impl Engine {
    /// Opens the log, then the store. Without `options`, the node is a member of a cluster.
    pub fn open(
        disk: SimulatedDisk,
        store: FlushedStore,
        sizes: Sizes,
        options: Option<LogOptions>,
    ) -> Result<Engine, Failure> {
        let log = options.map(|options| Log::open(disk.clone(), options)).transpose().map_err(open_failure)?;
        let node = Node::open(store.clone()).map_err(|fatal| Failure::Broken(fatal.to_string()))?;
        let node = if log.is_some() { node } else { node.in_cluster() };
        Ok(Engine { disk, store, node: node.with_sizes(sizes), log })
    }

    pub fn is_member(&self) -> bool {
        self.log.is_none()
    }

    pub fn log(&self) -> &Log<SimulatedDisk> {
        self.log.as_ref().expect("a single server has its own log")
    }

    pub fn log_mut(&mut self) -> &mut Log<SimulatedDisk> {
        self.log.as_mut().expect("a single server has its own log")
    }
}

/// A clone has its own copy of the disk and the store.
impl Clone for Engine {
    fn clone(&self) -> Engine {
        let (disk, store) = (self.disk.fork(), self.store.fork());
        let log = self.log.as_ref().map(|log| log.fork_onto(disk.clone()));
        let log = log.transpose().expect("the copy of a disk has the log's files");
        Engine { node: self.node.clone().over(store.clone()), disk, store, log }
    }
}

/// This leaves out the contents of the disk and the store, which the fingerprint takes in another way.
impl fmt::Debug for Engine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Engine").field("node", &self.node).field("log", &self.log).finish_non_exhaustive()
    }
}
