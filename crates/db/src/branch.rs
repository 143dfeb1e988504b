//! A transaction's work at a database, the same for every database: it joins, runs statements, and ends.
//!
//! ```text
//! Database::site --> Site --join--> DatabaseBranch --finish--> Finished::Last(LastResource) --commit--> Decision
//!                     ^                |                        Finished::Prepared
//!                     `---- idle connections come back here
//! ```

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use handfast_protocol::{GlobalId, Resource};
use tokio::runtime::Handle;
use tokio::time::Instant;
use uuid::Uuid;

use crate::fault::Fault;
use crate::rollback::BranchFailure;
use crate::sql::Statement;
use crate::value::Value;

/// A registered database, as the transactions of one process use it. It keeps the idle connections.
#[async_trait]
pub trait Site: Debug + Send + Sync {
    /// Begins a branch. It may return before the database has begun the branch: see [`DatabaseBranch::begun`].
    async fn join(self: Arc<Self>, joining: Joining<'_>) -> Result<Box<dyn DatabaseBranch>, JoinError>;

    /// Whether the database accepts a new connection.
    async fn is_well(&self, resource: &Arc<Resource>) -> bool;
}

/// A transaction that joins a database.
#[derive(Debug)]
pub struct Joining<'a> {
    pub resource: &'a Arc<Resource>,
    /// The application's own connection, in the form that the database's crate gives it.
    pub lent: Option<Box<dyn Any + Send>>,
    /// The end of the transaction's time.
    pub until: Instant,
    /// A branch that is dropped rolls back here.
    pub runtime: &'a Handle,
}

/// A database that joined a transaction. If it is dropped, it rolls back.
#[async_trait]
pub trait DatabaseBranch: Any + Debug + Send + Sync {
    fn resource(&self) -> &Arc<Resource>;

    /// Whether [`Self::begun`] has nothing left to wait for.
    fn has_begun(&self) -> bool;

    /// Waits until the database has begun the branch. Before that, and after a failure, callers run no statement.
    async fn begun(&mut self) -> Result<(), JoinError>;

    /// The first thing that went wrong. After it the branch can only roll back (P6).
    fn failure(&self) -> Option<BranchFailure>;

    /// Runs the statements in their order, for their effects. Their values act like literals.
    async fn run(&mut self, statements: &[Bound<'_>], time: Time) -> Result<(), Stopped>;

    /// Ends the work. `is_early`: the caller wants to know of a failure now, and not with the commit.
    async fn finish(self: Box<Self>, id: GlobalId, is_early: bool) -> Result<Finished, BranchFailure>;

    async fn roll_back(self: Box<Self>);
}

/// A branch whose work is done.
#[derive(Debug)]
pub enum Finished {
    /// It can commit or roll back from here on, whatever happens. The coordinator tells it which.
    Prepared,
    Last(Box<dyn LastResource>),
}

/// The last resource: its local commit is the decision of the whole transaction (P11).
#[async_trait]
pub trait LastResource: Debug + Send + Sync {
    fn resource(&self) -> &Arc<Resource>;

    /// Callers wait for the coordinator's `go` first.
    async fn commit(self: Box<Self>) -> Decision;

    async fn roll_back(self: Box<Self>);
}

/// The answer of a database to the deciding commit, or the lack of one.
#[derive(Debug)]
pub enum Decision {
    /// The row and the work are durable.
    Committed,
    /// The opposite row stands there: rolled back for ever (P12, P21).
    Fenced,
    /// The commit was not carried out and never will be. There is no row.
    RolledBack(BranchFailure),
    /// Only the row can tell the outcome now (P11). `error` has the database's words, if there were any.
    Uncertain { error: Option<String> },
}

/// A statement with the values of one message, one for each of its parameters.
#[derive(Debug)]
pub struct Bound<'a> {
    pub statement: &'a Statement,
    pub values: Vec<Value<'a>>,
}

/// The time that statements have. The caller cuts them off at its end.
#[derive(Debug, Clone, Copy)]
pub struct Time {
    pub until: Instant,
    /// The statements ran out of time in the last attempt. This attempt has to show the reason. So a wait for a lock fails before
    /// the time is up, and work that is deferred to the commit is done at once.
    pub is_careful: bool,
}

impl Time {
    pub fn left(self) -> Duration {
        self.until.saturating_duration_since(Instant::now())
    }
}

/// A statement of [`DatabaseBranch::run`] that was not carried out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stopped {
    /// Its place in the list; `None` for the work that was left to the commit.
    pub index: Option<usize>,
    pub fault: Fault,
    /// The database's own words, as a dead letter has them.
    pub error: String,
}

/// A database that cannot join a transaction.
#[derive(Debug)]
pub enum JoinError {
    /// The address cannot be read.
    Address(Box<dyn std::error::Error + Send + Sync>),
    /// The error of the database or of its driver.
    Database(Box<dyn std::error::Error + Send + Sync>),
    /// A setting asks for a protected connection, or the password is not for this address (S13).
    Withheld {
        reason: String,
    },
    TimedOut {
        within: Duration,
    },
    NoFile,
    /// The database is not the registered one, so nothing is done in it (P3).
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
