//! The production implementation of [`Disk`]. Every write, fsync and preallocation of the log reaches the operating
//! system here.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::fs::{FallocateFlags, SeekFrom};
use rustix::io::Errno;

use super::{Disk, DiskError, DiskFile, Operation};
use crate::limits::ZERO_FILL_BYTES;

/// A directory in the local file system. The caller locks the directory and sets its permissions.
#[derive(Debug)]
pub struct RealDisk {
    path: PathBuf,
    directory: File,
    synced: Observer,
}

/// Receives the latency of each file fsync.
#[derive(Clone, derive_more::Debug)]
#[debug("Observer")]
struct Observer(Arc<dyn Fn(Duration) + Send + Sync>);

/// One open file of a `RealDisk`.
#[derive(Debug)]
pub struct RealFile {
    name: String,
    file: File,
    synced: Observer,
}

impl RealDisk {
    /// Opens the directory at `path`, creating it if necessary.
    pub fn open(path: &Path) -> Result<Self, DiskError> {
        let shown = path.to_string_lossy();
        fs::create_dir_all(path).map_err(|error| DiskError::from_io(Operation::Create, &shown, &error))?;
        let directory = File::open(path).map_err(|error| DiskError::from_io(Operation::Open, &shown, &error))?;
        Ok(RealDisk { path: path.to_owned(), directory, synced: Observer(Arc::new(|_| {})) })
    }

    /// Reports the latency of each file fsync to `observer`.
    #[must_use]
    pub fn observed_by(self, observer: impl Fn(Duration) + Send + Sync + 'static) -> Self {
        RealDisk { synced: Observer(Arc::new(observer)), ..self }
    }

    fn file(&self, operation: Operation, name: &str, options: &OpenOptions) -> Result<RealFile, DiskError> {
        let file = options.open(self.path.join(name)).map_err(|error| DiskError::from_io(operation, name, &error))?;
        Ok(RealFile { name: name.to_owned(), file, synced: self.synced.clone() })
    }
}

impl Disk for RealDisk {
    type File = RealFile;

    fn create(&self, name: &str) -> Result<RealFile, DiskError> {
        self.file(Operation::Create, name, OpenOptions::new().read(true).write(true).create_new(true))
    }

    fn open(&self, name: &str) -> Result<RealFile, DiskError> {
        self.file(Operation::Open, name, OpenOptions::new().read(true).write(true))
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        let failed = |error: io::Error| DiskError::from_io(Operation::List, &self.path.to_string_lossy(), &error);
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path).map_err(failed)? {
            // A name that is not UTF-8 cannot be one of the log's.
            if let Ok(name) = entry.map_err(failed)?.file_name().into_string() {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        fs::remove_file(self.path.join(name)).map_err(|error| DiskError::from_io(Operation::Remove, name, &error))
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        fs::rename(self.path.join(from), self.path.join(to))
            .map_err(|error| DiskError::from_io(Operation::Rename, from, &error))
    }

    fn sync_directory(&self) -> Result<(), DiskError> {
        self.directory
            .sync_all()
            .map_err(|error| DiskError::from_io(Operation::SyncDirectory, &self.path.to_string_lossy(), &error))
    }
}

impl RealFile {
    fn failed(&self, operation: Operation) -> impl Fn(io::Error) -> DiskError {
        move |error| DiskError::from_io(operation, &self.name, &error)
    }

    /// For file systems that cannot reserve space: writes every block once.
    fn fill_with_zeros(&self, length: u64) -> Result<(), DiskError> {
        let zeros = vec![0; ZERO_FILL_BYTES];
        let mut offset = 0;
        while offset < length {
            let step = (length - offset).min(ZERO_FILL_BYTES as u64);
            self.file.write_all_at(&zeros[..step as usize], offset).map_err(self.failed(Operation::Allocate))?;
            offset += step;
        }
        Ok(())
    }
}

impl DiskFile for RealFile {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.file.write_all_at(bytes, offset).map_err(self.failed(Operation::Write))
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<(), DiskError> {
        self.file.read_exact_at(buffer, offset).map_err(self.failed(Operation::Read))
    }

    fn sync_data(&self) -> Result<(), DiskError> {
        let began = Instant::now();
        self.file.sync_data().map_err(self.failed(Operation::Sync))?;
        (self.synced.0)(began.elapsed());
        Ok(())
    }

    fn allocate(&self, length: u64) -> Result<(), DiskError> {
        match rustix::fs::fallocate(&self.file, FallocateFlags::empty(), 0, length) {
            Ok(()) => Ok(()),
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => self.fill_with_zeros(length),
            Err(errno) => Err(self.failed(Operation::Allocate)(errno.into())),
        }
    }

    fn length(&self) -> Result<u64, DiskError> {
        Ok(self.file.metadata().map_err(self.failed(Operation::Length))?.len())
    }

    /// The usual size. On systems with larger pages the writes are still correct, but some are slower.
    fn page_bytes(&self) -> u64 {
        4 * 1024
    }

    /// Pages that the kernel has read ahead count as data, so the result is tightest before the first read.
    fn data_end(&self) -> Result<u64, DiskError> {
        let mut end = 0;
        loop {
            let hole = rustix::fs::seek(&self.file, SeekFrom::Data(end))
                .and_then(|data| rustix::fs::seek(&self.file, SeekFrom::Hole(data)));
            match hole {
                Ok(hole) => end = hole,
                Err(Errno::NXIO) => return Ok(end),
                // The file system does not support `SEEK_DATA` and `SEEK_HOLE`.
                Err(Errno::OPNOTSUPP | Errno::INVAL) => return self.length(),
                Err(errno) => return Err(self.failed(Operation::Read)(errno.into())),
            }
        }
    }
}
