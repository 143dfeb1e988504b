//! The steps with which a trigger takes the server off its path: it delegates a transaction before its turn, and then
//! commits it at the database together with its statements.

use handfast_crash_points::{CrashPoint, reach};
use handfast_db::{Bound, Decision, PipelinedCommits, Stopped, Time};
use handfast_drivers::databases;
use handfast_protocol::{MessageId, ResourceKind, ResourceName};
use tokio::time::Instant;

use super::Transaction;
use crate::branch::Branch;
use crate::commit::request::CommitRequest;

impl Transaction {
    /// From now on, a drop is that of a transaction whose work has begun.
    pub(crate) fn note_received(&mut self, first: Option<MessageId>) {
        self.own.received = first;
    }

    /// Whether [`Self::delegate_ahead`] can use the database: an earlier transaction has found it a last resource.
    #[doc(hidden)]
    pub fn can_delegate_ahead(&self, database: &ResourceName) -> bool {
        self.pool.known(database).is_some()
    }

    /// Requests the commit without taking a connection to the database. No queue work may follow. Returns whether the
    /// request is on its way.
    #[doc(hidden)]
    pub async fn delegate_ahead(&mut self, database: &ResourceName) -> bool {
        self.joining = self.pool.known(database).filter(|_| self.failure().is_none());
        self.joining.is_some() && self.request_commit().await.is_ok()
    }

    #[doc(hidden)]
    pub fn is_delegated(&self) -> bool {
        self.commit_request.is_some()
    }

    /// Whether the server has answered the request to commit with `go`, and nothing has failed.
    #[doc(hidden)]
    pub fn has_go(&mut self) -> bool {
        self.failure().is_none() && self.commit_request.as_mut().is_some_and(CommitRequest::has_go)
    }

    /// Whether [`Self::run_last`] has begun and has not failed.
    #[doc(hidden)]
    pub fn may_have_committed(&self) -> bool {
        self.may_have_committed
    }

    /// Runs the transaction's last statements, with which the database may commit. It must have joined, and
    /// [`Self::has_go`] must hold. If this is cancelled, a commit or a rollback only asks the server for the outcome.
    #[doc(hidden)]
    pub async fn run_last(&mut self, statements: &[Bound<'_>], is_batch: bool, time: Time) -> Result<(), Stopped> {
        assert!(self.has_go(), "a database commits only after go (P11)");
        let Some(Branch::Database(branch)) = self.branches.values_mut().next() else {
            panic!("no database has joined")
        };
        reach(CrashPoint::ClientGo);
        self.own.enter("the last statements").expect("`has_go` has found no failure");
        self.may_have_committed = true;
        let done = branch.run_last(self.id, statements, is_batch, time).await;
        self.own.leave();
        self.may_have_committed = done.is_ok();
        done
    }

    /// Whether [`Self::pipeline`] may take it. Only these databases skip the statements that follow an error.
    #[doc(hidden)]
    pub fn can_pipeline(&mut self) -> bool {
        let kind = self.joining.as_ref().map(|last| last.kind);
        matches!(kind, Some(ResourceKind::PostgresMarker | ResourceKind::MysqlMarker))
            && self.branches.is_empty()
            && self.has_go()
    }

    /// Takes the first of these transactions, for which [`Self::can_pipeline`] must hold, as described at
    /// [`ConnectionPool::pipeline`](handfast_db::ConnectionPool::pipeline). Returns their number, and a future that runs
    /// them and tells whether all have committed. The commit of each then only reports its decision.
    #[doc(hidden)]
    pub fn pipeline<'a>(
        transactions: Vec<(&'a mut Transaction, Vec<Bound<'a>>)>,
        until: Instant,
    ) -> Option<(usize, impl Future<Output = bool> + 'a)> {
        let first = &transactions.first()?.0;
        let resource = first.joining.clone()?;
        let pool = first.pool.connection_pool(databases::of(resource.kind)?, &resource.name);
        let (mut taken, mut work) = (Vec::new(), Vec::new());
        for (transaction, bound) in transactions {
            assert!(transaction.can_pipeline(), "a database commits only after go (P11)");
            if transaction.joining.as_ref() != Some(&resource) {
                break;
            }
            work.push((transaction.id, bound));
            taken.push(transaction);
        }
        let PipelinedCommits { count, decisions } = pool.pipeline(&resource, work, until)?;
        let running = async move {
            reach(CrashPoint::ClientGo);
            for transaction in &mut taken[..count] {
                (transaction.may_have_committed, transaction.counts_attempts) = (true, false);
            }
            let decisions = decisions.await;
            let have_committed = decisions.iter().all(|decision| matches!(decision, Decision::Committed));
            for (transaction, decision) in taken.into_iter().zip(decisions) {
                transaction.decision = Some(Box::new(decision));
            }
            have_committed
        };
        Some((count, running))
    }
}
