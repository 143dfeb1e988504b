//! Joins a pool of sqlx, and reads its errors.

use std::any::Any;
use std::error::Error;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::future::{BoxFuture, FutureExt};
use handfast_wire::v1;
use handfast_wire::v1::database_error::Condition;
use sqlx::error::DatabaseError;
use sqlx::pool::PoolConnection;
use sqlx::{AssertSqlSafe, Connection, Database, Executor, Pool, SqlSafeStr, raw_sql};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::{JoinRequest, Joinable, JoinableIsolated};
use crate::EnlistError;
use crate::branch::joined::{JoinedBranch, OpenTransaction, Scripted};
use crate::error::{HandlerError, HandlerResult};

/// A transaction of sqlx. The application's own `begin` on its connection therefore makes a savepoint.
struct Open<DB: Database> {
    db: sqlx::Transaction<'static, DB>,
    /// SQLite refuses each commit for as long as this exists.
    guard: Option<Arc<()>>,
    /// The database refuses the library's `ROLLBACK`.
    is_xa: bool,
}

impl<DB: Database> JoinableIsolated for Pool<DB> where for<'c> &'c mut DB::Connection: Executor<'c, Database = DB> {}

impl<DB: Database> Joinable for Pool<DB>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    type Connection = DB::Connection;

    fn join<'a>(&'a self, request: JoinRequest<'a>) -> BoxFuture<'a, Result<(), EnlistError>> {
        let JoinRequest { tx, name, isolation } = request;
        let (pool, runtime) = (self.clone(), tx.runtime().clone());
        // A cancelled `begin` of sqlx can return its connection with the transaction open, so it gets a task of its own.
        let begin = move |scripted| {
            let (mut give, take) = oneshot::channel();
            runtime.clone().spawn(async move {
                let acquired = tokio::select! {
                    acquired = pool.acquire() => acquired,
                    () = give.closed() => return,
                };
                give.send(async { open(acquired?, scripted, runtime).await }.await).ok();
            });
            async move { take.await? }
        };
        let database = DB::URL_SCHEMES.first().copied().unwrap_or("an unknown database");
        Box::pin(tx.join_pool(name, database, isolation, begin))
    }
}

async fn open<DB: Database>(
    mut connection: PoolConnection<DB>,
    scripted: Scripted,
    runtime: Handle,
) -> Result<JoinedBranch, HandlerError>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let (script, guard) = (Arc::clone(&scripted.script), Arc::new(()));
    for sql in &script.settings {
        run::<DB>(&mut connection, sql).await.ok();
    }
    #[cfg(feature = "sqlx-sqlite")]
    if let Some(db) = (&mut *connection as &mut (dyn Any + Send)).downcast_mut::<sqlx::SqliteConnection>() {
        // Unlike the script's guard, it needs no foreign keys, and also refuses the statements that follow a rollback.
        let guard = Arc::downgrade(&guard);
        db.lock_handle().await?.set_commit_hook(move || guard.strong_count() == 0);
    }
    let db = sqlx::Transaction::begin(connection, Some(AssertSqlSafe(script.begin.join("; ")).into_sql_str())).await?;
    let mut branch = JoinedBranch::new(Open { db, guard: Some(guard), is_xa: script.xa }, scripted, runtime);
    branch.open().execute_all(&[script.open.as_slice(), &script.mark].concat(), false).await?;
    Ok(branch)
}

fn run<'c, DB: Database>(db: &'c mut DB::Connection, sql: &str) -> BoxFuture<'c, sqlx::Result<()>>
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
        self.guard.take_if(|_| is_end);
        self.execute(&(statements.join("; ") + if is_end { "; BEGIN" } else { "" })).await
    }

    /// If the future of a nested `begin` is dropped, sqlx also rolls back the level above it. XA refuses that.
    fn has_ended(&self) -> bool {
        !self.is_xa && !self.db.is_in_transaction()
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
