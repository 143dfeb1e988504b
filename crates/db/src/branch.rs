//! The traits for a branch, which is the part of a transaction that runs in one database. A transaction joins the
//! database, runs statements, and finishes the branch.
//!
//! ```text
//! ConnectionPool --join--> DatabaseBranch --finish--> Finished::Last(LastResource) --commit--> Decision
//!       ^                        |                    Finished::Prepared
//!       `--- idle connections ---'
//! ```

use std::any::Any;
use std::fmt::Debug;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use handfast_protocol::{GlobalId, Resource};
use tokio::runtime::Handle;
use tokio::time::Instant;
use uuid::Uuid;

use crate::fault::Fault;
use crate::rollback::BranchFailure;
use crate::rows::{JsonRows, NamedFields};
use crate::sql::Statement;
use crate::value::Value;

/// The connections of one process to a registered database.
#[async_trait]
pub trait ConnectionPool: Debug + Send + Sync {
    /// Begins a branch. It may return before the database has begun the branch: see [`DatabaseBranch::begun`].
    async fn join(self: Arc<Self>, joining: Joining<'_>) -> Result<Box<dyn DatabaseBranch>, JoinError>;

    /// Whether the database accepts a new connection.
    async fn is_healthy(&self, resource: &Arc<Resource>) -> bool;

    /// Whether this transaction's rollback has left rows in a table without transactions (P244). It says so only once.
    fn take_incomplete_rollback(&self, _id: GlobalId) -> bool {
        false
    }

    /// Takes as many of the first transactions as can share one round trip, if that is more than one. The database runs
    /// and commits each only after its predecessor has committed (C4). All must have the coordinator's `go`. What is
    /// still running at `until` is cancelled.
    fn pipeline<'a>(
        self: Arc<Self>,
        _resource: &Resource,
        _transactions: Vec<(GlobalId, Vec<Bound<'a>>)>,
        _until: Instant,
    ) -> Option<PipelinedCommits<'a>> {
        None
    }
}

/// The transactions that [`ConnectionPool::pipeline`] has taken.
#[expect(missing_debug_implementations, reason = "a future does not implement Debug")]
pub struct PipelinedCommits<'a> {
    pub count: usize,
    /// Sends them, and gives the decision of each. None blames a message.
    pub decisions: Pin<Box<dyn Future<Output = Vec<Decision>> + Send + 'a>>,
}

/// A transaction that joins a database.
#[derive(Debug)]
pub struct Joining<'a> {
    pub id: GlobalId,
    pub resource: &'a Arc<Resource>,
    /// The application's own connection, wrapped in a type that the database's crate defines.
    pub lent: Option<Box<dyn Any + Send>>,
    /// The transaction's deadline.
    pub until: Instant,
    /// The runtime on which a dropped branch rolls back.
    pub runtime: &'a Handle,
}

/// The result of [`DatabaseBranch::cut_off`].
pub type CutOff = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The part of a transaction that runs in one database. Dropping the branch rolls it back.
#[async_trait]
pub trait DatabaseBranch: Any + Debug + Send + Sync {
    fn resource(&self) -> &Arc<Resource>;

    /// Whether [`Self::begun`] has nothing left to wait for.
    fn has_begun(&self) -> bool;

    /// Waits until the database has begun the branch. Callers must not run statements before this succeeds.
    async fn begun(&mut self) -> Result<(), JoinError>;

    /// Takes the statements that have come with the enlist of a two-phase database, to run them before the prepare.
    fn set_probes(&mut self, _sql: Vec<String>) {}

    /// Returns a future that ends the branch's session and so frees its locks, also while a statement runs (P181).
    /// Callers drop it before the branch ends. If they have polled it, they wait for it and then drop the branch.
    fn cut_off(&self) -> Option<CutOff> {
        None
    }

    /// The first failure in this branch. After a failure the branch can only roll back (P6).
    fn failure(&self) -> Option<BranchFailure>;

