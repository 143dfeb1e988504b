//! Runs a trigger's statements in a MariaDB or MySQL branch.

use std::collections::BTreeSet;
use std::sync::Arc;

use handfast_db::{Bound, DatabaseBranch, Fault, Stopped, Time};
use mysql_async::prelude::Queryable;
use mysql_async::{Error, Params, Row};
use tokio::time::Instant;

use super::{MysqlBranch, MysqlStatementError};
use crate::client::auto_increment::exhausted;
use crate::client::blocked::{WAITS_BEGUN, watch_for_locks};
use crate::client::connection::MysqlConnection;
use crate::client::pipeline::is_command;
use crate::fault::{
    DATA_TRUNCATED, DEPEND_ON_VALUES, ENUM_COLUMNS, StatementStage, is_call_with_values, is_of_schema,
    is_statement_error, of_mysql,
};
use crate::run::read;
use crate::values::{self, Unfit};

/// Work that has met a lock is refused, and counts nothing. MySQL waits for a second at least ([`crate::client::blocked`]).
const WAIT_FOR_NO_LOCK: &str = "\
    SET SESSION innodb_lock_wait_timeout = IF(VERSION() LIKE '%MariaDB%', 0, 1), \
    SESSION lock_wait_timeout = IF(VERSION() LIKE '%MariaDB%', 0, 1)";

impl MysqlBranch {
    async fn carry_out_patiently(
        &mut self,
        sql: &str,
        params: Params,
        time: Time,
    ) -> Result<Vec<Row>, MysqlStatementError> {
        if time.is_careful {
            self.carry_out(WAIT_FOR_NO_LOCK, Params::Empty).await?;
        }
        self.carry_out(sql, params).await
    }

