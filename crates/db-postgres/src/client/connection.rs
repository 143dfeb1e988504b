//! A client's connection to PostgreSQL. It is verified when opened (P3), and pooled or closed when its transaction
//! ends.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryStreamExt;
use futures_util::future::{join, join_all, join3};
use handfast_db::limits::{DATABASE_COMMIT_WITHIN, DATABASE_CONNECT_WITHIN, FILED_USER_AGE_MAX, STATEMENTS_KEPT_MAX};
use handfast_db::{Bound, Buffers, Idle, JoinError, Secrets};
use handfast_protocol::{Gtrid, Resource, ResourceKind, ResourceName, marker};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error, SimpleQueryMessage, SimpleQueryRow, Statement};

use super::execution::OwnStatements;
use super::type_checks::TypeChecks;
use crate::connect::{
    Canceller, ConnectError, Connected, Notices, Pooled, Target, config_of, connect, dropped_option, is_pooled,
    is_proxied,
};
use crate::limits::{IDLE_CONNECTION_AGE_MAX, IDLE_GRACE};
use crate::own_sql;

/// Makes a backend that waits for a lock notice that its client is gone. Otherwise restarted clients can fill all
/// connection slots behind a prepared transaction, and the coordinator cannot connect to end it. PostgreSQL 13 lacks the
/// setting.
const CHECK_CONNECTION: &str = "\
    SELECT pg_catalog.set_config('client_connection_check_interval', '1s', false) \
    WHERE pg_catalog.current_setting('client_connection_check_interval', true) = '0'";

/// Makes PostgreSQL notice within two minutes that this host is gone. Its timeouts do not end a pipeline that was sent
/// in part, which would keep its locks for the two hours of the system's default.
const KEEPALIVES: &str = "\
    SELECT pg_catalog.set_config('tcp_keepalives_idle', '60', false), \
    pg_catalog.set_config('tcp_keepalives_interval', '10', false), \
    pg_catalog.set_config('tcp_keepalives_count', '6', false) \
    WHERE pg_catalog.current_setting('tcp_keepalives_idle') = '7200'";

/// `DISCARD ALL` would also remove the statements that the driver and Handfast have prepared.
const RESET: &str = "\
    CLOSE ALL; RESET SESSION AUTHORIZATION; RESET ROLE; RESET ALL; UNLISTEN *; \
    SELECT pg_catalog.pg_advisory_unlock_all(); DISCARD TEMP; DISCARD SEQUENCES";

/// Also works in a transaction that has failed. No later statement can commit by itself, even if the second part fails.
const END_SESSION: &str = "ROLLBACK AND CHAIN; SELECT pg_catalog.pg_terminate_backend(pg_catalog.pg_backend_pid())";

/// The name of the prepared marker statement in sessions that Handfast opens.
pub const MARK: &str = "handfast_mark";

#[derive(Debug)]
pub struct PostgresConnection {
    resource: Arc<Resource>,
    client: Arc<Client>,
    /// The connection's I/O task. Aborting it closes the socket immediately, even during a request.
    driver: Option<AbortHandle>,
    canceller: Arc<Canceller>,
    /// The statements of a pipeline can share one `Sync`.
    shares_sync: bool,
    /// Whether the session is read-only outside the transactions that Handfast begins. Behind a proxy it is not,
    /// because a reload of a pooler would pass that setting to its other clients.
    is_read_only: bool,
    /// Empty for a lent connection, whose notices go to the application.
    pub notices: Notices,
    /// Returns a lent connection to the application. `None` for other connections.
    lent: Option<oneshot::Sender<Client>>,
    statements: BTreeMap<String, Statement>,
    own_statements: Option<OwnStatements>,
    pub(super) type_checks: TypeChecks,
    /// The type checks that follow the BEGIN of the current transaction.
    pub(super) due_checks: Vec<Statement>,
    /// A procedure has run, so the next transaction needs [`Self::reset`].
    pub(super) has_called: bool,
    /// SQL that restores the user with which the session was verified, undoing any `SET ROLE`.
    own_user: String,
    /// The session's own `idle_in_transaction_session_timeout`, unless it is off.
    idle_limit: Option<Duration>,
    /// The time at which the transaction that has the connection stops waiting.
    pub(super) until: Option<Instant>,
    /// The session only read and wrote rows, so the next transaction finds it like a new one.
    is_clean: bool,
    pub buffers: Buffers,
    idle_since: Instant,
    /// Set if a secret file has chosen the user.
    reused_until: Option<Instant>,
}

