//! The errors from opening a store. Each message names the directory and the remedy.

use std::io;
use std::path::PathBuf;

/// Why a store cannot be opened. Nothing was changed on disk when one of these errors is returned.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("cannot {action} the store directory {dir}: {cause}; check the path, its owner and the free disk space", dir = dir.display())]
    Directory { dir: PathBuf, action: &'static str, cause: io::Error },
    #[error("the store in {dir} is in use by another process; stop that process, or choose another directory", dir = dir.display())]
    Locked { dir: PathBuf },
    /// Files are missing or corrupt.
    #[error("the store in {dir} is corrupt and was left unchanged: {cause}; restore the data directory from a backup", dir = dir.display())]
    Damaged { dir: PathBuf, cause: String },
    #[error("the store in {dir} has the unknown column family {family:?}; run the version of Handfast that wrote it, or \
         a newer one", dir = dir.display())]
    Newer { dir: PathBuf, family: String },
    #[error("cannot open the store in {dir}: {cause}; fix the cause and restart", dir = dir.display())]
    Failed { dir: PathBuf, cause: String },
}
