//! Errors that prevent a crash test from starting or finishing.

use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use handfast_client::{ConnectError, ProducerError, RequestError, SendError};
use handfast_db::AdminError;
use handfast_import::ImportError;
use handfast_trigger::TriggerFileError;

#[derive(Debug, thiserror::Error)]
pub enum CrashTestError {
    #[error("{}: {cause}", path.display())]
    File { path: PathBuf, cause: io::Error },
    #[error("{}: {cause}", path.display())]
    Messages { path: PathBuf, cause: ImportError },
    #[error("{} already exists; remove it or choose another --dir", path.display())]
    NotEmpty { path: PathBuf },
    #[error("{} has no rows, so there is nothing to send", path.display())]
    NoMessages { path: PathBuf },
    #[error(transparent)]
    Trigger(#[from] TriggerFileError),
    #[error("the trigger reads from {queue}, which cannot be sent to; choose another queue")]
    Queue { queue: String },
    #[error("the trigger sends to the list {queues}, but a crash test follows one queue; name only one in [send]")]
    List { queues: String },
    #[error("a crash test checks that each message takes one way exactly once; remove the rules and outside actions")]
    Connector,
    #[error("cannot run {program}: {cause}")]
    Program { program: String, cause: io::Error },
    /// A process ended, and the test had not killed it.
    #[error("{name} exited with {status}: {last_words}")]
    Ended { name: String, status: ExitStatus, last_words: String },
    #[error("the program has processed orders without recording a history; test an unchanged application with --plan")]
    NoHistory,
    #[error("the program has gone on after its kill; start it directly, not through a container or a service manager")]
    Survivor,
    #[error("the server does not start: {last_words}")]
    Start { last_words: String },
    #[error("no progress for {waited:?}; the trigger's last output: {last_words}")]
    Stuck { waited: Duration, last_words: String },
    #[error("{left} messages have not arrived at the second server after {waited:?}")]
    Undelivered { waited: Duration, left: u64 },
    #[error("no other member has taken over from the leader after {waited:?}")]
    NoFailover { waited: Duration },
    #[error("the cluster is not healthy after {waited:?}; {why}")]
    Degraded { waited: Duration, why: String },
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Producer(#[from] ProducerError),
    #[error(transparent)]
    Send(#[from] SendError),
    #[error("the database: {0}")]
    Database(#[from] AdminError),
    #[error("the --crash-database command exited with {status}: {command}")]
    CrashDatabase { command: String, status: ExitStatus },
    #[error("cannot supervise the test's processes: {0}")]
    Process(io::Error),
    #[error("{path} contains an invalid history line: {what}", path = path.display())]
    History { path: PathBuf, what: String },
}

impl CrashTestError {
    /// Whether the error is a defect that the test looks for: a process exits unexpectedly, fails to start, or makes no
    /// progress.
    pub(crate) fn is_finding(&self) -> bool {
        matches!(
            self,
            CrashTestError::Ended { .. }
                | CrashTestError::Start { .. }
                | CrashTestError::Stuck { .. }
                | CrashTestError::Undelivered { .. }
                | CrashTestError::NoFailover { .. }
                | CrashTestError::Degraded { .. }
        )
    }

    pub(crate) fn file(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> CrashTestError {
        let path = path.into();
        move |cause| CrashTestError::File { path, cause }
    }
}
