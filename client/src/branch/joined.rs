//! A transaction's work on a connection of the application's pool. The client runs the server's script there (P240), and
//! notes each error for the server to judge.
//!
//! The client commits or prepares such a branch, unless the transaction follows the database, as after `within` (P127).

use std::any::Any;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use handfast_db::limits::DATABASE_COMMIT_WITHIN;
use handfast_db::{BranchFailure, Decision, Finished, LastResource, RollbackCause, with_causes};
use handfast_protocol::{Blame, Resource};
use handfast_wire::v1;
use handfast_wire::v1::database_error::Step;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::branch::script::ScriptErrors;
use crate::error::HandlerResult;

/// An isolation level of SQL. SQLite is always serializable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Isolation {
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

/// A transaction of a database library.
#[async_trait]
pub(crate) trait OpenTransaction: Any + Send {
    fn connection(&mut self) -> &mut dyn Any;

    async fn execute(&mut self, sql: &str) -> HandlerResult;

    /// Runs the statements up to the first that fails. `is_end`: they end the database's transaction.
    async fn execute_all(&mut self, statements: &[String], _is_end: bool) -> HandlerResult {
        for sql in statements {
            self.execute(sql).await?;
        }
        Ok(())
    }

    /// Whether the library has ended the transaction, so that statements commit by themselves.
    fn has_ended(&self) -> bool {
        false
    }

    async fn commit(self: Box<Self>) -> HandlerResult;

    /// Ends the library's own transaction, which is empty if the script has ended the database's.
    async fn roll_back(self: Box<Self>);
}

/// What a branch runs, and where it notes the errors.
#[derive(Debug, Clone)]
pub(crate) struct Scripted {
    pub resource: Arc<Resource>,
    pub script: Arc<v1::Script>,
    pub errors: ScriptErrors,
    /// The library commits, and the transaction follows the database.
    pub is_followed: bool,
}

/// Dropping it rolls back.
pub(crate) struct JoinedBranch {
    /// The mutex only keeps `Transaction` `Sync`.
    open: Mutex<Option<Box<dyn OpenTransaction>>>,
    runtime: Handle,
    pub scripted: Scripted,
    pub isolation: Option<Isolation>,
}

impl JoinedBranch {
    pub fn new(open: impl OpenTransaction, scripted: Scripted, runtime: Handle) -> JoinedBranch {
        JoinedBranch { open: Mutex::new(Some(Box::new(open))), runtime, scripted, isolation: None }
    }

    fn slot(&mut self) -> &mut Option<Box<dyn OpenTransaction>> {
        self.open.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn open(&mut self) -> &mut dyn OpenTransaction {
        self.slot().as_deref_mut().expect("only its end takes the transaction")
    }

    /// A retry would repeat the rows, so the messages are rejected (P129).
    pub fn failure(&self) -> Option<BranchFailure> {
        let open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.as_ref().filter(|open| open.has_ended())?;
        let reason = "a cancelled `begin` of a nested transaction has ended the database's transaction, so later \
                      statements may have committed";
        let (blame, reason) = (Blame::Reject { error: reason.to_owned() }, reason.to_owned());
        Some(BranchFailure { blame, ..BranchFailure::blameless(RollbackCause::RowsMayBeStored { reason }) })
    }

    /// Runs some of Handfast's own statements.
    pub async fn execute_all(&mut self, statements: &[String], is_end: bool) -> HandlerResult {
        timeout(DATABASE_COMMIT_WITHIN, self.open().execute_all(statements, is_end)).await?
    }

    /// Runs a list of the script. The error is its text.
    async fn run(&mut self, step: Step, statements: &[String], is_end: bool) -> Result<(), String> {
        self.execute_all(statements, is_end).await.map_err(|error| {
            self.scripted.errors.note(&self.scripted.resource, step, &*error);
            with_causes(&*error)
        })
    }

    /// Lifts the guards of a branch that the transaction follows, and lets the library commit.
    pub async fn commit_followed(mut self) -> HandlerResult {
        let script = Arc::clone(&self.scripted.script);
        if let Err(error) = self.execute_all(&script.commit, false).await {
            self.roll_back().await;
            return Err(error);
        }
        let open = self.slot().take().expect("only its end takes the transaction");
        timeout(DATABASE_COMMIT_WITHIN, open.commit()).await?
    }

    pub async fn roll_back(mut self) {
        if let Some(rolling_back) = self.start_rollback() {
            timeout(DATABASE_COMMIT_WITHIN, rolling_back).await.ok();
        }
    }

    /// The rollback waits behind a statement whose future was dropped, until that ends or reaches its limit (P243).
    fn start_rollback(&mut self) -> Option<JoinHandle<()>> {
        let (mut open, Scripted { resource, script, errors, .. }) = (self.slot().take()?, self.scripted.clone());
        Some(self.runtime.spawn(async move {
            for sql in &script.undo {
                if let Err(error) = open.execute(sql).await {
                    errors.note(&resource, Step::RollBack, &*error);
                }
            }
            if open.execute_all(&script.roll_back, true).await.is_err() {
                for sql in &script.abort {
                    open.execute(sql).await.ok();
                }
            }
            open.roll_back().await;
        }))
    }

    /// Gives the connection back after the script has ended its transaction. Nobody waits for that.
    fn release(&mut self) {
        if let Some(open) = self.slot().take() {
            self.runtime.spawn(timeout(DATABASE_COMMIT_WITHIN, open.roll_back()));
        }
    }

    /// See [`DatabaseBranch::finish`](handfast_db::DatabaseBranch::finish).
    pub async fn finish(mut self) -> Result<Finished, BranchFailure> {
        let script = Arc::clone(&self.scripted.script);
        let prepares = script.commit.is_empty();
        // The branch may be prepared after an error. The coordinator then rolls it back (P8).
        if let Err(error) = self.run(Step::Close, &script.close, prepares).await {
            let resource = self.scripted.resource.name.clone();
            self.roll_back().await;
            return Err(BranchFailure::blameless(RollbackCause::Database { resource, error }));
        }
        if prepares {
            self.release();
            return Ok(Finished::Prepared);
        }
        Ok(Finished::Last(Box::new(self)))
    }
}

impl Drop for JoinedBranch {
    fn drop(&mut self) {
        self.start_rollback();
    }
}

impl fmt::Debug for JoinedBranch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinedBranch").finish_non_exhaustive()
    }
}

#[async_trait]
impl LastResource for JoinedBranch {
    fn resource(&self) -> &Arc<Resource> {
        &self.scripted.resource
    }

    async fn probe(&mut self, sql: &str) -> Result<(), String> {
        self.run(Step::Commit, &[sql.to_owned()], false).await
    }

    /// The server judges whether an error proves a rollback (P241).
    async fn commit(mut self: Box<Self>) -> Decision {
        let script = Arc::clone(&self.scripted.script);
        if let Err(error) = self.run(Step::Commit, &script.commit, true).await {
            JoinedBranch::roll_back(*self).await;
            return Decision::Uncertain { error: Some(error) };
        }
        self.release();
        Decision::Committed
    }

    async fn roll_back(self: Box<Self>) {
        JoinedBranch::roll_back(*self).await;
    }
}
