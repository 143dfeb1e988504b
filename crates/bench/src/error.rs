//! Errors that prevent a benchmark from producing results.

use std::path::PathBuf;

use handfast_client::{
    ConnectError, EnlistError, NotCommitted, PostgresStatementError, ReceiveError, RequestError, SendError,
    SqliteStatementError,
};
use handfast_db::AdminError;
use handfast_temp_postgres::PostgresError;

use crate::limits::{BYTES_IN_FLIGHT_MAX, ORDER_BYTES_MIN};

#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    #[error(
        "{count} messages of {size} bytes exceed the limit of {BYTES_IN_FLIGHT_MAX} bytes in flight; choose a smaller --size or --concurrency"
    )]
    TooMuch { count: usize, size: usize },
    #[error("an order needs at least {ORDER_BYTES_MIN} bytes; choose a larger --size")]
    TooSmall,
    #[error(
        "resource {name} already exists: another benchmark is running or was killed; remove it with: handfast resource remove {name}"
    )]
    ResourceTaken { name: String },
    #[error("resource {name} did not become ready: {problem}")]
    NotAttached { name: String, problem: String },
    #[error("the benchmark received a message that it did not send: {0}")]
    Order(serde_json::Error),
    #[error("the baseline read a row that it did not insert: {0}")]
    RivalOrder(serde_json::Error),
    #[error("the PostgreSQL baseline failed: {0}")]
    Rival(#[from] tokio_postgres::Error),
    #[error("the SQLite baseline failed: {0}")]
    RivalFile(#[from] rusqlite::Error),
    #[error(
        "only the pair and trigger benchmarks have a SQLite baseline; run: handfast bench compare pair --sqlite FILE"
    )]
    PairsOnly,
    #[error("cannot start PostgreSQL for the baseline: {0}; use an existing server with --postgres URL")]
    NoRival(#[from] PostgresError),
    #[error("the database: {0}")]
    Database(#[from] AdminError),
    #[error("SQLite has no statement that sleeps; omit --sleep, or choose another database")]
    CannotSleep,
    #[error("cannot run the trigger: {0}")]
    Process(std::io::Error),
    #[error("the trigger {what}: {last_line}")]
    Trigger { what: String, last_line: String },
    #[error("the result of {side} is wrong, so its rate does not count: {what}")]
    Wrong { side: &'static str, what: String },
    #[error("cannot remove {path}: {cause}")]
    File { path: PathBuf, cause: std::io::Error },
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error("there is no remote {remote} with a URL; add it with: handfast remote add {remote} URL")]
    NoRemote { remote: String },
    #[error("{remote} is paused or has messages waiting; see: handfast remote show {remote}")]
    RemoteInUse { remote: String },
    #[error("{remote} takes no more messages; see: handfast remote show {remote}")]
    NotDelivered { remote: String },
    #[error("interrupted before anything was measured")]
    Interrupted,
    #[error(transparent)]
    Disk(#[from] DiskLimitError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Send(#[from] SendError),
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    #[error(transparent)]
    Enlist(#[from] EnlistError),
    #[error(transparent)]
    Postgres(#[from] PostgresStatementError),
    #[error(transparent)]
    Sqlite(#[from] SqliteStatementError),
    #[error("a transaction of the benchmark was not committed: {0}")]
    NotCommitted(#[from] NotCommitted),
}

#[derive(Debug, thiserror::Error)]
pub enum DiskLimitError {
    #[error(
        "cannot measure the disk's limit: {path}: {cause}; choose a directory on the server's disk with --limit-dir"
    )]
    Create { path: PathBuf, cause: std::io::Error },
    #[error("cannot measure the disk's limit: {path}: {cause}")]
    Write { path: PathBuf, cause: std::io::Error },
    #[error("cannot start the thread that measures the disk's limit: {0}")]
    Thread(std::io::Error),
    #[error("the thread that measures the disk's limit exited early")]
    Ended,
}
