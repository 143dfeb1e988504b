//! A disk whose file fsyncs block until the test releases them, so that a test can act while a commit is in progress.

use std::sync::mpsc::{Receiver, Sender};
use std::sync::{Arc, Mutex};

use handfast_wal::disk::{Disk, DiskError, DiskFile, SimulatedDisk};

/// A simulated disk that waits at a [`SyncBarrier`] before each file fsync.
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

/// Each blocked fsync sends a message to `arrived`, and each message on `passes` releases one. Nothing blocks once the
/// test has dropped its [`SyncControl`].
#[derive(Debug)]
pub struct SyncBarrier {
    pub arrived: Sender<()>,
    pub passes: Mutex<Receiver<()>>,
}

/// The test's end of the [`SyncBarrier`].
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
            // An error means that the test has dropped its control, so nothing blocks.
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
