//! The errors from setting up or running a temporary PostgreSQL server.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, thiserror::Error)]
pub enum PostgresError {
    #[error(
        "cannot find the PostgreSQL binary {binary} in PATH or /usr/lib/postgresql/*/bin; install PostgreSQL \
         (Debian package: postgresql)"
    )]
    NotInstalled { binary: &'static str },
    #[error("PostgreSQL cannot run as root, and /etc/passwd has no user postgres or nobody; create one of them")]
    NoAccount,
    #[error("cannot {action} {path}: {cause}", path = path.display())]
    File { action: &'static str, path: PathBuf, cause: io::Error },
    #[error("cannot run {binary}: {cause}", binary = binary.display())]
    Spawn { binary: PathBuf, cause: io::Error },
    #[error("{binary} failed ({status}): {output}", binary = binary.display())]
    CommandFailed { binary: PathBuf, status: String, output: String },
    #[error("PostgreSQL exited during startup; last lines of its log:\n{log}")]
    Ended { log: String },
    #[error("PostgreSQL was not ready within {within:?}; last lines of its log:\n{log}")]
    NotReady { within: Duration, log: String },
    #[error("no free port on 127.0.0.1 between {first} and {last}")]
    NoPort { first: u16, last: u16 },
}
