//! Runs a trigger's statements in a PostgreSQL branch. Consecutive statements that are already prepared are pipelined.

use std::collections::BTreeMap;
use std::sync::Arc;

use handfast_db::sql::{Dialect, Nature, check};
use handfast_db::{Bound, Fault, JsonRows, Stopped, Time};
use handfast_protocol::GlobalId;
use tokio_postgres::Statement;
use tokio_postgres::types::ToSql;

use super::{PostgresBranch, PostgresStatementError};
use crate::client::blocked::watch_for_locks;
use crate::client::end::{EndFailure, is_of_statement, judge};
use crate::client::execution::{Execution, OwnProgress, Plan, execute_all};
use crate::client::fault::{CONFLICTS, StatementStage, is_of_schema};
use crate::client::statement_errors::is_statement_error;
use crate::values::Query;

/// Limits lock waits to half of the statement's time, so that they fail before the statement times out. The session's
/// own limits still apply.
const WAIT_LESS_FOR_LOCKS: &str = "\
    select set_config('lock_timeout', longest::text, true) from ( \
        select greatest(1, ceil(min(span)))::int8 as longest from ( \
            select 0.5 * $1::int8 as span union all \
            select case name when 'lock_timeout' then 1 else 0.5 end * setting::numeric from pg_catalog.pg_settings \
            where name in ('lock_timeout', 'statement_timeout', 'transaction_timeout') \
        and setting <> '0') as spans) as limits";

/// Runs now, within the time of the statements, the checks that they deferred to the commit.
const DO_WHAT_IS_DEFERRED: &str = "set constraints all immediate";

/// The statements that earlier messages of a batch have run, by their SQL. The connection forgets its own at each
/// command such as SET.
pub(super) type Repeated = BTreeMap<String, Statement>;

impl PostgresBranch {
    /// Returns the session's backend process id, which is queried before the transaction begins.
    async fn session(&mut self) -> Result<i32, PostgresStatementError> {
        self.is_running = true;
        let response = self.connection().client().query_typed_one("select pg_catalog.pg_backend_pid()", &[]).await;
        self.is_running = false;
        let resource = self.name();
        response.map(|row| row.get(0)).map_err(|cause| self.fail(PostgresStatementError::Database { resource, cause }))
    }

