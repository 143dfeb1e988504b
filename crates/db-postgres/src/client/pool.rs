//! A client process's connection pool for one PostgreSQL resource. Connections are verified when opened, and reused
//! only if their last transaction has definitely ended (P21).

use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use handfast_db::{Bound, ConnectionPool, DatabaseBranch, IdleConnections, JoinError, Joining, PipelinedCommits};
use handfast_protocol::{GlobalId, Resource};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_postgres::Client;

use super::branch::PostgresBranch;
use super::connection::PostgresConnection;
use super::pipelined_commits::Commits;
use crate::limits::SYNCED_AFTER_CANCEL;
use crate::values::Queries;

#[derive(Debug, Default)]
pub struct PostgresPool {
    pub(super) idle: IdleConnections<PostgresConnection>,
    pub(super) queries: Queries,
    /// When a statement was last cancelled.
    cancelled: Mutex<Option<Instant>>,
}

/// The application's own connection, and the channel that returns it.
#[derive(Debug)]
pub struct LentClient(pub Client, pub oneshot::Sender<Client>);

#[async_trait]
impl ConnectionPool for PostgresPool {
    async fn join(self: Arc<Self>, joining: Joining<'_>) -> Result<Box<dyn DatabaseBranch>, JoinError> {
        let Joining { resource, lent, until, runtime, .. } = joining;
        let (mut connection, is_due) = match lent {
            Some(lent) => {
                let LentClient(client, back) = *lent.downcast().map_err(|_| JoinError::Broken)?;
                let mut connection = PostgresConnection::lend(resource, client, back).await?;
                connection.until = Some(until);
                connection.begin().await.map_err(|cause| JoinError::Database(cause.into()))?;
                (connection, false)
            }
            None => match self.take_idle(resource).await {
                Some(idle) => (idle, true),
                None => (PostgresConnection::connect(resource).await?, true),
            },
        };
        connection.until = Some(until);
        Ok(Box::new(PostgresBranch::new(connection, is_due, self, runtime.clone())))
    }

    async fn is_healthy(&self, resource: &Arc<Resource>) -> bool {
        // Close the connection immediately, because every failed message may cause this check.
        PostgresConnection::connect(resource).await.is_ok()
    }

    fn pipeline<'a>(
        self: Arc<Self>,
        resource: &Resource,
        transactions: Vec<(GlobalId, Vec<Bound<'a>>)>,
        until: Instant,
    ) -> Option<PipelinedCommits<'a>> {
        let connection = self.idle.take(resource)?;
        let commits = Commits::fitting(&connection, &self.queries, transactions);
        if commits.count() < 2 {
            self.idle.put(connection);
            return None;
        }
        Some(PipelinedCommits { count: commits.count(), decisions: Box::pin(commits.run(self, connection, until)) })
    }
}

impl PostgresPool {
    async fn take_idle(&self, resource: &Resource) -> Option<PostgresConnection> {
        self.idle.take(resource)?.reset().await
    }

    /// For a connection whose transaction has just ended for certain.
    pub(super) fn put_ended(&self, connection: PostgresConnection) {
        self.idle.put_if(connection.end());
    }

    pub(super) fn note_cancelled(&self) {
        *self.cancelled.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Whether a statement was cancelled within [`SYNCED_AFTER_CANCEL`].
    pub(super) fn has_cancelled(&self) -> bool {
        let cancelled = *self.cancelled.lock().unwrap_or_else(PoisonError::into_inner);
        cancelled.is_some_and(|cancelled| cancelled.elapsed() < SYNCED_AFTER_CANCEL)
    }
}
