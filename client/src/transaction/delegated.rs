//! Delegated transactions, whose only remaining work is at one database.

use handfast_db::RollbackCause;
#[cfg(feature = "mysql")]
use handfast_db_mysql::MysqlBranch;
#[cfg(feature = "postgres")]
use handfast_db_postgres::PostgresBranch;
#[cfg(feature = "sqlite")]
use handfast_db_sqlite::SqliteBranch;
use handfast_protocol::{Blame, GlobalId, ResourceName};

use crate::branch::enlist::EnlistError;
use crate::commit::outcome::{CommitOutcome, NotCommitted};
use crate::commit::phase_two::PhaseTwo;
use crate::commit::request::{CommitRequest, last_sends};
use crate::error::RequestError;
use crate::send::SendError;
use crate::transaction::{Transaction, resource_name};

/// A transaction whose queue work is complete, returned by [`Transaction::delegate`].
///
/// Finish the database work, then commit or roll back as usual. Dropping the value rolls the transaction back.
#[derive(Debug)]
#[must_use = "a transaction that is dropped rolls back"]
pub struct Delegated {
    transaction: Transaction,
    #[cfg_attr(not(any(feature = "mysql", feature = "postgres", feature = "sqlite")), expect(dead_code))]
    database: ResourceName,
}

impl Transaction {
    /// Declares that the queue work is complete and only work at the database `name` remains. This lowers latency,
    /// because the server persists the queue work in parallel with the database work.
    ///
    /// The database work is rolled back after 30 seconds, including any wait for a SQLite write lock. If the client
    /// disconnects, its messages stay locked for as long as the database is unreachable or the file is locked.
    ///
    /// The queue work is persisted only at commit if this is the client's first transaction with the database, if the
    /// database uses two-phase commit, or if the transaction has another resource.
    pub async fn delegate(mut self, name: &str) -> Result<Delegated, EnlistError> {
        let database = resource_name(&self.own.session, name)?;
        self.request_commit_ahead(name).await?;
        Ok(Delegated::new(self, database))
    }

    /// Does what [`Self::delegate`] does, but the caller must ensure that it does no more queue work. Returns whether the
    /// time limit of a delegated transaction applies. Used by triggers.
    #[doc(hidden)]
    pub async fn request_commit_ahead(&mut self, name: &str) -> Result<bool, EnlistError> {
        self.own.refuse_in_group().map_err(EnlistError::RollbackOnly)?;
        let database = resource_name(&self.own.session, name)?;
        if self.pool.known(&database).is_some() {
            // The work at the database may begin while the coordinator is asked.
            self.join_database(&database, None, None).await?;
        }
        // The database is known from before and the only resource, so it can join with the request to commit.
        let can_decide = self.joining.as_ref().is_some_and(|last| last.name == database);
        if can_decide {
            self.stop_timers();
        }
        if can_decide
            && self.failure().is_none()
            && let Err(cause) = self.request_commit().await
        {
            self.own.fail(cause);
        }
        Ok(self.commit_request.is_some())
    }

    pub(super) async fn request_commit(&mut self) -> Result<(), RollbackCause> {
        let (sends, session) = (self.take_last_sends(), &self.own.session);
        let messages = last_sends(session, self.id, sends).await?;
        let started = CommitRequest::start(
            session,
            self.id,
            (Vec::new(), self.written_rows()),
            messages,
            self.joining.as_deref(),
        )
        .await;
        self.commit_request = Some(started.map_err(SendError::from)?);
        Ok(())
    }
}

impl Delegated {
    fn new(transaction: Transaction, database: ResourceName) -> Delegated {
        Delegated { transaction, database }
    }

    pub fn id(&self) -> GlobalId {
        self.transaction.id()
    }

    /// Returns the branch at the database, which must be PostgreSQL.
    #[cfg(feature = "postgres")]
    pub async fn postgres(&mut self) -> Result<&mut PostgresBranch, EnlistError> {
        self.transaction.postgres(self.database.as_str()).await
    }

    /// Returns the branch at the database, which must be SQLite.
    #[cfg(feature = "sqlite")]
    pub async fn sqlite(&mut self) -> Result<&mut SqliteBranch, EnlistError> {
        self.transaction.sqlite(self.database.as_str()).await
    }

    /// Returns the branch at the database, which must be MariaDB or MySQL.
    #[cfg(feature = "mysql")]
    pub async fn mysql(&mut self) -> Result<&mut MysqlBranch, EnlistError> {
        self.transaction.mysql(self.database.as_str()).await
    }

    /// See [`Transaction::commit`].
    pub async fn commit(self) -> CommitOutcome {
        self.transaction.commit().await
    }

    /// See [`Transaction::commit_phase_one`].
    pub async fn commit_phase_one(self) -> Result<PhaseTwo, NotCommitted> {
        self.transaction.commit_phase_one().await
    }

    /// See [`Transaction::rollback`].
    pub async fn rollback(self, blame: Blame) -> Result<Blame, RequestError> {
        self.transaction.rollback(blame).await
    }
}
