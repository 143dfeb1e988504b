//! I/O errors with the operation and the file name. They are cloneable, so that every caller in a failed group commit
//! receives the same error.

use std::io;

use thiserror::Error;

/// A failed operation on a file.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("cannot {operation} {file}: {cause}")]
pub struct DiskError {
    pub operation: Operation,
    /// Name within the log's directory; the directory's own path for operations on the directory.
    pub file: String,
    pub cause: Cause,
}

/// The operation that failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub enum Operation {
    Create,
    Open,
    List,
    Remove,
    Rename,
    #[display("fsync directory")]
    SyncDirectory,
    Write,
    Read,
    #[display("fsync")]
    Sync,
    #[display("preallocate")]
    Allocate,
    #[display("get the size of")]
    Length,
}

/// Why the operation failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Cause {
    #[error("no such file or directory")]
    NotFound,
    #[error("the file already exists")]
    AlreadyExists,
    #[error("no space left on device")]
    NoSpace,
    #[error("unexpected end of file")]
    UnexpectedEnd,
    #[error("the simulated disk has crashed")]
    Crashed,
    #[error("{}", io::Error::from_raw_os_error(*.0))]
    System(i32),
    #[error("{0}")]
    Kind(io::ErrorKind),
}

impl DiskError {
    pub(crate) fn new(operation: Operation, file: &str, cause: Cause) -> Self {
        DiskError { operation, file: file.to_owned(), cause }
    }

    pub(crate) fn from_io(operation: Operation, file: &str, error: &io::Error) -> Self {
        DiskError::new(operation, file, Cause::from_io(error))
    }
}

impl Cause {
    fn from_io(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => Cause::NotFound,
            io::ErrorKind::AlreadyExists => Cause::AlreadyExists,
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Cause::NoSpace,
            io::ErrorKind::UnexpectedEof => Cause::UnexpectedEnd,
            kind => error.raw_os_error().map_or(Cause::Kind(kind), Cause::System),
        }
    }
}
