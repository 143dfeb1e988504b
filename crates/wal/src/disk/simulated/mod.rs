//! A deterministic in-memory disk for crash tests. It tracks durable data separately from data that is only written,
//! and loses, tears, reorders or fails writes on request.
//!
//! Clones share the same disk. [`SimulatedDisk::crash`] invalidates every open file and every clone except the one that
//! it is called on.

mod change;
mod fault;
mod image;
mod split_mix;
mod state;

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fault::SECTOR_BYTES;
pub use fault::{Crash, Fault, Survival};
pub use split_mix::SplitMix64;
use state::DiskState;

use super::{Cause, Disk, DiskError, DiskFile, Operation};

/// The log directory of a simulated host.
#[derive(Clone, Default)]
pub struct SimulatedDisk {
    inner: Arc<Mutex<DiskState>>,
    generation: u64,
}

/// One open file of a `SimulatedDisk`.
#[derive(Debug)]
pub struct SimulatedFile {
    disk: SimulatedDisk,
    name: String,
    file: u64,
}

/// Hashes the files as a process would read them, and the planned faults. [`SimulatedDisk::hash_at_risk`] covers what a
/// crash could leave.
impl Hash for SimulatedDisk {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.lock().hash(state);
    }
}

impl SimulatedDisk {
    pub fn new() -> Self {
        SimulatedDisk::default()
    }

    /// Returns an independent copy of the disk. Open files still refer to the original.
    pub fn fork(&self) -> Self {
        let inner = self.lock().clone();
        SimulatedDisk { inner: Arc::new(Mutex::new(inner)), generation: self.generation }
    }

    /// Simulates a crash and a restart. Only this handle remains valid.
    pub fn crash(&mut self, crash: Crash) {
        let mut inner = self.lock();
        inner.crash(crash);
        let generation = inner.generation;
        drop(inner);
        self.generation = generation;
    }

    /// Schedules a fault. A crash cancels all scheduled faults.
    pub fn plan(&self, fault: Fault) {
        self.lock().plan.add(fault);
    }

    /// Limits the total size of all files. `None` removes the limit.
    pub fn set_capacity(&self, capacity: Option<u64>) {
        self.lock().capacity = capacity;
    }

    /// Flips one bit of a file on the medium.
    pub fn flip(&self, name: &str, offset: u64, bit: u8) -> Result<(), DiskError> {
        self.with_state(Operation::Write, name, |inner| inner.flip(name, offset, bit))
    }

    /// Hashes the durable state and, in their order, the changes that are not durable yet. They determine every state that a
    /// crash could leave.
    pub fn hash_at_risk(&self, state: &mut impl Hasher) {
        self.lock().hash_at_risk(state);
    }

    /// Changes that a power loss could lose now.
    pub fn pending_changes(&self) -> usize {
        self.lock().pending_changes()
    }

    /// For each requested change, the number of earlier changes that a power loss could have lost at that moment.
    pub fn pending_before(&self) -> Vec<usize> {
        self.lock().pending_before.clone()
    }

    /// Returns the number of changes of any kind since the disk was created. `Fault::Halt` uses the same count.
    pub fn changes(&self) -> u64 {
        self.lock().counts.changes
    }

    pub fn writes(&self) -> u64 {
        self.lock().counts.writes
    }

    pub fn syncs(&self) -> u64 {
        self.lock().counts.syncs
    }

    fn lock(&self) -> MutexGuard<'_, DiskState> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn with_state<T>(
        &self,
        operation: Operation,
        name: &str,
        operate: impl FnOnce(&mut DiskState) -> Result<T, Cause>,
    ) -> Result<T, DiskError> {
        let mut inner = self.lock();
        let result = if inner.generation == self.generation { operate(&mut inner) } else { Err(Cause::Crashed) };
        result.map_err(|cause| DiskError::new(operation, name, cause))
    }

    fn file(&self, name: &str, file: u64) -> SimulatedFile {
        SimulatedFile { disk: self.clone(), name: name.to_owned(), file }
    }
}

/// Leaves the bytes out, which would fill the report of a failed test.
impl fmt::Debug for SimulatedDisk {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let inner = self.lock();
        formatter
            .debug_struct("SimulatedDisk")
            .field("generation", &self.generation)
            .field("pending_changes", &inner.pending_changes())
            .field("counts", &inner.counts)
            .finish()
    }
}

impl Disk for SimulatedDisk {
    type File = SimulatedFile;

    fn create(&self, name: &str) -> Result<SimulatedFile, DiskError> {
        let file = self.with_state(Operation::Create, name, |inner| inner.create(name))?;
        Ok(self.file(name, file))
    }

    fn open(&self, name: &str) -> Result<SimulatedFile, DiskError> {
        let file = self.with_state(Operation::Open, name, |inner| inner.open(name))?;
        Ok(self.file(name, file))
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        self.with_state(Operation::List, ".", |inner| inner.list())
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.with_state(Operation::Remove, name, |inner| inner.remove(name))
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.with_state(Operation::Rename, from, |inner| inner.rename(from, to))
    }

    fn sync_directory(&self) -> Result<(), DiskError> {
        self.with_state(Operation::SyncDirectory, ".", DiskState::sync_directory)
    }
}

impl DiskFile for SimulatedFile {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.disk.with_state(Operation::Write, &self.name, |inner| inner.write(self.file, offset, bytes))
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<(), DiskError> {
        self.disk.with_state(Operation::Read, &self.name, |inner| inner.read(self.file, offset, buffer))
    }

    fn sync_data(&self) -> Result<(), DiskError> {
        self.disk.with_state(Operation::Sync, &self.name, |inner| inner.sync_data(self.file))
    }

    fn allocate(&self, length: u64) -> Result<(), DiskError> {
        self.disk.with_state(Operation::Allocate, &self.name, |inner| inner.allocate(self.file, length))
    }

    fn length(&self) -> Result<u64, DiskError> {
        self.disk.with_state(Operation::Length, &self.name, |inner| inner.length(self.file))
    }

    fn page_bytes(&self) -> u64 {
        SECTOR_BYTES
    }

    fn data_end(&self) -> Result<u64, DiskError> {
        self.disk.with_state(Operation::Length, &self.name, |inner| inner.data_end(self.file))
    }
}
