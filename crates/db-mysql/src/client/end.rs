//! Ends a branch with one batch of statements: a check that the original transaction is still open (P48), the marker
//! row, and COMMIT.
//!
//! The server stops at the first failing statement, so the number of results shows whether it reached the COMMIT.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use handfast_db::limits::DATABASE_COMMIT_WITHIN;
use handfast_db::{BranchFailure, Decision, Fault, LastResource, RollbackCause};
use handfast_protocol::marker::{COMMITTED, OUTCOME_TABLE, ROLLED_BACK};
use handfast_protocol::{Blame, GlobalId, Resource};
use mysql_async::Error;
use mysql_async::prelude::Queryable;
use tokio::time::timeout;

use super::connection::MysqlConnection;
use super::pool::MysqlPool;
use crate::connect::mysql_text;
use crate::fault::is_of_connection;
use crate::run::Run;
use crate::{codes, own_sql};

/// The place of the marker row's statement in the last message, and of the commit, unless `XA END` precedes it.
pub(super) const MARK: usize = 2;
pub(super) const COMMIT: usize = 3;

/// A branch whose work is done.
#[derive(Debug)]
pub struct DoneBranch {
    connection: MysqlConnection,
    pool: Arc<MysqlPool>,
    id: GlobalId,
}

impl DoneBranch {
    /// Checks the transaction before the commit request to the coordinator. If no statement has run yet, the
    /// transaction begins here with `begins_within` remaining. With `is_examined`, a transaction that has already ended
    /// fails here.
    pub async fn new(
        mut connection: MysqlConnection,
        pool: Arc<MysqlPool>,
        id: GlobalId,
        begins_within: Option<Duration>,
        is_examined: bool,
    ) -> Result<DoneBranch, BranchFailure> {
        let resource = Arc::clone(connection.resource());
        let checked = timeout(DATABASE_COMMIT_WITHIN, async {
            match begins_within {
                Some(left) => connection.begin(left, 0).await,
                None if is_examined => connection.check().await,
                None => Ok(()),
            }
        });
        let error = match checked.await {
            Ok(Ok(())) => return Ok(DoneBranch { connection, pool, id }),
            Ok(Err(error)) => {
                // Nothing is in doubt, so a lent connection can go back to the application.
                let is_ended = connection.may_have_stored(&error);
                drop(connection.roll_back().await);
                if is_ended {
                    return Err(of_ended(&resource, &error));
                }
                mysql_text(&error)
            }
            Err(_) => format!("no response within {DATABASE_COMMIT_WITHIN:?}"),
        };
        Err(BranchFailure::blameless(RollbackCause::Database { resource: resource.name.clone(), error }))
    }

    async fn decide(mut self) -> Decision {
        let (outcome, gtrid) = (self.connection.resource().table(OUTCOME_TABLE), self.id.to_gtrid().to_string());
        let sql = own_sql::commit(&outcome, &gtrid, self.connection.xid());
        let Ok(ended) = timeout(DATABASE_COMMIT_WITHIN, self.connection.run(&sql)).await else {
            return Decision::Uncertain { error: None };
        };
        let verdict = Verdict::of(&ended, COMMIT + usize::from(self.connection.xid().is_some()));
        match (verdict, ended.result) {
            (Verdict::Committed, _) => {
                self.pool.idle.put_if(self.connection.end().await);
                Decision::Committed
            }
            (Verdict::Taken, _) => self.read_outcome(&own_sql::read_outcome(&outcome, &gtrid)).await,
            (Verdict::RolledBack, Err(error)) => {
                let resource = Arc::clone(self.connection.resource());
                let is_ended = self.connection.may_have_stored(&error);
                drop(self.connection.roll_back().await);
                Decision::RolledBack(match is_ended {
                    true => of_ended(&resource, &error),
                    false => BranchFailure::of_commit(&resource, mysql_text(&error), Fault::World),
                })
            }
            // The connection is closed: a fence finds out (P12).
            (_, ended) => Decision::Uncertain { error: ended.err().map(|error| mysql_text(&error)) },
        }
    }