impl PostgresConnection {
    pub async fn connect(resource: &Arc<Resource>) -> Result<PostgresConnection, JoinError> {
        let name = &resource.name;
        let mut config = config_of(&resource.address).map_err(|cause| JoinError::Address(cause.into()))?;
        if config.get_application_name().is_none() {
            config.application_name(format!("handfast {name}"));
        }
        let Resource { address, passwords, .. } = &**resource;
        let target = Target { resource: name, address, config: &config, passwords: *passwords, needs_user: true };
        let secrets = Secrets::from_environment();
        let connected = connect(target, &secrets, DATABASE_CONNECT_WITHIN).await;
        // The task ends when the client is dropped or the connection breaks. Every later call reports a broken
        // connection.
        let connected = connected.map_err(|error| not_connected(name, error))?;
        let shares_sync = connected.turn_filter_on();
        let Connected { client, io, tls, notices, socket, .. } = connected;
        let mut connection = PostgresConnection::new(resource, client, Some(io.abort_handle()), None);
        (connection.canceller, connection.notices) = (Arc::new(Canceller { tls, socket }), notices);
        connection.shares_sync = shares_sync;
        connection.reused_until =
            config.get_user().is_none_or(str::is_empty).then(|| Instant::now() + FILED_USER_AGE_MAX);
        let is_proxied = is_proxied(&connection.client).await.map_err(database)?;
        if is_proxied && Box::pin(is_pooled(&connection.client, target, &secrets, 1)).await.map_err(database)? {
            return Err(JoinError::Database(format!("{Pooled}; {}", Pooled::REMEDY).into()));
        }
        if let Some(dropped) = dropped_option(&connection.client, &config).await.map_err(database)? {
            return Err(JoinError::Database(dropped.into()));
        }
        connection.is_read_only = !is_proxied;
        connection.check().await?;
        let set = own_sql::prepare_mark(&resource.table(marker::OUTCOME_TABLE));
        connection.configure(&set).await.map_err(database)?;
        Ok(connection)
    }

    async fn configure(&self, sql: &str) -> Result<(), Error> {
        let sql = if self.is_read_only { &format!("{sql}; {}", own_sql::READ_ONLY) } else { sql };
        let run = |sql| self.client.batch_execute(sql);
        // A server on Windows refuses the last two, and a broken connection fails its next statement.
        join3(run(sql), run(CHECK_CONNECTION), run(KEEPALIVES)).await.0
    }

    /// Removes what a procedure may have left in the session, such as a temporary table or a setting.
    pub(super) async fn reset(mut self) -> Option<PostgresConnection> {
        if std::mem::take(&mut self.has_called) {
            self.forget_statements();
            if !matches!(timeout(DATABASE_CONNECT_WITHIN, Box::pin(self.configure(RESET))).await, Ok(Ok(()))) {
                self.abort();
                return None;
            }
        }
        Some(self)
    }

    /// Takes the application's own connection.
    pub async fn lend(
        resource: &Arc<Resource>,
        client: Client,
        back: oneshot::Sender<Client>,
    ) -> Result<PostgresConnection, JoinError> {
        let mut connection = PostgresConnection::new(resource, client, None, Some(back));
        connection.check().await?;
        connection.own_user = connection.lent_user().await?;
        Ok(connection)
    }

    fn new(
        resource: &Arc<Resource>,
        client: Client,
        driver: Option<AbortHandle>,
        lent: Option<oneshot::Sender<Client>>,
    ) -> PostgresConnection {
        PostgresConnection {
            resource: Arc::clone(resource),
            client: Arc::new(client),
            driver,
            canceller: Arc::default(),
            shares_sync: false,
            is_read_only: false,
            notices: Notices::default(),
            lent,
            statements: BTreeMap::new(),
            own_statements: None,
            type_checks: TypeChecks::default(),
            due_checks: Vec::new(),
            has_called: false,
            own_user: own_sql::OWN_USER.to_owned(),
            idle_limit: None,
            until: None,
            is_clean: true,
            buffers: Buffers::default(),
            idle_since: Instant::now(),
            reused_until: None,
        }
    }

