//! A transaction's branch in MariaDB or MySQL. Its statements cannot begin or end the transaction; [`super::end`] does
//! that at commit.

mod rows;
mod run;

use std::sync::Arc;

use async_trait::async_trait;
use handfast_db::limits::DATABASE_HEARD_WITHIN;
use handfast_db::sql::{Dialect, Nature, TransactionControl, check};
use handfast_db::{
    Bound, BranchFailure, CutOff, DatabaseBranch, Fault, Finished, JoinError, JsonRows, LockWaits, NamedFields,
    RollbackCause, Stopped, Time,
};
use handfast_protocol::{Blame, GlobalId, Resource, ResourceName};
use mysql_async::prelude::{FromRow, Queryable};
use mysql_async::{Error, Params, Row};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::connection::{MysqlConnection, is_in_transaction};
use super::end::DoneBranch;
use super::pool::MysqlPool;
use super::prepare::prepare;
use crate::connect::mysql_text;
use crate::fault::{StatementStage, blame_of_mysql, has_ended, is_conflict, is_read_only, of_mysql};
use crate::values;

const REFUSED_IN_XA: u16 = 1399;

/// The error of a statement. After any variant but the first two, the transaction can only be rolled back.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MysqlStatementError {
    #[error(transparent)]
    Control(#[from] TransactionControl),
    #[error("the transaction can only be rolled back: {0}")]
    RollbackOnly(RollbackCause),
    #[error("{resource}: {}", mysql_text(cause))]
    Database { resource: ResourceName, cause: Error },
    /// A statement ended the transaction, as a procedure's COMMIT does at MySQL or Galera. The earlier work was not
    /// rolled back, so the received messages become dead letters.
    #[error("{resource}: the statement has ended the transaction, and the work done before it was not rolled back")]
    Ended { resource: ResourceName },
}

impl MysqlStatementError {
    /// Returns the database's error message, as recorded in a dead letter.
    pub fn words(&self) -> String {
        match self {
            MysqlStatementError::Database { cause, .. } => mysql_text(cause),
            error => error.to_string(),
        }
    }

    fn is_refused_in_xa(&self) -> bool {
        matches!(self, MysqlStatementError::Database { cause: Error::Server(error), .. } if error.code == REFUSED_IN_XA)
    }

    fn stopped(&self, index: Option<usize>, fault: Fault) -> Stopped {
        let is_conflict = matches!(self, MysqlStatementError::Database { cause, .. } if is_conflict(cause));
        let has_ended = matches!(self, MysqlStatementError::Ended { .. });
        let advice = if self.is_refused_in_xa() { "; a procedure must not end the transaction" } else { "" };
        Stopped { index, fault, error: self.words() + advice, has_ended, is_conflict }
    }

    /// Whether this error counts against the messages that the transaction received.
    pub fn blame(&self) -> Blame {
        match self {
            MysqlStatementError::Database { cause, .. } => blame_of_mysql(cause),
            MysqlStatementError::Ended { .. } => Blame::Reject { error: self.to_string() },
            _ => Blame::None,
        }
    }
}

/// The part of a transaction that runs in one database. Dropping the branch rolls it back.
#[derive(Debug)]
pub struct MysqlBranch {
    /// Until the transaction ends.
    connection: Option<MysqlConnection>,
    until: Instant,
    /// No statement has run yet. The first one begins the database transaction.
    is_due: bool,
    failure: Option<BranchFailure>,
    /// When the database last responded.
    last_response: Instant,
    probes: Vec<String>,
    /// A statement has started and not finished. If its future was dropped, the statement was cancelled.
    is_running: bool,
    /// See [`DatabaseBranch::finished`].
    finished: usize,
    /// Of the careful statements.
    waits: LockWaits,
    pool: Arc<MysqlPool>,
    runtime: Handle,
}

impl MysqlBranch {
    pub(super) fn new(
        connection: MysqlConnection,
        until: Instant,
        pool: Arc<MysqlPool>,
        runtime: Handle,
    ) -> MysqlBranch {
        let (failure, last_response) = (None, Instant::now());
        MysqlBranch {
            connection: Some(connection),
            until,
            is_due: true,
            failure,
            last_response,
            probes: Vec::new(),
            is_running: false,
            finished: 0,
            waits: LockWaits::default(),
            pool,
            runtime,
        }
    }

