//! A transaction's branch in MariaDB or MySQL. Its statements cannot begin or end the transaction; [`super::end`] does
//! that at commit.

use std::sync::Arc;

use async_trait::async_trait;
use handfast_db::limits::DATABASE_HEARD_WITHIN;
use handfast_db::sql::{Dialect, Nature, TransactionControl, check};
use handfast_db::{
    Bound, BranchFailure, DatabaseBranch, Fault, Finished, JoinError, LockWaits, RollbackCause, Stopped, Time,
};
use handfast_protocol::{Blame, GlobalId, Resource, ResourceName};
use mysql_async::prelude::{FromRow, Queryable};
use mysql_async::{Error, Params, Row};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::auto_increment::exhausted;
use super::blocked::{WAITS_BEGUN, watch_for_locks};
use super::connection::{MysqlConnection, is_in_transaction};
use super::end::DoneBranch;
use super::pool::MysqlPool;
use crate::connect::mysql_text;
use crate::fault::{StatementStage, blame_of_mysql, has_ended, is_read_only, is_statement_error, of_mysql};
use crate::values::{self, Unfit};

/// Work that has met a lock is refused, and counts nothing. MySQL waits for a second at least ([`super::blocked`]).
const WAIT_FOR_NO_LOCK: &str = "\
    SET SESSION innodb_lock_wait_timeout = IF(VERSION() LIKE '%MariaDB%', 0, 1), \
    SESSION lock_wait_timeout = IF(VERSION() LIKE '%MariaDB%', 0, 1)";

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
    /// A statement ended the transaction, for example with a COMMIT in a procedure. The earlier work was not rolled
    /// back.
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

    /// Whether this error counts against the messages that the transaction received.
    pub fn blame(&self) -> Blame {
        match self {
            MysqlStatementError::Database { cause, .. } => blame_of_mysql(cause),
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
    /// A statement has started and not finished. If its future was dropped, the statement was cancelled.
    is_running: bool,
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
            is_running: false,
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
        if nature == Nature::Session {
            connection.mark_used_otherwise();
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

    async fn carry_out_patiently(&mut self, sql: &str, params: Params, time: Time) -> Result<(), MysqlStatementError> {
        if !time.is_careful {
            return self.carry_out(sql, params).await.map(drop);
        }
        self.carry_out(WAIT_FOR_NO_LOCK, Params::Empty).await?;
        self.carry_out(sql, params).await.map(drop)
    }

    async fn run_all(&mut self, statements: &[Bound<'_>], time: Time) -> Result<(), Stopped> {
        self.start(statements, time).await?;
        for (index, bound) in statements.iter().enumerate() {
            self.run_one(bound, time).await.map_err(|(fault, error)| Stopped { index: Some(index), fault, error })?;
            // These can make a temporary table, or choose another database.
            if matches!(bound.statement.words.first(), "CREATE" | "CALL" | "USE") {
                self.connection_mut().column_types.forget();
                self.look_up_columns(&statements[index + 1..]).await?;
            }
        }
        Ok(())
    }

    async fn run_one(&mut self, bound: &Bound<'_>, time: Time) -> Result<(), (Fault, String)> {
        let query = values::query(bound, |source| self.connection().column_types.get(source));
        let (sql, given) = query.map_err(|error| (Fault::Message, error.to_string()))?;
        let (size, most) = (values::size(&sql, &given), self.connection().packet_max);
        if size >= most {
            return Err((Fault::Message, Unfit::TooLarge { size, most }.to_string()));
        }
        let Err(error) = self.carry_out_patiently(&sql, Params::Positional(given), time).await else { return Ok(()) };
        let (fault, words) = (self.fault().unwrap_or(Fault::World), error.words());
        let MysqlStatementError::Database { cause, .. } = &error else { return Err((fault, words)) };
        if let Some(remedy) = exhausted(&mut self.connection_mut().conn, bound, cause).await {
            return Err((Fault::World, format!("{words}: {remedy}")));
        }
        let fault = match fault {
            Fault::Statement if self.takes(&sql, &values::neutral(bound.statement)).await => Fault::Message,
            _ if is_statement_error(bound.statement, cause) => Fault::Statement,
            fault => fault,
        };
        Err((fault, words))
    }

    /// Looks up the columns of all statements in advance, because a query between two statements would change
    /// `ROW_COUNT()`.
    async fn look_up_columns(&mut self, statements: &[Bound<'_>]) -> Result<(), Stopped> {
        for bound in statements {
            self.is_running = true;
            let MysqlConnection { conn, column_types, .. } = self.connection_mut();
            let found = column_types.look_up(conn, bound.statement).await;
            self.is_running = false;
            found.map_err(|cause| self.stopped_by(cause))?;
        }
        Ok(())
    }

    /// Looks up the columns and then begins the transaction, so that the lookup takes no snapshot for it.
    async fn start(&mut self, statements: &[Bound<'_>], time: Time) -> Result<(), Stopped> {
        // A check follows each command, and a careful run puts a command before each statement.
        let is_command = |bound: &&Bound<'_>| check(Dialect::Mysql, &bound.statement.sql) != Ok(Nature::Rows);
        let checks = statements.iter().filter(is_command).count() + if time.is_careful { statements.len() } else { 0 };
        let is_due = std::mem::take(&mut self.is_due);
        self.connection_mut().column_types.expire();
        self.look_up_columns(statements).await?;
        if is_due {
            let left = self.until.saturating_duration_since(Instant::now());
            self.is_running = true;
            let begun = self.connection_mut().begin(left, checks.max(1)).await;
            self.is_running = false;
            begun.map_err(|cause| self.stopped_by(cause))?;
        }
        Ok(())
    }

    /// Notes the failure of a statement that is Handfast's own.
    fn stopped_by(&mut self, cause: Error) -> Stopped {
        let resource = self.resource().name.clone();
        let error = self.fail(MysqlStatementError::Database { resource, cause }, Fault::World);
        Stopped { index: None, fault: Fault::World, error: error.words() }
    }

    /// Whether the message's values caused the rejection, which is the case if the database accepts the statement with
    /// neutral values.
    async fn takes(&mut self, refused: &str, neutral: &str) -> bool {
        let conn = &mut self.connection_mut().conn;
        refused != neutral && conn.prep(refused).await.is_err() && conn.prep(neutral).await.is_ok()
    }

    /// After any error of a statement, the transaction can only be rolled back (P6). A deadlock has rolled back everything by
    /// itself.
    fn fail(&mut self, error: MysqlStatementError, fault: Fault) -> MysqlStatementError {
        let failure = BranchFailure::of_statement(self.resource(), error.to_string(), fault, error.blame());
        self.failure.get_or_insert(failure);
        error
    }

    /// Returns the cause of the first failed statement, if any.
    pub fn fault(&self) -> Option<Fault> {
        self.failure.as_ref()?.refused.as_ref().map(|refused| refused.fault)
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

    fn failure(&self) -> Option<BranchFailure> {
        self.first_failure()
    }

    async fn run(&mut self, statements: &[Bound<'_>], time: Time) -> Result<(), Stopped> {
        if !time.is_careful {
            return self.run_all(statements, time).await;
        }
        self.is_running = true;
        let begun = self.connection_mut().conn.query_first::<(String, String), _>(WAITS_BEGUN).await;
        self.is_running = false;
        let (_, begun) = begun.map_err(|cause| self.stopped_by(cause))?.unwrap_or_default();
        let (session, resource, waits) = (self.connection().conn.id(), Arc::clone(self.resource()), self.waits.clone());
        tokio::select! {
            done = self.run_all(statements, time) => done,
            never = watch_for_locks(&resource, session, begun, &waits) => match never {},
        }
    }

    async fn finish(mut self: Box<Self>, id: GlobalId, is_early: bool) -> Result<Finished, BranchFailure> {
        let pool = Arc::clone(&self.pool);
        let begins_within = self.is_due.then(|| self.until.saturating_duration_since(Instant::now()));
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