    /// The statements that make a lent session act as it did when it was lent, until the transaction ends. Afterwards the
    /// application finds the session as it left it. Only the user that prepared a branch can commit it, and the coordinator has
    /// to do that. So a two-phase resource refuses a user that the coordinator cannot act as.
    async fn lent_user(&self) -> Result<String, JoinError> {
        let registered = config_of(&self.resource.address).ok().and_then(|config| config.get_user().map(literal));
        let sql = format!(
            "SELECT pg_catalog.quote_literal(session_user), \
             pg_catalog.quote_literal(pg_catalog.current_setting('role')), current_user, \
             (SELECT pg_catalog.pg_has_role(oid, current_user, 'MEMBER') FROM pg_catalog.pg_roles WHERE rolname = {})",
            registered.as_deref().unwrap_or("NULL")
        );
        let run = self.run(&sql).await;
        run.result.map_err(database)?;
        let Some((session, role, user, can_finish)) =
            run.row.as_ref().and_then(|row| Some((row.get(0)?, row.get(1)?, row.get(2)?, row.get(3))))
        else {
            return Err(JoinError::Broken);
        };
        if self.resource.kind == ResourceKind::PostgresTwoPhase && can_finish == Some("f") {
            return Err(JoinError::OtherUser { user: user.to_owned() });
        }
        Ok(format!("SET LOCAL SESSION AUTHORIZATION {session}; SET LOCAL ROLE {role}"))
    }

    /// Checks that this is the registered database (P3), that it takes writes, and that no transaction is open. If none is open,
    /// the transaction of this statement began together with it.
    async fn check(&mut self) -> Result<(), JoinError> {
        let sql = format!(
            "SELECT (SELECT resource_id::text FROM {}), pg_catalog.pg_is_in_recovery() \
             OR pg_catalog.current_setting('transaction_read_only') = 'on', \
             pg_catalog.transaction_timestamp() = pg_catalog.statement_timestamp(), \
             pg_catalog.date_part('epoch', pg_catalog.current_setting('idle_in_transaction_session_timeout')::interval)",
            self.resource.table(marker::RESOURCE_TABLE)
        );
        let wrong = |found| JoinError::Wrong { expected: self.resource.id, found };
        let run = self.run(&sql).await;
        let row = match run.result {
            Ok(()) => run.row,
            Err(error) => {
                return Err(match error.code() {
                    Some(&SqlState::UNDEFINED_TABLE | &SqlState::INVALID_SCHEMA_NAME) => wrong(None),
                    Some(&SqlState::IN_FAILED_SQL_TRANSACTION) => JoinError::TransactionOpen,
                    _ => database(error),
                });
            }
        };
        let Some(row) = row else {
            return Err(JoinError::Broken);
        };
        match row.get(0) {
            Some(found) if found == self.resource.id.to_string() => {}
            found => return Err(wrong(found.map(str::to_owned))),
        }
        if row.get(1) != Some("f") {
            return Err(JoinError::ReadOnly);
        }
        if row.get(2) != Some("t") {
            return Err(JoinError::TransactionOpen);
        }
        let seconds = row.get(3).and_then(|seconds| seconds.parse().ok()).filter(|seconds| *seconds > 0.0);
        self.idle_limit = seconds.map(Duration::from_secs_f64);
        Ok(())
    }

    /// Cancels the running statement over a separate connection.
    pub async fn cancel(&self) {
        cancel(&self.canceller, &self.client, &self.resource).await;
    }

    /// See [`handfast_db::DatabaseBranch::cut_off`]. The socket of a lent connection belongs to the application, so
    /// that session ends itself.
    pub fn cut_off(&self) -> impl Future<Output = ()> + use<> {
        let (canceller, client) = (Arc::clone(&self.canceller), Arc::clone(&self.client));
        let (driver, resource) = (self.driver.clone(), Arc::clone(&self.resource));
        async move {
            driver.iter().for_each(AbortHandle::abort);
            Box::pin(cancel(&canceller, &client, &resource)).await;
            timeout(DATABASE_CONNECT_WITHIN, client.batch_execute(END_SESSION)).await.ok();
        }
    }

    pub fn shares_sync(&self) -> bool {
        self.shares_sync
    }

    /// Prepares [`Self::own_statements`] once, if this session can use them. No transaction may be open, because a
    /// failure is ignored: the same statements then fail as text, where their error is classified.
    pub async fn prepare_own_statements(&mut self) {
        if self.own_statements.is_none() && self.shares_sync && self.is_plain() {
            self.own_statements = Box::pin(OwnStatements::prepare(&self.client, &self.resource)).await.ok();
        }
    }