    /// All rows of a statement. Its parameters are `?`, or `:name` with [`mysql_async::params!`].
    pub async fn exec<T: FromRow + Send + 'static>(
        &mut self,
        sql: &str,
        params: impl Into<Params> + Send,
    ) -> Result<Vec<T>, MysqlStatementError> {
        let rows = self.carry_out(sql, params.into()).await?;
        Ok(rows.into_iter().map(mysql_async::from_row).collect())
    }

    /// The first row of a statement.
    pub async fn exec_first<T: FromRow + Send + 'static>(
        &mut self,
        sql: &str,
        params: impl Into<Params> + Send,
    ) -> Result<Option<T>, MysqlStatementError> {
        Ok(self.exec(sql, params).await?.into_iter().next())
    }

    /// Executes a statement and returns the number of affected rows.
    pub async fn exec_drop(&mut self, sql: &str, params: impl Into<Params> + Send) -> Result<u64, MysqlStatementError> {
        self.carry_out(sql, params.into()).await?;
        Ok(self.connection().conn.affected_rows())
    }

    async fn carry_out(&mut self, sql: &str, params: Params) -> Result<Vec<Row>, MysqlStatementError> {
        if let Some(failure) = self.first_failure() {
            return Err(MysqlStatementError::RollbackOnly(failure.cause));
        }
        let nature = check(Dialect::Mysql, sql)?;
        self.is_running = true;
        self.waits.begin_statement();
        let (is_due, until) = (std::mem::take(&mut self.is_due), self.until);
        let connection = self.connection_mut();
        match nature {
            Nature::Rows => {}
            Nature::Session => connection.mark_used_otherwise(),
            Nature::Call => connection.has_called = true,
        }
        let mut stage = StatementStage::Read;
        let done = async {
            if is_due {
                connection.begin(until.saturating_duration_since(Instant::now()), 1).await?;
            }
            // Outside of the transaction the session refuses to prepare a statement that writes.
            let statement = connection.conn.prep(values::with_kinds(sql, &params)).await?;
            stage = StatementStage::Ran;
            connection.conn.exec::<Row, _, _>(statement, params).await
        };
        let done = done.await;
        let is_ended = match &done {
            // No statement can commit an XA transaction, and its end fails if it has rolled back.
            _ if connection.xid().is_some() => false,
            Ok(_) if nature == Nature::Rows => !is_in_transaction(&connection.conn),
            Err(error) if is_read_only(error) => true,
            // A deadlock, for example, ends it as well, and undoes everything.
            Err(error) if nature == Nature::Rows || of_mysql(error, stage) == Fault::World => false,
            // A procedure may have ended it and begun another one.
            _ => connection.check().await.is_err_and(|error| has_ended(&error)),
        };
        (self.is_running, self.last_response) = (false, Instant::now());
        let resource = self.resource().name.clone();
        match done {
            _ if is_ended => Err(self.fail(MysqlStatementError::Ended { resource }, Fault::Statement)),
            Ok(rows) => Ok(rows),
            Err(cause) => {
                let fault = self.waits.of_refused(of_mysql(&cause, stage));
                Err(self.fail(MysqlStatementError::Database { resource, cause }, fault))
            }
        }
    }

    /// After any error of a statement, the transaction can only be rolled back (P6). A deadlock has rolled back everything by
    /// itself.
    fn fail(&mut self, error: MysqlStatementError, fault: Fault) -> MysqlStatementError {
        let mut failure = BranchFailure::of_statement(self.resource(), error.to_string(), fault, error.blame());
        if let MysqlStatementError::Ended { .. } = error {
            failure.cause = RollbackCause::RowsMayBeStored { reason: error.to_string() };
        }
        self.failure.get_or_insert(failure);
        error
    }

    /// Returns the cause of the first failed statement, if any.
    pub fn fault(&self) -> Option<Fault> {
        self.failure.as_ref()?.refused.as_ref().map(|refused| refused.fault)
    }

    fn stopped(&self, error: &MysqlStatementError) -> Stopped {
        Stopped::new(None, self.fault().unwrap_or(Fault::World), error.words())
    }

    fn first_failure(&self) -> Option<BranchFailure> {
        let cancelled = || BranchFailure::cancelled(self.resource(), self.waits.of_given_up());
        self.failure.clone().or_else(|| self.is_running.then(cancelled))
    }

    fn connection(&self) -> &MysqlConnection {
        self.connection.as_ref().expect("only the end and drop take it")
    }

    fn connection_mut(&mut self) -> &mut MysqlConnection {
        self.connection.as_mut().expect("only the end and drop take it")
    }

    fn take_connection(&mut self) -> MysqlConnection {
        self.connection.take().expect("only the end and drop take it")
    }
}

