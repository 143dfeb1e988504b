//! What the databases of sqlx have in common: a transaction that its timeout can end, and typed errors.

use std::any::Any;
use std::error::Error;
use std::sync::Arc;
use std::time::Instant;

use async_trait::async_trait;
use futures_util::future::{BoxFuture, FutureExt};
use handfast_db::limits::DATABASE_CONNECT_WITHIN;
use handfast_db::{CutOff, with_causes};
use handfast_wire::v1;
use handfast_wire::v1::database_error::Condition;
use sqlx::error::DatabaseError;
use sqlx::{AssertSqlSafe, ConnectOptions, Connection, Database, Executor, Pool, SqlSafeStr, raw_sql};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::JoinRequest;
use crate::EnlistError;
use crate::branch::joined::{JoinedBranch, OpenTransaction, Scripted};
use crate::error::{HandlerError, HandlerResult};
use crate::limits::ROLLBACK_AWAITED_FOR;

/// How a second connection ends a session. sqlx cannot close the socket of a connection that the application holds.
pub(super) struct Sessions<DB: Database> {
    /// A query for the session's name.
    pub identify: &'static str,
    pub read: fn(&DB::Row) -> sqlx::Result<String>,
    /// Gets the session's name, and the time at which that was read.
    pub kill: for<'c> fn(&'c mut DB::Connection, String, Instant) -> BoxFuture<'c, sqlx::Result<()>>,
}

/// A transaction of sqlx. The application's own `begin` on its connection therefore makes a savepoint.
struct Open<DB: Database> {
    db: sqlx::Transaction<'static, DB>,
    options: Arc<<DB::Connection as Connection>::Options>,
    session: Option<(&'static Sessions<DB>, String, Instant)>,
    /// The database refuses the library's `ROLLBACK`.
    is_xa: bool,
}

pub(super) async fn join<DB: Database>(
    pool: &Pool<DB>,
    JoinRequest { tx, name, isolation }: JoinRequest<'_>,
    names: (&'static str, &'static str),
    sessions: Option<&'static Sessions<DB>>,
) -> Result<(), EnlistError>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let (pool, runtime) = (pool.clone(), tx.runtime().clone());
    // A cancelled `begin` of sqlx can return its connection with the transaction open, so it gets a task of its own.
    let begin = move |scripted| {
        let (mut give, take) = oneshot::channel();
        runtime.clone().spawn(async move {
            let acquired = tokio::select! {
                acquired = pool.acquire() => acquired,
                () = give.closed() => return,
            };
            let opened = async { open(acquired?, pool.connect_options(), scripted, sessions, runtime).await };
            give.send(opened.await).ok();
        });
        async move { take.await? }
    };
    tx.join_pool(name, names, isolation, begin).await
}

async fn open<DB: Database>(
    mut connection: sqlx::pool::PoolConnection<DB>,
    options: Arc<<DB::Connection as Connection>::Options>,
    scripted: Scripted,
    sessions: Option<&'static Sessions<DB>>,
    runtime: Handle,
) -> Result<JoinedBranch, HandlerError>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let script = Arc::clone(&scripted.script);
    for sql in &script.settings {
        run::<DB>(&mut connection, sql).await.ok();
    }
    let db = sqlx::Transaction::begin(connection, Some(AssertSqlSafe(script.begin.join("; ")).into_sql_str())).await?;
    let mut branch = JoinedBranch::new(Open { db, options, session: None, is_xa: script.xa }, scripted, runtime);
    let open: &mut Open<DB> = (branch.open() as &mut dyn Any).downcast_mut().expect("it was made above");
    let identify = sessions.map(|sessions| sessions.identify.to_owned());
    let sql = script.open.iter().chain(&script.mark).cloned().chain(identify).collect::<Vec<_>>().join("; ");
    let rows = (&mut *open.db).fetch_all(raw_sql(AssertSqlSafe(sql))).await?;
    if let Some((sessions, row)) = sessions.zip(rows.last()) {
        open.session = Some((sessions, (sessions.read)(row)?, Instant::now()));
    }
    Ok(branch)
}

pub(super) fn run<'c, DB: Database>(db: &'c mut DB::Connection, sql: &str) -> BoxFuture<'c, sqlx::Result<()>>
where
    &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    db.execute(raw_sql(AssertSqlSafe(sql.to_owned()))).map(|result| result.map(drop)).boxed()
}

