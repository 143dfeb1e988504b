//! What the work of `within` gets.

use std::fmt;
use std::ops::{Deref, DerefMut};

use futures_util::future::{BoxFuture, FutureExt};

use super::{SqlError, WithinError};
use crate::transaction::Transaction;

/// A transaction under [`Transaction::within`], together with the database's transaction.
pub struct WithinScope<'a, D: ?Sized> {
    transaction: &'a mut Transaction,
    database: &'a mut D,
    execute: &'a mut dyn Execute<D>,
}

/// The application's function that runs a statement, without the types of its results.
pub(super) trait Execute<D: ?Sized>: Send {
    fn run<'a>(&mut self, database: &'a mut D, sql: &'a str) -> BoxFuture<'a, Result<(), SqlError>>;
}

impl<D: ?Sized, T: 'static, E: Into<SqlError> + 'static, F> Execute<D> for F
where
    F: for<'a> FnMut(&'a mut D, &'a str) -> BoxFuture<'a, Result<T, E>> + Send,
{
    fn run<'a>(&mut self, database: &'a mut D, sql: &'a str) -> BoxFuture<'a, Result<(), SqlError>> {
        self(database, sql).map(|result| result.map(drop).map_err(Into::into)).boxed()
    }
}

impl<'a, D: ?Sized> WithinScope<'a, D> {
    pub(super) fn new(transaction: &'a mut Transaction, database: &'a mut D, execute: &'a mut dyn Execute<D>) -> Self {
        WithinScope { transaction, database, execute }
    }

    /// Returns the database's transaction. It first records the sends there, so that a savepoint can undo them.
    pub async fn db(&mut self) -> Result<&mut D, WithinError> {
        self.transaction.write_within_rows(self.database, |database, sql| self.execute.run(database, sql)).await?;
        Ok(self.database)
    }
}

impl<D: ?Sized> Deref for WithinScope<'_, D> {
    type Target = Transaction;

    fn deref(&self) -> &Transaction {
        self.transaction
    }
}

impl<D: ?Sized> DerefMut for WithinScope<'_, D> {
    fn deref_mut(&mut self) -> &mut Transaction {
        self.transaction
    }
}

impl<D: ?Sized> fmt::Debug for WithinScope<'_, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("WithinScope").field(self.transaction).finish()
    }
}
