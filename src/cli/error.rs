//! The reasons for which a command fails, worded for its user.

use std::io;
use std::time::Duration;

use handfast_bench::BenchError;
use handfast_client::{ConnectError, NotCommitted, ProducerError, ReceiveError, RequestError, SendError};
use handfast_protocol::{GlobalId, QueueName, RemoteName, RemoteNameError, ResourceName, Xid};
use handfast_tls::SubjectError;
use handfast_trigger::runner::TriggerError;

use super::crash_test::CrashTestError;
use super::demo::DemoError;
use super::send_many::ImportFailed;
use crate::server::ServeError;
use handfast_server::net::refusals::TOO_MANY_CONNECTIONS;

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
    /// The last messages were printed, but may be received again.
    #[error("what was printed last may come again: {0}")]
    NotCommitted(#[from] NotCommitted),
    #[error(transparent)]
    Form(#[from] handfast_protocol::settings::WebFormError),
    #[error(transparent)]
    Import(#[from] Box<ImportFailed>),
    #[error("no answer from {server} for {within:?}; run the same command again to go on")]
    Away { server: String, within: Duration },
    #[error(transparent)]
    Serve(#[from] Box<ServeError>),
    #[error(transparent)]
    Trigger(Box<TriggerError>),
    #[error(transparent)]
    Bench(Box<BenchError>),
    #[error(transparent)]
    CrashTest(Box<CrashTestError>),
    #[error("{0:#}")]
    Demo(DemoError),
    #[error(
        "transaction {gtrid} is another coordinator's, which decides it; resolve it there: handfast --server ITS-URL transaction resolve {gtrid} ..."
    )]
    OtherCoordinators { gtrid: GlobalId },
    #[error("transaction {name} is decided by the coordinator that prepared it; resolve it there")]
    ForeignTransaction { name: String },
    #[error("transaction {xid} is unknown here; see: handfast transaction list")]
    UnknownXid { xid: Xid },
    #[error(
        "the server wrote the backup to a {directory} that only it sees; a service has a /tmp of its own: name a directory such as /var/lib/handfast/backup-1"
    )]
    BackupElsewhere { directory: String },
    #[error("there is no place for data: neither XDG_DATA_HOME nor HOME is set; name one with --data DIR")]
    NoDataDirectory,
    #[error("{name} is unknown; did you mean {meant}?")]
    Variable { name: String, meant: String },
    #[error("nothing can be written into {path}: {cause}")]
    Write { path: String, cause: io::Error },
    #[error("{path} cannot be made absolute: {cause}")]
    Path { path: String, cause: io::Error },
    /// The text leaves out the URL, which may hold a password.
    #[error(
        "--database names no database that Handfast works with; it looks like postgres://app@127.0.0.1/shop, mysql://app@127.0.0.1/shop or sqlite:FILE"
    )]
    UnknownDatabase,
    #[error("{database} cannot prepare a transaction; leave out --two-phase")]
    CannotPrepare { database: &'static str },
    #[error("name a database with --sqlite FILE, --postgres URL or --database URL")]
    NoDatabase,
    #[error("{path} is no text in UTF-8; choose another name")]
    PathIsNoText { path: String },
    #[error("resource {name} is not added: the answer was not yes")]
    NotAdded { name: ResourceName },
    #[error("queue {queue} does not exist; see: handfast queue list")]
    NoQueue { queue: QueueName },
    #[error("there is no remote {name}; see: handfast remote list")]
    NoRemote { name: RemoteName },
    #[error(transparent)]
    Subject(#[from] SubjectError),
    #[error(transparent)]
    RemoteName(#[from] RemoteNameError),
    #[error("name a setting of queue {queue}, such as --quota 1GiB; see: handfast queue set --help")]
    NothingToSet { queue: QueueName },
    #[error("nothing is removed: the answer was not yes")]
    NotConfirmed,
    #[error("standard input cannot be read: {0}")]
    Input(io::Error),
    #[error("standard output cannot be written: {0}")]
    Output(#[from] io::Error),
    #[error("the process cannot be set up: {0}")]
    Process(io::Error),
}

/// A server that is full is running, and has named its own remedy.
fn remedy(cause: &handfast_client::Cause) -> &'static str {
    if cause.to_string().contains(TOO_MANY_CONNECTIONS) { "" } else { "; start one with: handfast serve" }
}

impl CommandError {
    /// Whether the server is away or still starting, so that the same command may work in a moment.
    pub fn is_away(&self) -> bool {
        match self {
            CommandError::Unreachable { .. } => true,
            CommandError::Request(error) => error.is_retryable(),
            CommandError::Connect(ConnectError::Request(error)) => error.is_retryable(),
            CommandError::Producer(ProducerError::Request(error)) => error.is_retryable(),
            _ => false,
        }
    }

    /// The same command cannot work before somebody corrects it, or its environment.
    pub fn is_wrong_usage(&self) -> bool {
        matches!(
            self,
            CommandError::Variable { .. }
                | CommandError::NoDatabase
                | CommandError::NothingToSet { .. }
                | CommandError::Form(_)
                | CommandError::Subject(_)
        )
    }

    /// Whether line ends are part of the text's layout, as in the log of a private database. In other errors they come from data.
    pub(super) fn has_several_lines(&self) -> bool {
        matches!(self, CommandError::Bench(_) | CommandError::CrashTest(_) | CommandError::Demo(_))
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

impl From<ConnectError> for CommandError {
    fn from(error: ConnectError) -> CommandError {
        match error {
            ConnectError::Request(error) => error.into(),
            error => CommandError::Connect(error),
        }
    }
}

impl From<SendError> for CommandError {
    fn from(error: SendError) -> CommandError {
        match error {
            SendError::Request(error) => error.into(),
            error => CommandError::Send(error),
        }
    }
}

impl From<ReceiveError> for CommandError {
    fn from(error: ReceiveError) -> CommandError {
        match error {
            ReceiveError::Request(error) => error.into(),
            error => CommandError::Receive(error),
        }
    }
}

impl From<ProducerError> for CommandError {
    fn from(error: ProducerError) -> CommandError {
        match error {
            ProducerError::Request(error) => error.into(),
            error => CommandError::Producer(error),
        }
    }
}

impl From<ServeError> for CommandError {
    fn from(error: ServeError) -> CommandError {
        CommandError::Serve(Box::new(error))
    }
}

impl From<ImportFailed> for CommandError {
    fn from(error: ImportFailed) -> CommandError {
        CommandError::Import(Box::new(error))
    }
}

impl From<TriggerError> for CommandError {
    fn from(error: TriggerError) -> CommandError {
        match error {
            TriggerError::Request(error) => error.into(),
            error => CommandError::Trigger(Box::new(error)),
        }
    }
}

impl From<BenchError> for CommandError {
    fn from(error: BenchError) -> CommandError {
        match error {
            BenchError::Request(error) => error.into(),
            error => CommandError::Bench(Box::new(error)),
        }
    }
}

impl From<CrashTestError> for CommandError {
    fn from(error: CrashTestError) -> CommandError {
        CommandError::CrashTest(Box::new(error))
    }
}