    /// Reads a marker row that already exists. It was inserted by a fence, or by this transaction if a proxy resent the
    /// commit.
    async fn read_outcome(mut self, sql: &str) -> Decision {
        let read = timeout(DATABASE_COMMIT_WITHIN, self.connection.conn.query_first::<String, _>(sql)).await;
        let decision = match read.map(|read| read.map(|outcome| outcome.unwrap_or_default())) {
            Ok(Ok(outcome)) if outcome == COMMITTED => Decision::Committed,
            Ok(Ok(outcome)) if outcome == ROLLED_BACK => Decision::Fenced,
            _ => Decision::Uncertain { error: None },
        };
        if !matches!(decision, Decision::Uncertain { .. }) {
            drop(self.connection.roll_back().await);
        }
        decision
    }
}

/// The failure for a transaction that ended prematurely. Part of its work may have committed, so a retry could
/// duplicate that work.
fn of_ended(resource: &Arc<Resource>, error: &Error) -> BranchFailure {
    let text = format!(
        "a statement has ended the transaction, and the work done before it may have been committed: {}",
        mysql_text(error)
    );
    BranchFailure::of_statement(resource, text.clone(), Fault::Statement, Blame::Reject { error: text })
}

#[async_trait]
impl LastResource for DoneBranch {
    fn resource(&self) -> &Arc<Resource> {
        self.connection.resource()
    }

    async fn probe(&mut self, sql: &str) -> Result<(), String> {
        self.connection.run(sql).await.result.map_err(|error| mysql_text(&error))
    }

    async fn commit(self: Box<Self>) -> Decision {
        let pool = Arc::clone(&self.pool);
        let decision = self.decide().await;
        if let Decision::RolledBack(BranchFailure { blame: Blame::None, .. }) | Decision::Uncertain { .. } = &decision {
            pool.idle.has_failed();
        }
        decision
    }

    async fn roll_back(self: Box<Self>) {
        let pool = Arc::clone(&self.pool);
        pool.idle.put_if(self.connection.roll_back().await);
    }
}

/// The interpretation of the responses to the final batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Committed,
    /// There is a marker row already.
    Taken,
    RolledBack,
    Uncertain,
}

impl Verdict {
    /// `commit` is the place of that statement.
    fn of(Run { answered, result, .. }: &Run, commit: usize) -> Verdict {
        match result {
            Ok(()) if *answered == commit + 1 => Verdict::Committed,
            Ok(()) => Verdict::Uncertain,
            Err(error) if is_of_connection(error) => Verdict::Uncertain,
            Err(Error::Server(db_error)) if *answered == MARK && codes::TAKEN.contains(&db_error.code) => {
                Verdict::Taken
            }
            Err(_) if *answered < commit => Verdict::RolledBack,
            Err(Error::Server(db_error)) if codes::ROLLED_BACK.contains(&db_error.code) => Verdict::RolledBack,
            Err(_) => Verdict::Uncertain,
        }
    }
}

#[cfg(test)]
mod tests {
    use mysql_async::ServerError;

    use super::*;

    #[test]
    fn the_number_of_responses_shows_how_the_commit_ended() {
        let table = [
            (0, 1305, Verdict::RolledBack),
            (2, 1062, Verdict::Taken),
            (2, 1048, Verdict::RolledBack),
            (1, 1062, Verdict::RolledBack),
            (3, 1213, Verdict::RolledBack),
            (3, 1180, Verdict::Uncertain),
            (0, 2013, Verdict::Uncertain),
            (2, 1927, Verdict::Uncertain),
        ];
        for (answered, code, verdict) in table {
            let error = ServerError { code, message: String::new(), state: String::new() };
            let run = Run { answered, row: None, result: Err(error.into()) };
            assert_eq!(Verdict::of(&run, COMMIT), verdict, "{answered} {code}");
        }
        let run = |answered| Run { answered, row: None, result: Ok(()) };
        assert_eq!([run(4), run(3)].map(|run| Verdict::of(&run, COMMIT)), [Verdict::Committed, Verdict::Uncertain]);
    }
}