    /// Runs the statements of one message, and returns the rows of the last one.
    pub(super) async fn run_alone(&mut self, statements: &[Bound<'_>], time: Time) -> Result<Vec<Row>, Stopped> {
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

    async fn run_all(&mut self, statements: &[Bound<'_>], time: Time) -> Result<Vec<Row>, Stopped> {
        self.start(statements, time).await?;
        let mut rows = Vec::new();
        for bound in statements {
            rows = self.run_one(bound, time).await?;
            // These can make a temporary table, or choose another database.
            if matches!(bound.statement.words.first(), "CREATE" | "CALL" | "USE") {
                self.connection_mut().column_types.forget();
                self.look_up_columns(&statements[self.finished..]).await?;
            }
        }
        self.check_types(statements).await.map(|()| rows)
    }

    async fn check_types(&mut self, statements: &[Bound<'_>]) -> Result<(), Stopped> {
        self.is_running = true;
        let MysqlConnection { conn, column_types, .. } = self.connection_mut();
        let is_wrong = column_types.has_cut_wrongly(conn, statements).await;
        self.is_running = false;
        match is_wrong.map_err(|cause| self.stopped_by(cause))? {
            true => Err(Stopped::new(None, Fault::World, "the type of a column has changed".to_owned())),
            false => Ok(()),
        }
    }

    /// Sends consecutive statements that have names in one query ([`crate::client::pipeline`]). The others get their
    /// names at the end, because a PREPARE between two statements would change `ROW_COUNT()`.
    pub(super) async fn run_pipelined(&mut self, statements: &[Bound<'_>], time: Time) -> Result<(), Stopped> {
        // A command may return several results or end the transaction, so each needs its own check.
        if statements.iter().any(is_command) {
            return self.run_all(statements, time).await.map(drop);
        }
        self.start(statements, time).await?;
        let (mut unsent, bytes_max) = (String::new(), self.connection().pipeline_bytes_max());
        for bound in statements {
            if let Some(execution) = self.connection_mut().execution(bound) {
                unsent.extend([if unsent.is_empty() { "" } else { ";" }, &execution]);
                if unsent.len() >= bytes_max {
                    self.send(&mut unsent).await?;
                }
            } else {
                self.send(&mut unsent).await?;
                self.run_one(bound, time).await?;
            }
        }
        self.send(&mut unsent).await?;
        self.check_types(statements).await?;
        self.prepare_names().await
    }

    /// A session can prepare a statement that writes only inside a transaction.
    pub(super) async fn prepare_names(&mut self) -> Result<(), Stopped> {
        self.is_running = true;
        let MysqlConnection { conn, named, .. } = self.connection_mut();
        let prepared = named.prepare(conn).await;
        self.is_running = false;
        prepared.map_err(|cause| self.stopped_by(cause))
    }

    /// The server stops at the first statement that fails.
    async fn send(&mut self, unsent: &mut String) -> Result<(), Stopped> {
        if unsent.is_empty() {
            return Ok(());
        }
        self.is_running = true;
        let conn = &mut self.connection.as_mut().expect("only the end and drop take it").conn;
        let done = read(conn, unsent, &mut self.finished, &mut None).await;
        (self.is_running, self.last_response) = (false, Instant::now());
        unsent.clear();
        done.map_err(|cause| {
            let (resource, fault) = (self.resource().name.clone(), of_mysql(&cause, StatementStage::Ran));
            self.fail(MysqlStatementError::Database { resource, cause }, fault).stopped(Some(self.finished), fault)
        })
    }

    async fn run_one(&mut self, bound: &Bound<'_>, time: Time) -> Result<Vec<Row>, Stopped> {
        let index = Some(self.finished);
        if let Some((fault, why)) = self.connection().column_types.refusal(bound) {
            return Err(Stopped::new(index, fault, why));
        }
        let unfit = |unfit: Unfit| Stopped::new(index, Fault::Message, unfit.to_string());
        let (sql, given) = values::query(bound, |source| self.connection().column_types.get(source)).map_err(unfit)?;
        let (size, most) = (values::size(&sql, &given), self.connection().packet_max);
        if size >= most {
            return Err(unfit(Unfit::TooLarge { size, most }));
        }
        let error = match self.carry_out_patiently(&sql, Params::Positional(given), time).await {
            Ok(rows) => {
                self.finished += 1;
                return Ok(rows);
            }
            Err(error) => error,
        };
        let (fault, words) = (self.fault().unwrap_or(Fault::World), error.words());
        let MysqlStatementError::Database { cause, .. } = &error else { return Err(error.stopped(index, fault)) };
        if let Some(remedy) = exhausted(&mut self.connection_mut().conn, bound, cause).await {
            return Err(Stopped::new(index, Fault::World, format!("{words}: {remedy}")));
        }
        let fault = match fault {
            // The error handler of a procedure rolls back only for some values.
            Fault::Statement if error.is_refused_in_xa() && is_call_with_values(bound.statement) => Fault::Message,
            Fault::Statement if self.takes(&sql, &values::neutral(bound.statement)).await => Fault::Message,
            _ if is_statement_error(bound.statement, cause) => Fault::Statement,
            Fault::Message | Fault::Unlisted if self.is_ambiguous(cause).await => Fault::Ambiguous,
            fault => fault,
        };
        let MysqlConnection { conn, column_types, .. } = self.connection_mut();
        let blames_message = matches!(fault, Fault::Message | Fault::Unlisted);
        if blames_message && column_types.was_incomplete(conn, bound.statement).await {
            // With its type the value may fit, so the first such failure does not count.
            return Err(Stopped::new(index, Fault::Cut, words));
        }
        Err(error.stopped(index, fault))
    }

    /// Whether the schema lacks something that the message's values select (P122).
    async fn is_ambiguous(&mut self, cause: &Error) -> bool {
        let Error::Server(error) = cause else { return false };
        if error.code == DATA_TRUNCATED {
            let column = error.message.split('\'').nth(1).unwrap_or_default();
            let MysqlConnection { conn, column_types, .. } = self.connection_mut();
            return match column_types.is_enum(column) {
                Some(is_enum) => is_enum,
                None => {
                    conn.query::<String, _>(ENUM_COLUMNS).await.is_ok_and(|all| all.iter().any(|name| name == column))
                }
            };
        }
        DEPEND_ON_VALUES.contains(&error.code) && is_of_schema(cause)
    }

    /// Looks up the columns of all statements in advance, because a query between two statements would change
    /// `ROW_COUNT()`.
    async fn look_up_columns(&mut self, statements: &[Bound<'_>]) -> Result<(), Stopped> {
        // A batch repeats the statements for each message.
        let mut seen = BTreeSet::new();
        for bound in statements {
            if !seen.insert(&bound.statement.sql) {
                continue;
            }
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
        if !self.connection_mut().buffers.may_grow_for(statements) {
            self.connection_mut().mark_used_otherwise();
        }
        // A check follows each command, and a careful run puts a command before each statement.
        let commands = statements.iter().filter(|bound| is_command(bound)).count();
        let checks = commands + if time.is_careful { statements.len() } else { 0 };
        let is_due = std::mem::take(&mut self.is_due);
        self.finished = 0;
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
        Stopped::new(None, Fault::World, error.words())
    }

    /// Whether the message's values caused the rejection, which is the case if the database accepts the statement with
    /// neutral values.
    async fn takes(&mut self, refused: &str, neutral: &str) -> bool {
        let conn = &mut self.connection_mut().conn;
        refused != neutral && conn.prep(refused).await.is_err() && conn.prep(neutral).await.is_ok()
    }
}
