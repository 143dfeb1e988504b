//! Detects that a database file was replaced. Rows written to a file that was moved away are not in the database that
//! the coordinator queries (P15).

use std::fs::Metadata;
use std::path::Path;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileIdentity {
    #[cfg(unix)]
    device_and_inode: (u64, u64),
    #[cfg(not(unix))]
    created: Option<std::time::SystemTime>,
}

impl FileIdentity {
    /// The identity of the file that is at the path now; `None` if there is none.
    pub fn at(path: impl AsRef<Path>) -> Option<FileIdentity> {
        std::fs::metadata(path).ok().map(|metadata| FileIdentity::of(&metadata))
    }

    #[cfg(unix)]
    pub fn of(metadata: &Metadata) -> FileIdentity {
        use std::os::unix::fs::MetadataExt;
        FileIdentity { device_and_inode: (metadata.dev(), metadata.ino()) }
    }

    #[cfg(not(unix))]
    pub fn of(metadata: &Metadata) -> FileIdentity {
        FileIdentity { created: metadata.created().ok() }
    }
}