#[async_trait]
impl DatabaseBranch for MysqlBranch {
    fn resource(&self) -> &Arc<Resource> {
        self.connection().resource()
    }

    /// The first statement begins it.
    fn has_begun(&self) -> bool {
        true
    }

    async fn begun(&mut self) -> Result<(), JoinError> {
        Ok(())
    }

    fn cut_off(&self) -> Option<CutOff> {
        Some(Box::pin(self.connection().cut_off()))
    }

    fn failure(&self) -> Option<BranchFailure> {
        self.first_failure()
    }

    async fn run(&mut self, statements: &[Bound<'_>], time: Time) -> Result<(), Stopped> {
        self.run_alone(statements, time).await?;
        self.prepare_names().await
    }

    async fn run_for_rows(&mut self, statements: &[Bound<'_>], time: Time, rows: &mut JsonRows) -> Result<(), Stopped> {
        self.run_alone(statements, time).await.map(|found| rows::convert(found, rows))
    }

    async fn run_batch(&mut self, statements: &[Bound<'_>], time: Time) -> Result<(), Stopped> {
        self.run_pipelined(statements, time).await
    }

    async fn select(&mut self, sql: &str) -> Result<Vec<NamedFields>, Stopped> {
        match self.carry_out(sql, Params::Empty).await {
            Ok(found) => Ok(found.into_iter().map(rows::fields).collect()),
            Err(error) => Err(self.stopped(&error)),
        }
    }

    /// `sql_safe_updates` refuses the only form of DELETE that takes an index hint.
    async fn begin_outbox_batch(&mut self) -> Result<(), Stopped> {
        self.is_running = true;
        let result = self.connection_mut().conn.query_drop("SET SESSION sql_safe_updates = 0").await;
        self.is_running = false;
        let Err(cause) = result else { return Ok(()) };
        let resource = self.resource().name.clone();
        let error = self.fail(MysqlStatementError::Database { resource, cause }, Fault::World);
        Err(self.stopped(&error))
    }

    async fn change(&mut self, sql: &str) -> Result<u64, Stopped> {
        let changed = self.exec_drop(sql, Params::Empty).await;
        changed.map_err(|error| self.stopped(&error))
    }

    fn set_probes(&mut self, sql: Vec<String>) {
        self.probes = sql;
    }

    fn finished(&self) -> usize {
        self.finished
    }

    async fn finish(mut self: Box<Self>, id: GlobalId, is_early: bool) -> Result<Finished, BranchFailure> {
        let pool = Arc::clone(&self.pool);
        let begins_within = self.is_due.then(|| self.until.saturating_duration_since(Instant::now()));
        if !self.resource().kind.is_last_resource() {
            prepare(self.take_connection(), &pool, id, begins_within, &self.probes).await?;
            return Ok(Finished::Prepared);
        }
        let is_examined = is_early || pool.idle.is_examined() || self.last_response.elapsed() >= DATABASE_HEARD_WITHIN;
        let done = DoneBranch::new(self.take_connection(), pool, id, begins_within, is_examined).await?;
        Ok(Finished::Last(Box::new(done)))
    }

    async fn roll_back(mut self: Box<Self>) {
        let (pool, is_cancelled) = (Arc::clone(&self.pool), self.is_running);
        let connection = self.take_connection();
        if is_cancelled {
            connection.kill().await;
        } else if connection.conn.is_disconnected() {
            pool.idle.close_idle();
        } else if self.is_due {
            // Nothing has begun there.
            pool.idle.put_if(connection.end().await);
        } else {
            pool.idle.put_if(connection.roll_back().await);
        }
    }
}

impl Drop for MysqlBranch {
    fn drop(&mut self) {
        let Some(connection) = self.connection.take() else { return };
        if self.is_running {
            self.runtime.spawn(connection.kill());
        } else {
            // A lent connection goes back to the application.
            self.runtime.spawn(connection.roll_back());
        }
    }
}
