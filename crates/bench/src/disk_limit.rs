//! Measures the disk's limit: how many records per second it can make durable without a server. One thread appends the
//! pending records of all logical writers to a file and calls fdatasync.
//!
//! Each writer submits its next record as soon as the previous one is durable, so every round holds one record per
//! writer. The file is written in full beforehand, like a recycled log segment, so no round waits for block allocation.
//! The data is random, so a compressing file system gains nothing.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use tokio::sync::oneshot;

use crate::error::DiskLimitError;
use crate::figures::Figures;
use crate::limits::{LIMIT_FILE_BYTES, LIMIT_WRITE_BYTES_MAX};
use crate::noise::letters;
use crate::recorder::{histogram, nanos};

/// The settings of one measurement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskLimit {
    /// The file is created here, and removed afterwards.
    pub directory: PathBuf,
    pub writers: u64,
    pub record_bytes: usize,
    pub span: Duration,
}

/// Measures on a dedicated thread. If the future is dropped, the thread finishes its round, removes its file and exits.
pub async fn measure_disk(limit: DiskLimit) -> Result<Figures, DiskLimitError> {
    let (ended, rounds) = oneshot::channel();
    let stopping = Stopping(Arc::new(AtomicBool::new(false)));
    let stop = Arc::clone(&stopping.0);
    let measure = move || {
        // Sending fails only if the benchmark was interrupted and no longer needs the results.
        ended.send(limit.measure(&stop)).ok();
    };
    let thread = std::thread::Builder::new().name("disk limit".to_owned()).spawn(measure);
    thread.map_err(DiskLimitError::Thread)?;
    let Rounds { records, span, latencies } = rounds.await.unwrap_or(Err(DiskLimitError::Ended))?;
    // Every writer waits for its whole round, so the quantiles of the rounds are also those of the records.
    Ok(Figures::of(records, span, &latencies))
}

/// The rounds of one measurement.
struct Rounds {
    records: u64,
    span: Duration,
    /// One for each round, in nanoseconds.
    latencies: Histogram<u64>,
}

/// Stops the measuring thread when dropped.
struct Stopping(Arc<AtomicBool>);

impl Drop for Stopping {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl DiskLimit {
    fn measure(&self, stop: &AtomicBool) -> Result<Rounds, DiskLimitError> {
        let round = self.record_bytes * usize::try_from(self.writers).unwrap_or(usize::MAX);
        let length = LIMIT_FILE_BYTES.max(round);
        let file = ScratchFile::create(&self.directory)?;
        let noise = letters(LIMIT_WRITE_BYTES_MAX);
        file.write(0, length, &noise)?;
        file.sync()?;

        let mut latencies = histogram();
        let mut offset = 0;
        let began = Instant::now();
        let mut round_began = began;
        while round_began - began < self.span && !stop.load(Ordering::Relaxed) {
            if offset + round > length {
                offset = 0;
            }
            file.write(offset, round, &noise)?;
            file.sync()?;
            offset += round;
            let round_ended = Instant::now();
            latencies.saturating_record(nanos(round_ended - round_began));
            round_began = round_ended;
        }
        Ok(Rounds { records: latencies.len() * self.writers, span: round_began - began, latencies })
    }
}

/// A file that is removed when it is dropped.
struct ScratchFile {
    file: File,
    path: PathBuf,
}

impl ScratchFile {
    fn create(directory: &Path) -> Result<ScratchFile, DiskLimitError> {
        let path = directory.join(format!("bench-limit-{}", std::process::id()));
        let opened = OpenOptions::new().create_new(true).write(true).mode(0o600).open(&path);
        match opened {
            Ok(file) => Ok(ScratchFile { file, path }),
            Err(cause) => Err(DiskLimitError::Create { path, cause }),
        }
    }

    /// `length` bytes at `offset`.
    fn write(&self, offset: usize, length: usize, noise: &[u8]) -> Result<(), DiskLimitError> {
        let mut written = 0;
        while written < length {
            let step = (length - written).min(noise.len());
            self.file.write_all_at(&noise[..step], (offset + written) as u64).map_err(|cause| self.failed(cause))?;
            written += step;
        }
        Ok(())
    }

    fn sync(&self) -> Result<(), DiskLimitError> {
        self.file.sync_data().map_err(|cause| self.failed(cause))
    }

    fn failed(&self, cause: std::io::Error) -> DiskLimitError {
        DiskLimitError::Write { path: self.path.clone(), cause }
    }
}

impl Drop for ScratchFile {
    fn drop(&mut self) {
        // If the directory is gone, so is the file.
        fs::remove_file(&self.path).ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_writer_has_a_record_in_every_round() {
        let directory = tempfile::tempdir().unwrap();
        let span = Duration::from_millis(100);
        for writers in [1, 1000] {
            let limit = DiskLimit { directory: directory.path().to_owned(), writers, record_bytes: 100, span };
            let rounds = limit.measure(&AtomicBool::new(false)).unwrap();
            assert!(!rounds.latencies.is_empty() && rounds.span >= span);
            assert_eq!(rounds.records, rounds.latencies.len() * writers);
        }
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0, "the file is removed");
    }

    #[tokio::test]
    async fn a_directory_that_cannot_be_written_is_named() {
        let limit =
            DiskLimit { directory: "/proc/nowhere".into(), writers: 1, record_bytes: 1, span: Duration::from_secs(1) };
        let error = measure_disk(limit).await.unwrap_err();
        let expected = format!("cannot measure the disk's limit: /proc/nowhere/bench-limit-{}", std::process::id());
        assert!(error.to_string().starts_with(&expected), "{error}");
    }
}