    pub(super) fn own_statements(&self) -> Option<&OwnStatements> {
        self.own_statements.as_ref()
    }

    /// Begins a transaction, which the database ends if this process freezes (P243).
    pub async fn begin(&self) -> Result<(), Error> {
        let limit = self.until.map(|until| until.saturating_duration_since(Instant::now()) + IDLE_GRACE);
        let limit = limit.filter(|limit| self.idle_limit.is_none_or(|own| *limit < own));
        self.client.batch_execute(&own_sql::begin(limit)).await
    }

    /// Runs `work`, after BEGIN if `is_due`. A read-only session pipelines the two, because `work` cannot change a
    /// table there if BEGIN fails.
    pub async fn do_within<T>(&self, is_due: bool, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        if !is_due {
            return work.await;
        }
        let checks = join_all(self.due_checks.iter().map(|check| self.client.execute(check, &[])));
        let (checked, done) = if self.is_read_only {
            let (begun, checked, done) = join3(self.begin(), checks, work).await;
            begun.map(|()| (checked, done))?
        } else {
            self.begin().await?;
            join(checks, work).await
        };
        checked.into_iter().find_map(Result::err).map_or(done, Err)
    }

    /// Prepares the type checks that are missing. `forms` has the SQL with which each statement will run.
    pub(super) async fn add_type_checks(&mut self, statements: &[Bound<'_>], forms: Vec<&str>) {
        let older = std::mem::take(&mut self.statements);
        for (bound, sql) in statements.iter().zip(forms) {
            if !self.type_checks.has_failed
                && self.type_checks.lacks(bound)
                && let Some(statement) = self.type_checks.add(&self.client, bound, sql).await
                // The error of a statement from the cache is retried, so one that has just failed stays out of it.
                && older.contains_key(sql)
            {
                self.statements.insert(sql.to_owned(), statement);
            }
        }
    }

    pub(super) fn forget_statements(&mut self) {
        self.statements.clear();
    }

    /// The statement that inserts the marker row. It works only in the transaction that was begun. A plain session has it
    /// prepared. A lent session never had it, and other statements may have removed it. If a function removed it unseen, the
    /// examination of the branch finds out.
    pub fn marker_row(&self, gtrid: &Gtrid) -> String {
        let gtrid = literal(&format!("\\x{gtrid}"));
        if self.is_plain() {
            own_sql::execute_mark(&gtrid)
        } else {
            own_sql::mark(&self.resource.table(marker::OUTCOME_TABLE), &gtrid)
        }
    }

    /// Returns the two statements that restore the connection's own user before Handfast ends a transaction. A role
    /// that a user statement has assumed may lack privileges on the marker table, and the coordinator cannot commit a
    /// branch that another role has prepared.
    pub fn own_user(&self) -> &str {
        &self.own_user
    }

    /// Runs these statements in one message. If one fails, PostgreSQL skips the rest.
    pub async fn run(&self, sql: &str) -> Run {
        let mut run = Run { rows: Vec::new(), row: None, result: Ok(()) };
        let answers = match self.client.simple_query_raw(sql).await {
            Ok(answers) => answers,
            Err(error) => return Run { result: Err(error), ..run },
        };
        let mut answers = pin!(answers);
        loop {
            match answers.try_next().await {
                Ok(Some(SimpleQueryMessage::CommandComplete(rows))) => run.rows.push(rows),
                Ok(Some(SimpleQueryMessage::Row(row))) => run.row = Some(row),
                Ok(Some(_)) => {}
                Ok(None) => return run,
                Err(error) => return Run { result: Err(error), ..run },
            }
        }
    }

    pub fn client(&self) -> &Client {
        &self.client
    }

    pub fn resource(&self) -> &Arc<Resource> {
        &self.resource
    }

    /// Marks the connection as not reusable, because a statement may leave session state behind or deallocate prepared
    /// statements.
    pub fn mark_used_otherwise(&mut self) {
        self.is_clean = false;
        self.own_statements = None;
        self.statements.clear();
    }

    /// The statement, if this text was prepared before. The tables may have changed since.
    pub fn prepared(&self, sql: &str) -> Option<&Statement> {
        self.statements.get(sql)
    }

    /// Prepared once for each connection and text.
    pub async fn statement(&mut self, sql: &str) -> Result<Statement, tokio_postgres::Error> {
        if let Some(statement) = self.statements.get(sql) {
            return Ok(statement.clone());
        }
        let statement = Box::pin(self.client.prepare(sql)).await?;
        if self.statements.len() >= STATEMENTS_KEPT_MAX {
            // An application that generates new SQL each time fills the cache, which is then cleared.
            self.statements.clear();
        }
        self.statements.insert(sql.to_owned(), statement.clone());
        Ok(statement)
    }

    /// Whether the session is in its initial state, as far as is known.
    pub fn is_plain(&self) -> bool {
        self.is_clean && self.lent.is_none()
    }

    pub fn is_lent(&self) -> bool {
        self.lent.is_some()
    }

    pub fn is_broken(&self) -> bool {
        self.client.is_closed()
    }

    /// Releases a connection whose transaction has definitely ended. A lent connection goes back to the application;
    /// any other is returned if it is reusable.
    pub fn end(mut self) -> Option<PostgresConnection> {
        if let Some(back) = self.lent.take() {
            // If the application no longer waits for it, it is closed.
            drop(Arc::into_inner(self.client).map(|client| back.send(client)));
            return None;
        }
        self.idle_since = Instant::now();
        self.due_checks.clear();
        self.is_clean.then_some(self)
    }

    /// Rolls back, and ends it.
    pub async fn roll_back(mut self) -> Option<PostgresConnection> {
        // A statement may have failed because its plan is stale.
        self.type_checks = TypeChecks::default();
        self.statements.clear();
        match timeout(DATABASE_COMMIT_WITHIN, self.client.batch_execute("ROLLBACK")).await {
            Ok(Ok(())) => self.end(),
            Ok(Err(_)) | Err(_) => {
                self.abort();
                None
            }
        }
    }

    /// Ends it without waiting. The socket is closed, and the database rolls back. The application's own connection is rolled
    /// back and given back.
    pub fn discard(self, runtime: &Handle) {
        if self.lent.is_some() {
            runtime.spawn(self.roll_back());
        } else {
            self.abort();
        }
    }

    /// Closes the connection immediately, even during a request (P21).
    pub fn abort(self) {
        if let Some(driver) = self.driver {
            driver.abort();
        }
    }
}

impl Idle for PostgresConnection {
    fn fits(&self, resource: &Resource) -> bool {
        *self.resource == *resource
            && !self.is_broken()
            && self.idle_since.elapsed() < IDLE_CONNECTION_AGE_MAX
            && self.reused_until.is_none_or(|until| Instant::now() < until)
    }
}

async fn cancel(canceller: &Canceller, client: &Client, resource: &Resource) {
    if !matches!(timeout(DATABASE_CONNECT_WITHIN, canceller.cancel(client)).await, Ok(Ok(()))) {
        tracing::debug!(resource = %resource.name, "a statement could not be cancelled");
    }
}

fn database(cause: Error) -> JoinError {
    JoinError::Database(cause.into())
}

fn not_connected(resource: &ResourceName, error: ConnectError) -> JoinError {
    match error {
        ConnectError::Postgres { cause, ignored } => {
            if let Some(ignored) = ignored {
                tracing::warn!(%resource, "{ignored}");
            }
            database(cause)
        }
        // Callers classify the driver's own error, which cannot carry the other servers' causes.
        ConnectError::Several { causes, last } => {
            tracing::warn!(%resource, "no server of the database is usable: {causes}");
            not_connected(resource, *last)
        }
        ConnectError::TimedOut { within, .. } => JoinError::TimedOut { within },
        ConnectError::Unprotected(_)
        | ConnectError::Trust(_)
        | ConnectError::PasswordElsewhere(_)
        | ConnectError::SecretFile(_)
        | ConnectError::NoUser(_)
        | ConnectError::NoServer => JoinError::Withheld { reason: error.to_string() },
    }
}

/// The result of statements that were run together.
#[derive(Debug)]
pub struct Run {
    /// The number of rows that each statement changed or returned, as far as they were carried out.
    pub rows: Vec<u64>,
    /// The last row that was given.
    pub row: Option<SimpleQueryRow>,
    pub result: Result<(), Error>,
}

/// The text as an SQL literal. Its meaning does not depend on the session's setting for backslashes.
pub fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}
