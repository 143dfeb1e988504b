//! Joins a pool of sqlx at PostgreSQL.

use futures_util::future::BoxFuture;
use sqlx::{PgConnection, PgPool, Postgres, Row};

use super::sqlx::{Sessions, join, run};
use super::{JoinRequest, Joinable, JoinableIsolated};
use crate::EnlistError;

/// A session's name is the statement that ends it, if it is still in this transaction. A role that the login has assumed
/// would not see when the login's transactions began.
const SESSIONS: Sessions<Postgres> = Sessions {
    identify: "SELECT pg_catalog.format('SET LOCAL ROLE NONE; SELECT pg_catalog.pg_terminate_backend(pid) \
               FROM pg_catalog.pg_stat_activity WHERE pid = %s AND xact_start = %L', \
               pg_catalog.pg_backend_pid(), pg_catalog.now())",
    read: |row| row.try_get(0),
    kill: |second, session, _| run::<Postgres>(second, &session),
};

impl JoinableIsolated for PgPool {}

impl Joinable for PgPool {
    type Connection = PgConnection;

    fn join<'a>(&'a self, request: JoinRequest<'a>) -> BoxFuture<'a, Result<(), EnlistError>> {
        Box::pin(join(self, request, ("postgres", "a pool for PostgreSQL"), Some(&SESSIONS)))
    }
}
