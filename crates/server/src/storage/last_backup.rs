//! The file `last-backup`, with the time of this server's last complete backup, so that its metric survives a restart.

use std::fs;
use std::path::{Path, PathBuf};

use tokio::task::spawn_blocking;

use super::data_directory::write_private;

const NAME: &str = "last-backup";

/// In milliseconds since the Unix epoch. `None` if the file is missing or damaged.
pub(crate) fn read(data: &Path) -> Option<u64> {
    fs::read_to_string(data.join(NAME)).ok()?.trim().parse().ok()
}

/// A failure is only logged, because the backup itself is complete.
pub(super) async fn write(data: PathBuf, up_to_ms: u64) {
    if let Ok(Err(error)) = spawn_blocking(move || write_private(&data, NAME, |_| Ok(format!("{up_to_ms}\n")))).await {
        tracing::warn!(%error, "cannot store the time of the last backup");
    }
}
