//! Streams a backup to a client. The server makes an ordinary backup in `backup.sending`, and a thread packs it while
//! the client reads. The directory is deleted however the stream ends, and at the next start after a crash.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use handfast_protocol::Timestamp;
use handfast_wire::v1;
use tokio::sync::{Mutex, OwnedMutexGuard, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval, timeout};
use uuid::Uuid;

use super::archive::{AUTHORITY, Contents, IDENTITY};
use super::backup::{BackupError, copy_to};
use super::data_directory::NAME;
use super::last_backup;
use crate::auth::authenticator::Principal;
use crate::limits::{ARCHIVE_PART_BYTES, ARCHIVE_PART_EVERY, ARCHIVE_STALLED_AFTER, ARCHIVE_TURN_WITHIN};
use crate::metrics::stats::ServerStats;
use crate::net::builtin_ca::BuiltInCa;
use crate::runtime::role::Role;

const SCRATCH: &str = "backup.sending";

/// The next bytes of an archive. An empty part is its end.
type Part = io::Result<Bytes>;

/// What the streams of one server share. One runs at a time, which bounds their memory and disk space.
#[derive(Debug)]
pub struct BackupStreams {
    allows_ca_export: bool,
    turn: Arc<Mutex<()>>,
}

impl BackupStreams {
    /// Also deletes what a crash has left.
    pub fn new(data: &Path, allows_ca_export: bool) -> BackupStreams {
        remove_scratch(data);
        BackupStreams { allows_ca_export, turn: Arc::default() }
    }
}

fn remove_scratch(data: &Path) {
    if let Err(error) = fs::remove_dir_all(data.join(SCRATCH))
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(%error, "cannot remove {SCRATCH} from the data directory");
    }
}

/// The reading end of an archive. Dropping it ends the backup.
#[derive(Debug)]
pub(crate) struct BackupStream {
    pub summary: v1::BackedUp,
    data: PathBuf,
    parts: mpsc::Receiver<Part>,
}

impl BackupStream {
    pub async fn begin(
        stats: &Arc<ServerStats>,
        role: Role,
        manager_id: Uuid,
        with_ca: bool,
        by: &Principal,
        is_wanted: impl Fn() -> bool + Send + 'static,
    ) -> Result<BackupStream, BackupError> {
        let (streams, data) = (&stats.backup_streams, stats.data.clone());
        // The audit log shows each export of the CA's key (S44).
        let object = match with_ca {
            false => "archive",
            true if !streams.allows_ca_export => return Err(BackupError::CaNotAllowed),
            true if !BuiltInCa::exists(&data) => return Err(BackupError::NoCa),
            true => "archive-with-ca",
        };
        let turn = timeout(ARCHIVE_TURN_WITHIN, Arc::clone(&streams.turn).lock_owned()).await;
        let scratch = Scratch { data: data.clone(), _turn: turn.map_err(|_| BackupError::Busy)? };
        let up_to_ms =
            copy_to(Arc::clone(stats), role, manager_id, data.join(SCRATCH), (by, object), is_wanted).await?.up_to_ms;
        let listing = spawn_blocking(move || scratch.list(with_ca, Timestamp(up_to_ms)).map(|found| (scratch, found)));
        let (scratch, contents) = listing.await.map_err(|_| BackupError::Cut)?.map_err(BackupError::Unreadable)?;
        let summary = v1::BackedUp { bytes: contents.bytes(), up_to_ms };
        let ((packing, packed), (pacing, parts)) = (mpsc::channel(1), mpsc::channel(1));
        spawn_blocking(move || scratch.pack(&contents, &packing));
        tokio::spawn(pace(packed, pacing));
        Ok(BackupStream { summary, data, parts })
    }

    /// The client asks for the empty part when it has stored the archive, so only then does the backup count.
    pub async fn next_part(&mut self) -> Result<Bytes, BackupError> {
        let part = self.parts.recv().await.ok_or(BackupError::NoStream)?.map_err(BackupError::Unreadable)?;
        if part.is_empty() {
            last_backup::write(self.data.clone(), self.summary.up_to_ms).await;
        }
        Ok(part)
    }
}

/// Passes the parts on at a limited rate, until the client has gone or stalls.
async fn pace(mut packed: mpsc::Receiver<Part>, client: mpsc::Sender<Part>) {
    let mut ticks = interval(ARCHIVE_PART_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while let Some(part) = packed.recv().await {
        ticks.tick().await;
        if client.send_timeout(part, ARCHIVE_STALLED_AFTER).await.is_err() {
            tracing::warn!("a backup is given up, because its client no longer reads it");
            return;
        }
    }
}

/// The use of `backup.sending`. Dropping this deletes the directory.
struct Scratch {
    data: PathBuf,
    _turn: OwnedMutexGuard<()>,
}

impl Scratch {
    /// Where a file of the archive is. The CA's key is not copied.
    fn source(&self, path: &str) -> PathBuf {
        if path == AUTHORITY { BuiltInCa::file(&self.data) } else { self.data.join(SCRATCH).join(path) }
    }

    fn list(&self, with_ca: bool, up_to: Timestamp) -> io::Result<Contents> {
        let mut paths = vec![NAME.to_owned()];
        paths.extend(with_ca.then(|| AUTHORITY.to_owned()));
        for directory in ["log", "store"] {
            for entry in fs::read_dir(self.source(directory))? {
                paths.push(format!("{directory}/{}", entry?.file_name().display()));
            }
        }
        paths.sort();
        let measured = |path: String| fs::metadata(self.source(&path)).map(|file| (path, file.len()));
        let files = paths.into_iter().map(measured).collect::<io::Result<_>>()?;
        let identity = fs::read_to_string(self.source(IDENTITY))?.parse().map_err(io::Error::other)?;
        Ok(Contents { files, identity, up_to })
    }

    fn pack(self, contents: &Contents, parts: &mpsc::Sender<Part>) {
        let open =
            |path: &str| File::open(self.source(path)).map(|file| BufReader::with_capacity(ARCHIVE_PART_BYTES, file));
        let packed = contents.write(BufWriter::with_capacity(ARCHIVE_PART_BYTES, PartWriter(parts)), open);
        drop(self);
        // The client may have gone.
        parts.blocking_send(packed.map(|()| Bytes::new())).ok();
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        remove_scratch(&self.data);
    }
}

struct PartWriter<'a>(&'a mpsc::Sender<Part>);

impl Write for PartWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for part in bytes.chunks(ARCHIVE_PART_BYTES) {
            self.0.blocking_send(Ok(Bytes::copy_from_slice(part))).map_err(|_| io::ErrorKind::BrokenPipe)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_is_served_and_a_stalled_one_is_given_up() {
        let ((packing, packed), (pacing, mut parts)) = (mpsc::channel(1), mpsc::channel(1));
        tokio::spawn(pace(packed, pacing));
        let packer = tokio::spawn(async move { while packing.send(Ok(Bytes::from("part"))).await.is_ok() {} });
        for _ in 0..5 {
            tokio::time::sleep(ARCHIVE_STALLED_AFTER / 2).await;
            assert!(parts.recv().await.is_some());
        }
        assert!(timeout(2 * ARCHIVE_STALLED_AFTER, packer).await.is_ok());
    }
}
