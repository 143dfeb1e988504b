//! A disk with a gate before every sync of a file.

use std::sync::mpsc::{Receiver, Sender};
use std::sync::{Arc, Mutex};

use handfast_wal::disk::{Disk, DiskError, DiskFile, SimulatedDisk};

/// A disk whose syncs wait until the test releases each of them. So a test decides what happens meanwhile.
#[derive(Debug)]
pub struct BlockingDisk {
    pub disk: SimulatedDisk,
    pub barrier: Arc<SyncBarrier>,
}

#[derive(Debug)]
pub struct BlockingFile {
    file: <SimulatedDisk as Disk>::File,
    barrier: Arc<SyncBarrier>,
}

/// `arrived` gets a message for each sync that waits; each message through `passes` releases one. The gate is open once the
/// test has dropped its side.
#[derive(Debug)]
pub struct SyncBarrier {
    pub arrived: Sender<()>,
    pub passes: Mutex<Receiver<()>>,
}

/// The test's side of the gate.
pub struct SyncControl {
    pub arrived: Receiver<()>,
    pub passes: Sender<()>,
}

impl SyncControl {
    pub fn wait_for_a_sync(&self) {
        self.arrived.recv().unwrap();
    }

    pub fn let_one_pass(&self) {
        self.passes.send(()).unwrap();
    }
}

impl Disk for BlockingDisk {
    type File = BlockingFile;

    fn create(&self, name: &str) -> Result<BlockingFile, DiskError> {
        Ok(BlockingFile { file: self.disk.create(name)?, barrier: self.barrier.clone() })
    }

    fn open(&self, name: &str) -> Result<BlockingFile, DiskError> {
        Ok(BlockingFile { file: self.disk.open(name)?, barrier: self.barrier.clone() })
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        self.disk.list()
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.disk.remove(name)
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.disk.rename(from, to)
    }

    fn sync_directory(&self) -> Result<(), DiskError> {
        self.disk.sync_directory()
    }
}

impl DiskFile for BlockingFile {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.file.write_at(offset, bytes)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<(), DiskError> {
        self.file.read_at(offset, buffer)
    }

    fn sync_data(&self) -> Result<(), DiskError> {
        if self.barrier.arrived.send(()).is_ok() {
            // An error means that the keeper is gone, and the gate open.
            self.barrier.passes.lock().unwrap().recv().unwrap_or_default();
        }
        self.file.sync_data()
    }

    fn allocate(&self, length: u64) -> Result<(), DiskError> {
        self.file.allocate(length)
    }

    fn length(&self) -> Result<u64, DiskError> {
        self.file.length()
    }

    fn page_bytes(&self) -> u64 {
        self.file.page_bytes()
    }

    fn data_end(&self) -> Result<u64, DiskError> {
        self.file.data_end()
    }
}
