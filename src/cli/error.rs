//! The errors that commands report to the user.

use std::io;
use std::time::Duration;

use handfast_client::{ConnectError, NotCommitted, ProducerError, ReceiveError, ReplyError, RequestError, SendError};
use handfast_protocol::{QueueName, RemoteName, RemoteNameError, ResourceName};
use handfast_tls::SubjectError;
use handfast_wire::TOO_MANY_CONNECTIONS;

use super::platform::IS_LINUX;
use super::send_many::ImportFailed;

#[cfg(target_os = "linux")]
use {
    super::{crash_test::CrashTestError, demo::DemoError},
    crate::server::ServeError,
    handfast_bench::BenchError,
    handfast_server::{cluster::recover::RecoverError, storage::restore::RestoreError},
    handfast_trigger::runner::TriggerError,
};

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CommandError {
    #[error("cannot reach {server}: {cause}{}", remedy(cause))]
    Unreachable { server: String, cause: handfast_client::Cause },
    #[error(transparent)]
    Connect(ConnectError),
    #[error(transparent)]
    Request(RequestError),
    #[error(transparent)]
    Send(SendError),
    #[error(transparent)]
    Receive(ReceiveError),
    #[error(transparent)]
    Producer(ProducerError),
    #[error(transparent)]
    Reply(ReplyError),
    /// The last messages were printed, but may be received again.
    #[error("the last printed messages may be redelivered: {0}")]
    NotCommitted(#[from] NotCommitted),
    #[error(transparent)]
    Form(#[from] handfast_protocol::settings::WebFormError),
    #[error(transparent)]
    Import(#[from] Box<ImportFailed>),
    #[error("no response from {server} for {within:?}; run the same command again to resume")]
    Away { server: String, within: Duration },
    #[cfg(target_os = "linux")]
    #[error(transparent)]
    Serve(#[from] Box<ServeError>),
    #[cfg(target_os = "linux")]
    #[error(transparent)]
    Proxy(#[from] crate::server::ProxyError),
    #[cfg(target_os = "linux")]
    #[error(transparent)]
    Trigger(Box<TriggerError>),
    #[cfg(target_os = "linux")]
    #[error(transparent)]
    Bench(Box<BenchError>),
    #[cfg(target_os = "linux")]
    #[error(transparent)]
    CrashTest(Box<CrashTestError>),
    #[cfg(target_os = "linux")]
    #[error(transparent)]
    BadPlan(#[from] handfast_crash_test::plan::BadPlan),
    #[error("cannot create {path}: {cause}; choose another --dir")]
    ReportDirectory { path: String, cause: io::Error },
    #[cfg(target_os = "linux")]
    #[error("{0:#}")]
    Demo(DemoError),
    #[error(
        "the server wrote the backup to {directory}, but that directory is visible only to the server (a service has \
         a private /tmp); use a directory such as /var/lib/handfast/backup-1, or use --archive"
    )]
    BackupElsewhere { directory: String },
    #[error("{0}")]
    ArchiveUsage(&'static str),
    #[error("--archive must name a file, and not a directory; the archives there are: {archives}")]
    ArchiveIsDirectory { archives: String },
    #[error("cannot {action} {path}: {cause}")]
    Archive { action: &'static str, path: String, cause: io::Error },
    #[error("the backup was interrupted")]
    BackupInterrupted,
    #[cfg(target_os = "linux")]
    #[error(transparent)]
    Restore(#[from] Box<RestoreError>),
    #[error("no default data directory: neither XDG_DATA_HOME nor HOME is set; specify one with --data DIR")]
    NoDataDirectory,
    #[error("unknown environment variable {name}; did you mean {meant}?")]
    Variable { name: String, meant: String },
    #[error("cannot write to {path}: {cause}")]
    Write { path: String, cause: io::Error },
    #[error("cannot resolve path {path}: {cause}")]
    Path { path: String, cause: io::Error },
    /// The text leaves out the URL, which may hold a password.
    #[error(
        "unsupported --database URL; expected postgres://app@127.0.0.1/shop, mysql://app@127.0.0.1/shop, \
         odbc://app@SOURCE or sqlite:FILE"
    )]
    UnknownDatabase,
    #[error("an outbox needs PostgreSQL, MariaDB, MySQL or SQLite")]
    NoOutbox,
    #[error("{0}")]
    Dialect(String),
    #[error("{database} does not support prepared transactions; omit --two-phase")]
    CannotPrepare { database: &'static str },
    #[error("specify a database with --sqlite FILE, --postgres URL or --database URL")]
    NoDatabase,
    #[error("path {path} is not valid UTF-8; choose another name")]
    PathIsNoText { path: String },
    #[error("cancelled; resource {name} was not added")]
    NotAdded { name: ResourceName },
    #[error("cancelled; resource {name} was not adopted")]
    NotAdopted { name: ResourceName },
    #[error("cancelled; nothing was replayed at resource {name}")]
    NotReplayed { name: ResourceName },
    #[error("queue {queue} does not exist; {}", queue.msmq_advice().as_deref().unwrap_or("see: handfast queue list"))]
    NoQueue { queue: QueueName },
    #[error("remote {name} does not exist; see: handfast remote list")]
    NoRemote { name: RemoteName },
    #[error("issuer {name} does not exist; see: handfast issuer list")]
    NoIssuer { name: String },
    #[error("{name} has not become the leader within {within:?}; see: handfast member list")]
    NotLeading { name: String, within: Duration },
    #[error("{name} is still a member after {within:?}, and may be removed later; see: handfast member list")]
    StillMember { name: String, within: Duration },
    #[cfg(target_os = "linux")]
    #[error(transparent)]
    Recover(Box<RecoverError>),
    #[error("cancelled; nothing was changed. To continue with this member alone, type {name} or pass --yes")]
    NotRecovered { name: String },
    #[error(transparent)]
    Subject(#[from] SubjectError),
    #[error(transparent)]
    RemoteName(#[from] RemoteNameError),
    #[error("specify at least one setting for queue {queue}, such as --quota 1GiB; see: handfast queue set --help")]
    NothingToSet { queue: QueueName },
    #[error(transparent)]
    Directory(#[from] handfast_protocol::directory::DirectoryInvalid),
    #[error(transparent)]
    KeyFile(#[from] handfast_client::KeyFileError),
    #[error(transparent)]
    Unreadable(#[from] Box<super::protection::Unreadable>),
    #[error("{0}")]
    Definitions(String),
    #[error("the server at {address} is not healthy: {reason}")]
    Unhealthy { address: String, reason: String },
    #[error("cancelled; nothing was removed")]
    NotConfirmed,
    #[error("{question} There is no terminal to answer that; to confirm it, pass {flag}")]
    NeedsFlag { question: String, flag: &'static str },
    #[error("order keys are not encrypted, so --key-from would reveal a part of each body; name a key with --key")]
    KeyFromEncrypted,
    #[error("set HANDFAST_DIRECTORY_TOKEN, or pass --token - and paste the token; others can read a command line")]
    NoToken,
    #[error("cannot read the input: {0}")]
    Input(io::Error),
    #[error("cannot open {path:?}: {cause}")]
    InputFile { path: std::path::PathBuf, cause: io::Error },
    #[error("cannot write to standard output: {0}")]
    Output(#[from] io::Error),
    #[error("cannot set up the process: {0}")]
    Process(io::Error),
    #[cfg(not(target_os = "linux"))]
    #[error("`handfast {command}` needs Linux; run it on a Linux host")]
    NeedsLinux { command: &'static str },
}

/// Suggests starting a server, unless the server is running but at its connection limit or without a leader.
fn remedy(cause: &handfast_client::Cause) -> &'static str {
    let is_running = !cause.suggests_no_server() || cause.to_string().contains(TOO_MANY_CONNECTIONS);
    match (is_running, IS_LINUX) {
        (true, _) => "",
        (false, true) => "; start one with: handfast serve (or handfast-coordinator serve)",
        (false, false) => "; start one on a Linux host, and name it with --server or HANDFAST_SERVER",
    }
}

impl CommandError {
    /// Whether the server is unavailable or still starting, so that a retry may succeed.
    pub fn is_away(&self) -> bool {
        match self {
            CommandError::Unreachable { .. } => true,
            CommandError::Request(error) => error.is_retryable(),
            CommandError::Connect(ConnectError::Request(error)) => error.is_retryable(),
            CommandError::Producer(ProducerError::Request(error)) => error.is_retryable(),
            CommandError::Reply(ReplyError::Receive { cause, .. }) => cause.is_retryable(),
            _ => false,
        }
    }

    /// Whether this is a usage error: the command line or the environment must be corrected.
    pub fn is_wrong_usage(&self) -> bool {
        match self {
            CommandError::Variable { .. }
            | CommandError::ReportDirectory { .. }
            | CommandError::NoDatabase
            | CommandError::KeyFromEncrypted
            | CommandError::NoToken
            | CommandError::ArchiveUsage(_)
            | CommandError::ArchiveIsDirectory { .. }
            | CommandError::NothingToSet { .. }
            | CommandError::Form(_)
            | CommandError::Directory(_)
            | CommandError::Subject(_) => true,
            #[cfg(target_os = "linux")]
            CommandError::BadPlan(_) | CommandError::Proxy(_) => true,
            #[cfg(target_os = "linux")]
            CommandError::Serve(error) => {
                error.is_membership_refused() || matches!(**error, ServeError::Definitions { .. })
            }
            _ => false,
        }
    }

    /// Whether newlines are part of the message's layout, as in the log of a temporary database. In other errors they
    /// come from data and must be escaped.
    pub(super) fn has_several_lines(&self) -> bool {
        match self {
            #[cfg(target_os = "linux")]
            CommandError::Bench(_) | CommandError::BadPlan(_) | CommandError::CrashTest(_) | CommandError::Demo(_) => {
                true
            }
            _ => false,
        }
    }

    /// Whether the reader of standard output has closed it.
    pub fn is_broken_pipe(&self) -> bool {
        matches!(self, CommandError::Output(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }
}

impl From<RequestError> for CommandError {
    fn from(error: RequestError) -> CommandError {
        match error {
            RequestError::Unreachable { server, cause } => {
                CommandError::Unreachable { server: server.to_string(), cause }
            }
            error => CommandError::Request(error),
        }
    }
}

/// Wraps an error in its variant, boxed if the variant is. With `unless`, the error inside is converted instead, so
/// that an unreachable server is reported alike for all commands.
macro_rules! wrap {
    ($error:ident in $variant:ident $(unless $inner:ident)?) => {
        impl From<$error> for CommandError {
            fn from(error: $error) -> CommandError {
                $(if let $error::$inner(error) = error {
                    return error.into();
                })?
                CommandError::$variant(error.into())
            }
        }
    };
}

wrap!(ConnectError in Connect unless Request);
wrap!(SendError in Send unless Request);
wrap!(ReceiveError in Receive unless Request);
wrap!(ReplyError in Reply unless Send);
wrap!(ProducerError in Producer unless Request);
wrap!(ImportFailed in Import);
#[cfg(target_os = "linux")]
wrap!(ServeError in Serve);
#[cfg(target_os = "linux")]
wrap!(TriggerError in Trigger unless Request);
#[cfg(target_os = "linux")]
wrap!(BenchError in Bench unless Request);
#[cfg(target_os = "linux")]
wrap!(CrashTestError in CrashTest);
#[cfg(target_os = "linux")]
wrap!(RecoverError in Recover);