    /// Runs the statements of one message.
    pub(super) async fn run_alone(
        &mut self,
        statements: &[Bound<'_>],
        time: Time,
        rows: Option<&mut JsonRows>,
    ) -> Result<(), Stopped> {
        if !time.is_careful {
            return self.run_all(statements, time, None, rows).await;
        }
        let session = self.session().await.map_err(|error| self.stopped(None, &error))?;
        let (resource, waits) = (Arc::clone(self.connection().resource()), self.waits.clone());
        tokio::select! {
            done = self.run_all(statements, time, None, rows) => done,
            never = watch_for_locks(&resource, session, &waits) => match never {},
        }
    }

    pub(super) async fn run_all(
        &mut self,
        statements: &[Bound<'_>],
        time: Time,
        repeated: Option<Repeated>,
        rows: Option<&mut JsonRows>,
    ) -> Result<(), Stopped> {
        let queries = self.start_run(statements, time).await?;
        self.run_queries(statements, &queries, time, repeated, rows).await
    }

    /// Sends the whole transaction at once, if it is a last resource's and all of its statements can be pipelined.
    /// Otherwise it only runs the statements.
    pub(super) async fn run_and_commit(
        &mut self,
        id: GlobalId,
        statements: &[Bound<'_>],
        is_batch: bool,
        time: Time,
    ) -> Result<(), Stopped> {
        let queries = self.start_run(statements, time).await?;
        let executions = statements.iter().zip(&queries).map(|(bound, (query, _))| self.execution(query, bound, None));
        let executions: Option<Vec<_>> = executions.collect();
        let can_commit = self.connection().resource().kind.is_last_resource();
        let Some(executions) = executions.filter(|executions| can_commit && !executions.is_empty()) else {
            return self.run_queries(statements, &queries, time, is_batch.then(Repeated::new), None).await;
        };
        let Err(error) = self.run_pipelined(&executions, is_batch, Some(id)).await else { return Ok(()) };
        Err(self.classified(statements, &queries, &error).await)
    }

    /// Returns the SQL of each statement, and whether that was chosen for an earlier message.
    async fn start_run(&mut self, statements: &[Bound<'_>], time: Time) -> Result<Vec<(Arc<Query>, bool)>, Stopped> {
        self.finished = 0;
        if !self.connection_mut().buffers.may_grow_for(statements) {
            self.connection_mut().mark_used_otherwise();
        }
        let pool = Arc::clone(&self.pool);
        let mut queries = Vec::with_capacity(statements.len());
        for bound in statements {
            queries.push(pool.queries.find(self, bound).await);
        }
        if self.is_due && self.first_failure().is_none() {
            self.is_running = true;
            let ensured = self.ensure_types(statements, &queries, time).await;
            self.is_running = false;
            if let Err(cause) = ensured {
                let error = self.fail(PostgresStatementError::Database { resource: self.name(), cause });
                return Err(self.stopped(None, &error));
            }
        }
        Ok(queries)
    }

    /// Keeps the statements from running with the types of columns that have been altered since (P149). Without type
    /// checks, they are prepared anew inside the transaction. A command needs that, because it may have to precede
    /// the first query or lock, and so does a careful run, which limits its waits first.
    async fn ensure_types(
        &mut self,
        statements: &[Bound<'_>],
        queries: &[(Arc<Query>, bool)],
        time: Time,
    ) -> Result<(), tokio_postgres::Error> {
        let connection = self.connection_mut();
        let is_plain =
            statements.iter().all(|bound| check(Dialect::Postgres, &bound.statement.sql) == Ok(Nature::Rows));
        if is_plain && !time.is_careful {
            let mut checks = connection.type_checks.of(statements);
            if checks.is_none() {
                let forms = queries.iter().map(|(query, _)| query.sql.as_str()).collect();
                Box::pin(connection.add_type_checks(statements, forms)).await;
                checks = connection.type_checks.of(statements);
            }
            if let Some(checks) = checks {
                connection.due_checks = checks;
                return Ok(());
            }
        }
        connection.forget_statements();
        self.is_due = false;
        self.connection().begin().await
    }

    async fn run_queries(
        &mut self,
        statements: &[Bound<'_>],
        queries: &[(Arc<Query>, bool)],
        time: Time,
        mut repeated: Option<Repeated>,
        mut rows: Option<&mut JsonRows>,
    ) -> Result<(), Stopped> {
        // A pipeline discards rows.
        let for_pipeline =
            if time.is_careful { 0 } else { statements.len().saturating_sub(usize::from(rows.is_some())) };
        while self.finished < statements.len() {
            let rest = statements.iter().zip(queries).take(for_pipeline).skip(self.finished);
            let executions: Vec<_> =
                rest.map_while(|(bound, (query, _))| self.execution(query, bound, repeated.as_ref())).collect();
            let done = if executions.is_empty() {
                let rows = rows.take_if(|_| self.finished + 1 == statements.len());
                self.run_query(&queries[self.finished].0, &statements[self.finished], time, repeated.as_mut(), rows)
                    .await
            } else {
                self.run_pipelined(&executions, repeated.is_some(), None).await
            };
            if let Err(error) = done {
                return Err(self.classified(statements, queries, &error).await);
            }
        }
        if time.is_careful {
            let done = self.execute_patiently(DO_WHAT_IS_DEFERRED, &[], time, None).await;
            done.map_err(|error| self.stopped(None, &error))?;
        }
        Ok(())
    }

    /// Returns `None` if the statement cannot be pipelined, because it has to be prepared first.
    fn execution<'a>(
        &self,
        query: &'a Query,
        bound: &'a Bound<'a>,
        repeated: Option<&Repeated>,
    ) -> Option<Execution<'a>> {
        let (statement, stage) = match self.connection().prepared(&query.sql) {
            Some(statement) if check(Dialect::Postgres, &query.sql) == Ok(Nature::Rows) => {
                (statement, StatementStage::RanFromBefore)
            }
            _ => (repeated?.get(&query.sql)?, StatementStage::Ran),
        };
        let can_run = statement.params().len() == query.parameters() && self.first_failure().is_none();
        can_run.then(|| Execution { statement: statement.clone(), stage, query, bound })
    }

    /// `commits`: the transaction may commit with this id in the same round trip. If its COMMIT may have run, the
    /// result is `Ok`, and the outcome is in `self.ended`.
    async fn run_pipelined(
        &mut self,
        executions: &[Execution<'_>],
        is_batch: bool,
        commits: Option<GlobalId>,
    ) -> Result<(), PostgresStatementError> {
        self.is_running = true;
        let shares_sync = self.connection().shares_sync() && !(is_batch && self.pool.has_cancelled());
        if self.is_due && shares_sync {
            self.connection_mut().prepare_own_statements().await;
        }
        let (is_due, first) = (std::mem::take(&mut self.is_due), self.finished);
        let connection = self.connection.as_ref().expect("only into_connection and drop take it");
        let (plan, is_due) = match connection.own_statements().filter(|_| is_due && shares_sync) {
            Some(own) => {
                // This remains if the caller stops waiting.
                self.ended = commits.map(|_| Err(EndFailure::Odd));
                (Plan::Transaction { own, checks: &connection.due_checks, commits }, false)
            }
            None => (Plan::Work { shares_sync }, is_due),
        };
        let mut own = OwnProgress::default();
        let work = execute_all(connection.client(), plan, executions, (&mut self.finished, &mut own));
        let result = connection.do_within(is_due, work).await;
        self.ended = None;
        let is_lost = result.as_ref().is_err_and(|error| !is_of_statement(error));
        // After a statement that PostgreSQL has refused, it skips everything up to the `Sync`, and so the COMMIT (P6).
        if let Some(rows) = own.end.filter(|_| is_lost || self.finished == first + executions.len()) {
            if is_lost {
                self.pool.idle.close_idle();
            }
            (self.ended, self.is_running) = (Some(judge(connection, result, &rows)), false);
            return Ok(());
        }
        if own.unbegun > 0 {
            // A function may have deallocated the session's statements.
            self.connection_mut().mark_used_otherwise();
        }
        // If BEGIN has failed, statements with their own `Sync` may all have succeeded.
        let last = (self.finished - first).min(executions.len() - 1);
        if result.is_err() {
            self.finished = first + last;
        }
        let Execution { statement, stage, query, bound } = &executions[last];
        let values = query.values(&bound.values);
        self.stage = *stage;
        self.conclude(result, statement, &values.iter().map(|value| value as _).collect::<Vec<_>>())
    }

    /// Classifies the failure of the first statement that has not finished.
    async fn classified(
        &self,
        statements: &[Bound<'_>],
        queries: &[(Arc<Query>, bool)],
        error: &PostgresStatementError,
    ) -> Stopped {
        let (bound, (query, was_known)) = (&statements[self.finished], &queries[self.finished]);
        let mut stopped = self.stopped(Some(self.finished), error);
        if self.is_statement_error(bound, query, error).await {
            stopped.fault = Fault::Statement;
        }
        if let PostgresStatementError::Database { cause, .. } = error
            && cause.as_db_error().is_some_and(is_of_schema)
        {
            match stopped.fault {
                Fault::Message | Fault::Unlisted => stopped.fault = Fault::Ambiguous,
                // A table was altered, so each idle connection would fail a transaction too.
                Fault::World | Fault::Cut => {
                    self.pool.queries.forget();
                    self.pool.idle.close_idle();
                }
                _ => {}
            }
        }
        // The tables may have changed since its SQL was chosen.
        if *was_known && stopped.fault == Fault::Statement {
            self.pool.queries.forget();
            stopped.fault = Fault::World;
        }
        stopped
    }

    async fn is_statement_error(&self, bound: &Bound<'_>, query: &Query, error: &PostgresStatementError) -> bool {
        match error {
            // The statement has a parameter where PostgreSQL does not allow one.
            PostgresStatementError::Parameters { .. } => true,
            // An error from parsing can be classified directly.
            PostgresStatementError::Database { cause, .. } if self.stage != StatementStage::Read => {
                let Some(db_error) = cause.as_db_error() else { return false };
                is_statement_error(self.connection().resource(), bound.statement, query, db_error).await
            }
            _ => false,
        }
    }

    async fn run_query(
        &mut self,
        query: &Query,
        bound: &Bound<'_>,
        time: Time,
        repeated: Option<&mut Repeated>,
        rows: Option<&mut JsonRows>,
    ) -> Result<(), PostgresStatementError> {
        let values = query.values(&bound.values);
        let given: Vec<&(dyn ToSql + Sync)> = values.iter().map(|value| value as _).collect();
        self.execute_patiently(&query.sql, &given, time, rows).await?;
        self.finished += 1;
        if let (Some(repeated), Some(statement)) = (repeated, self.connection().prepared(&query.sql)) {
            repeated.insert(query.sql.clone(), statement.clone());
        }
        Ok(())
    }

    async fn execute_patiently(
        &mut self,
        sql: &str,
        given: &[&(dyn ToSql + Sync)],
        time: Time,
        rows: Option<&mut JsonRows>,
    ) -> Result<(), PostgresStatementError> {
        if time.is_careful {
            let millis = i64::try_from(time.left().as_millis()).unwrap_or(i64::MAX);
            self.query_one(WAIT_LESS_FOR_LOCKS, &[&millis]).await?;
        }
        match rows {
            Some(rows) => self.collect(sql, given, rows).await,
            None => self.execute(sql, given).await.map(drop),
        }
    }

    pub(super) fn stopped(&self, index: Option<usize>, error: &PostgresStatementError) -> Stopped {
        let is_conflict = matches!(error, PostgresStatementError::Database { cause, .. }
            if cause.code().is_some_and(|state| CONFLICTS.contains(&state.code())));
        Stopped { is_conflict, ..Stopped::new(index, self.fault().unwrap_or(Fault::World), error.words()) }
    }
}
