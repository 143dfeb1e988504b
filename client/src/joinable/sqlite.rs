//! Joins a pool of sqlx at SQLite.

use futures_util::future::BoxFuture;
use sqlx::{SqliteConnection, SqlitePool};

use super::sqlx::join;
use super::{JoinRequest, Joinable, JoinableIsolated};
use crate::EnlistError;

impl JoinableIsolated for SqlitePool {}

impl Joinable for SqlitePool {
    type Connection = SqliteConnection;

    fn join<'a>(&'a self, request: JoinRequest<'a>) -> BoxFuture<'a, Result<(), EnlistError>> {
        Box::pin(join(self, request, ("sqlite", "a pool for SQLite"), None))
    }
}