    /// Runs the statements in order and discards any rows. Parameter values behave like SQL literals.
    async fn run(&mut self, statements: &[Bound<'_>], time: Time) -> Result<(), Stopped>;

    /// Like [`Self::run`], for the statements of several messages. The fault of a failure may be imprecise, so callers
    /// run the message alone before they blame it.
    async fn run_batch(&mut self, statements: &[Bound<'_>], time: Time) -> Result<(), Stopped> {
        self.run(statements, time).await
    }

    /// Like `run`, or `run_batch` if `is_batch`, for a caller that has the coordinator's `go` and no further work. The
    /// branch may commit with the same round trip; `finish` and `LastResource::commit` then only return the decision.
    ///
    /// An error means that the branch has not committed and never will. After `Ok`, only `commit` tells the outcome,
    /// and a rollback may undo nothing. If the future is dropped, the outcome is uncertain.
    async fn run_last(
        &mut self,
        _id: GlobalId,
        statements: &[Bound<'_>],
        is_batch: bool,
        time: Time,
    ) -> Result<(), Stopped> {
        if is_batch { self.run_batch(statements, time).await } else { self.run(statements, time).await }
    }

    /// Like [`Self::run`], but adds the rows of the last statement to `rows`.
    async fn run_for_rows(&mut self, statements: &[Bound<'_>], time: Time, rows: &mut JsonRows) -> Result<(), Stopped>;

    /// Runs a query without parameters, and returns all of its rows.
    async fn select(&mut self, sql: &str) -> Result<Vec<NamedFields>, Stopped>;

    /// Describes a table through the driver, where no query of the catalog is known. Each row has the name of a column,
    /// NULL, the name of a unique index on this column alone, and the reason why the table cannot be an outbox.
    async fn describe(&mut self, _schema: Option<&str>, _table: &str) -> Result<Vec<NamedFields>, Stopped> {
        Ok(Vec::new())
    }

    /// Overrides the database's defaults that do not suit a batch of an outbox. It must precede all statements, and
    /// its effect may stay with the pool's connection.
    async fn begin_outbox_batch(&mut self) -> Result<(), Stopped> {
        Ok(())
    }

    /// Runs a statement without parameters, and returns the number of rows that it changed.
    async fn change(&mut self, sql: &str) -> Result<u64, Stopped>;

    /// How many statements of the last run are known to have succeeded. After a cancellation, the next one was running,
    /// or a later one if the database had not reported its progress. The batches that follow a cancellation report it.
    fn finished(&self) -> usize;

    /// Ends the work of the branch. With `is_early`, foreseeable failures are reported now instead of at commit.
    async fn finish(self: Box<Self>, id: GlobalId, is_early: bool) -> Result<Finished, BranchFailure>;

    async fn roll_back(self: Box<Self>);
}

/// A branch whose work is done.
#[derive(Debug)]
pub enum Finished {
    /// The branch is prepared, and survives any crash until the coordinator commits it or rolls it back.
    Prepared,
    Last(Box<dyn LastResource>),
}

/// The last resource: its local commit is the decision of the whole transaction (P11).
#[async_trait]
pub trait LastResource: Debug + Send + Sync {
    fn resource(&self) -> &Arc<Resource>;

    /// Runs a statement that has come with `go`. Only databases with a [`crate::Database::join_probe`] get one.
    async fn probe(&mut self, _sql: &str) -> Result<(), String> {
        Ok(())
    }

    /// Callers wait for the coordinator's `go` first.
    async fn commit(self: Box<Self>) -> Decision;

    async fn roll_back(self: Box<Self>);
}

/// The result of the last resource's commit, which decides the transaction.
#[derive(Debug)]
pub enum Decision {
    /// The marker row and the work are durable.
    Committed,
    /// Recovery has already written a `rolled_back` marker row, so the transaction can never commit (P12, P21).
    Fenced,
    /// The commit did not happen and never will. There is no marker row.
    RolledBack(BranchFailure),
    /// Only the marker row can reveal the outcome (P11). `error` is the database's error message, if it sent one.
    Uncertain { error: Option<String> },
}

/// A statement with the values of one message, one for each of its parameters.
#[derive(Debug)]
pub struct Bound<'a> {
    pub statement: &'a Statement,
    pub values: Vec<Value<'a>>,
}

impl Bound<'_> {
    /// The size of the values as JSON.
    pub fn bytes(&self) -> usize {
        self.values.iter().map(|value| value.source().len()).sum()
    }
}

/// The deadline for a list of statements. The caller cancels them when it expires.
#[derive(Debug, Clone, Copy)]
pub struct Time {
    pub until: Instant,
    /// The previous attempt timed out, and this attempt must reveal why. Lock waits fail before the deadline, and
    /// checks that are normally deferred to the commit run immediately.
    pub is_careful: bool,
}

impl Time {
    pub fn left(self) -> Duration {
        self.until.saturating_duration_since(Instant::now())
    }
}

/// The failure of a statement in [`DatabaseBranch::run`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stopped {
    /// The index of the statement; `None` if the failure belongs to no single statement, as with deferred checks.
    pub index: Option<usize>,
    pub fault: Fault,
    /// The database's error message, as recorded in a dead letter.
    pub error: String,
    /// The statement ended the transaction, so a rollback does not undo the work before it.
    pub has_ended: bool,
    /// The statement has lost against concurrent work, so it is repeated at once (P191).
    pub is_conflict: bool,
}

impl Stopped {
    pub fn new(index: Option<usize>, fault: Fault, error: String) -> Stopped {
        Stopped { index, fault, error, has_ended: false, is_conflict: false }
    }
}

/// Why a database cannot join a transaction.
#[derive(Debug)]
pub enum JoinError {
    /// The address cannot be parsed.
    Address(Box<dyn std::error::Error + Send + Sync>),
    /// The error of the database or of its driver.
    Database(Box<dyn std::error::Error + Send + Sync>),
    /// A TLS setting cannot be honoured, or the password must not be sent to this address (S13).
    Withheld {
        reason: String,
    },
    TimedOut {
        within: Duration,
    },
    NoFile,
    /// The database is not the registered one, and is left untouched (P3).
    Wrong {
        expected: Uuid,
        found: Option<String>,
    },
    ReadOnly,
    TransactionOpen,
    OtherUser {
        user: String,
    },
    Attached {
        schema: String,
    },
    NotDurable {
        setting: &'static str,
        found: String,
    },
    Thread(std::io::Error),
    Broken,
}
