//! Joins the pool of a database library that the client does not know.

use std::any::Any;

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use handfast_db::with_causes;

use super::{JoinRequest, Joinable};
use crate::EnlistError;
use crate::branch::joined::OpenTransaction;
use crate::error::{HandlerError, HandlerResult};

/// Tells [`Transaction::join`](crate::Transaction::join) how to use a library such as Diesel or SeaORM. Implement it
/// with `async fn` for a type that holds your pool. The database must be registered without `--two-phase`.
pub trait DatabaseAdapter: Sync + 'static {
    /// A connection with an open transaction.
    type Transaction: Send + 'static;

    /// Takes a connection from the pool, and begins a transaction at the isolation level of your choice.
    fn begin(&self) -> impl Future<Output = Result<Self::Transaction, HandlerError>> + Send;

    /// Runs one statement, which has no parameters.
    fn execute(db: &mut Self::Transaction, sql: &str) -> impl Future<Output = HandlerResult> + Send;

    fn commit(db: Self::Transaction) -> impl Future<Output = HandlerResult> + Send;

    /// Also called if Handfast's transaction is dropped. Neither this nor `commit` may leave the transaction open.
    fn rollback(db: Self::Transaction) -> impl Future<Output = HandlerResult> + Send;
}

#[diagnostic::do_not_recommend]
impl<A: DatabaseAdapter> Joinable for A {
    type Connection = A::Transaction;

    fn join<'a>(&'a self, JoinRequest { tx, name, .. }: JoinRequest<'a>) -> BoxFuture<'a, Result<(), EnlistError>> {
        Box::pin(async move { tx.follow_pool(name, async { Ok(Adapted::<A>(self.begin().await?)) }).await })
    }
}

struct Adapted<A: DatabaseAdapter>(A::Transaction);

#[async_trait]
impl<A: DatabaseAdapter> OpenTransaction for Adapted<A> {
    fn connection(&mut self) -> &mut dyn Any {
        &mut self.0
    }

    async fn execute(&mut self, sql: &str) -> HandlerResult {
        A::execute(&mut self.0, sql).await
    }

    async fn commit(self: Box<Self>) -> HandlerResult {
        A::commit(self.0).await
    }

    async fn roll_back(self: Box<Self>) {
        if let Err(error) = A::rollback(self.0).await {
            tracing::debug!(error = with_causes(&*error), "an adapter's rollback has failed");
        }
    }
}