#[async_trait]
impl<DB: Database> OpenTransaction for Open<DB>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    fn connection(&mut self) -> &mut dyn Any {
        &mut *self.db
    }

    async fn execute(&mut self, sql: &str) -> HandlerResult {
        Ok(run::<DB>(&mut self.db, sql).await?)
    }

    /// sqlx keeps its own record of the transaction, so it gets an empty one to roll back.
    async fn execute_all(&mut self, statements: &[String], is_end: bool) -> HandlerResult {
        self.execute(&(statements.join("; ") + if is_end { "; BEGIN" } else { "" })).await
    }

    /// If the future of a nested `begin` is dropped, sqlx also rolls back the level above it. XA refuses that.
    fn has_ended(&self) -> bool {
        !self.is_xa && !self.db.is_in_transaction()
    }

    /// It takes no connection of the pool, which may have none left.
    fn cut_off(&self) -> Option<CutOff> {
        let ((sessions, session, seen), options) = (self.session.clone()?, Arc::clone(&self.options));
        Some(Box::pin(async move {
            let terminating = async {
                let mut second = options.connect().await?;
                (sessions.kill)(&mut second, session, seen).await?;
                second.close().await
            };
            let ended = timeout(DATABASE_CONNECT_WITHIN, Box::pin(terminating)).await;
            if let Err(error) = ended.unwrap_or_else(|elapsed| Err(sqlx::Error::Io(elapsed.into()))) {
                tracing::warn!(error = with_causes(&error), "cannot end the database session of a transaction");
            }
        }))
    }

    async fn interrupt(&mut self) {
        if timeout(ROLLBACK_AWAITED_FOR, self.db.ping()).await.is_err()
            && let Some(cut_off) = self.cut_off()
        {
            cut_off.await;
        }
    }

    async fn commit(self: Box<Self>) -> HandlerResult {
        Ok(self.db.commit().await?)
    }

    /// The pool closes a connection whose rollback fails.
    async fn roll_back(mut self: Box<Self>) {
        // Without a record of a transaction, sqlx would leave the empty one open.
        if self.db.is_in_transaction() {
            self.db.rollback().await.ok();
        } else {
            self.execute("ROLLBACK").await.ok();
        }
    }
}

/// Returns the database's response, if `error` is one. A transparent wrapper shows only the source of a `sqlx::Error`.
fn response<'e>(error: &'e (dyn Error + 'static)) -> Option<&'e (dyn DatabaseError + 'static)> {
    match error.downcast_ref::<sqlx::Error>() {
        Some(error) => error.as_database_error(),
        None => error.downcast_ref::<Box<dyn DatabaseError>>().map(Box::as_ref),
    }
}

/// Describes an error of sqlx for the server (P170).
pub(crate) fn cause_of(error: &(dyn Error + 'static)) -> Option<v1::DatabaseError> {
    let Some(response) = response(error) else {
        let condition = match error.downcast_ref()? {
            sqlx::Error::Io(_) | sqlx::Error::Tls(_) | sqlx::Error::PoolTimedOut | sqlx::Error::PoolClosed => {
                Condition::Connection
            }
            sqlx::Error::Encode(_) => Condition::BadValue,
            _ => return None,
        };
        return Some(v1::DatabaseError { condition: condition.into(), ..v1::DatabaseError::default() });
    };
    let of = |database: &str| v1::DatabaseError {
        database: database.to_owned(),
        message: response.message().to_owned(),
        ..v1::DatabaseError::default()
    };
    #[cfg(feature = "sqlx-postgres")]
    if let Some(error) = response.try_downcast_ref::<sqlx::postgres::PgDatabaseError>() {
        let (sqlstate, routine) = (error.code().to_owned(), error.routine().unwrap_or_default().to_owned());
        return Some(v1::DatabaseError { sqlstate, routine, ..of("postgres") });
    }
    #[cfg(feature = "sqlx-mysql")]
    if let Some(error) = response.try_downcast_ref::<sqlx::mysql::MySqlDatabaseError>() {
        return Some(v1::DatabaseError { number: error.number().to_string(), ..of("mysql") });
    }
    #[cfg(feature = "sqlx-sqlite")]
    if response.try_downcast_ref::<sqlx::sqlite::SqliteError>().is_some() {
        return Some(v1::DatabaseError { number: response.code()?.into_owned(), ..of("sqlite") });
    }
    None
}
