//! A server's state machine and log, opened on its simulated disk and store.

use std::fmt;

use handfast_state_machine::Node;
use handfast_wal::disk::SimulatedDisk;
use handfast_wal::{Log, LogOptions};

use super::process::open_failure;
use super::{Failure, FlushedStore};

pub struct Engine {
    pub disk: SimulatedDisk,
    pub store: FlushedStore,
    pub node: Node<FlushedStore>,
    pub log: Log<SimulatedDisk>,
}

impl Engine {
    /// Opens the log, then the store.
    pub fn open(disk: SimulatedDisk, store: FlushedStore, options: LogOptions) -> Result<Engine, Failure> {
        let log = Log::open(disk.clone(), options).map_err(open_failure)?;
        let node = Node::open(store.clone()).map_err(|fatal| Failure::Broken(fatal.to_string()))?;
        Ok(Engine { disk, store, node, log })
    }
}

/// A clone has its own copy of the disk and the store.
impl Clone for Engine {
    fn clone(&self) -> Engine {
        let (disk, store) = (self.disk.fork(), self.store.fork());
        let log = self.log.fork_onto(disk.clone()).expect("the copy of a disk has the log's files");
        Engine { node: self.node.clone().over(store.clone()), disk, store, log }
    }
}

/// This leaves out the contents of the disk and the store, which the fingerprint takes in another way.
impl fmt::Debug for Engine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Engine").field("node", &self.node).field("log", &self.log).finish_non_exhaustive()
    }
}
