//! A client process's connection pool for one MariaDB or MySQL resource.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use handfast_db::limits::DATABASE_CONNECT_WITHIN;
use handfast_db::{Bound, ConnectionPool, DatabaseBranch, IdleConnections, JoinError, Joining, PipelinedCommits};
use handfast_protocol::{GlobalId, Resource};
use mysql_async::Conn;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::branch::MysqlBranch;
use super::connection::MysqlConnection;
use super::pipelined_commits::Commits;

#[derive(Debug, Default)]
pub struct MysqlPool {
    pub(super) idle: IdleConnections<MysqlConnection>,
    pub(super) incomplete: IncompleteRollbacks,
}

/// The transactions whose rollback has left rows (P244).
#[derive(Debug, Clone, Default)]
pub(super) struct IncompleteRollbacks(Arc<Mutex<BTreeSet<GlobalId>>>);

impl IncompleteRollbacks {
    pub fn insert(&self, id: GlobalId) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(id);
    }
}

/// The application's own connection, and the channel that returns it.
#[derive(Debug)]
pub struct LentConn(pub Conn, pub oneshot::Sender<Conn>);

#[async_trait]
impl ConnectionPool for MysqlPool {
    async fn join(self: Arc<Self>, joining: Joining<'_>) -> Result<Box<dyn DatabaseBranch>, JoinError> {
        let Joining { id, resource, lent, until, runtime } = joining;
        let mut connection = match lent {
            Some(lent) => {
                let LentConn(conn, back) = *lent.downcast().map_err(|_| JoinError::Broken)?;
                MysqlConnection::lend(resource, conn, back).await?
            }
            None => match self.take_idle(resource).await {
                Some(idle) => idle,
                None => MysqlConnection::connect(resource).await?,
            },
        };
        connection.assign(id, &self.incomplete);
        Ok(Box::new(MysqlBranch::new(connection, until, self, runtime.clone())))
    }

    async fn is_healthy(&self, resource: &Arc<Resource>) -> bool {
        // Close the connection immediately, because every failed message may cause this check.
        MysqlConnection::connect(resource).await.is_ok()
    }

    fn take_incomplete_rollback(&self, id: GlobalId) -> bool {
        self.incomplete.0.lock().unwrap_or_else(PoisonError::into_inner).remove(&id)
    }

    fn pipeline<'a>(
        self: Arc<Self>,
        resource: &Resource,
        transactions: Vec<(GlobalId, Vec<Bound<'a>>)>,
        until: Instant,
    ) -> Option<PipelinedCommits<'a>> {
        let mut connection = self.idle.take(resource)?;
        let commits = Commits::fitting(&mut connection, &transactions, until);
        if commits.count() < 2 {
            self.idle.put(connection);
            return None;
        }
        Some(PipelinedCommits { count: commits.count(), decisions: Box::pin(commits.run(self, connection, until)) })
    }
}

impl MysqlPool {
    async fn take_idle(&self, resource: &Resource) -> Option<MysqlConnection> {
        let idle = self.idle.take(resource)?;
        if idle.has_called { timeout(DATABASE_CONNECT_WITHIN, Box::pin(idle.reset())).await.ok()? } else { Some(idle) }
    }
}
