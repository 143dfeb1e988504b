//! Runs and commits several transactions of a chain in one round trip.
//!
//! They share one `Sync`. After an error PostgreSQL skips everything up to that, so no transaction begins unless its
//! predecessor has committed (C4). Each has its own BEGIN, marker row, COMMIT and flush, as in [`super::end`].

use std::sync::Arc;

use handfast_db::limits::{DATABASE_COMMIT_WITHIN, PIPELINE_BYTES_MAX};
use handfast_db::{Bound, BranchFailure, Decision, RollbackCause};
use handfast_protocol::{GlobalId, ResourceName};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tokio_postgres::{Error, Statement};

use super::connection::PostgresConnection;
use super::end::is_of_statement;
use super::fault::postgres_text;
use super::pipeline::Pipeline;
use super::pool::PostgresPool;
use crate::limits::{CANCEL_REPEATED_AFTER, PIPELINE_STATEMENTS_MAX};
use crate::values::{Queries, Query};

/// The transactions of one round trip, in order.
#[derive(Debug)]
pub(super) struct Commits<'a>(Vec<Commit<'a>>);

#[derive(Debug)]
struct Commit<'a> {
    id: GlobalId,
    checks: Vec<Statement>,
    work: Vec<(Statement, Arc<Query>, Bound<'a>)>,
}

impl<'a> Commits<'a> {
    /// Takes the first transactions whose statements this connection has prepared, as far as memory allows.
    pub fn fitting(
        connection: &PostgresConnection,
        queries: &Queries,
        transactions: Vec<(GlobalId, Vec<Bound<'a>>)>,
    ) -> Commits<'a> {
        let Some(own) = connection.own_statements().filter(|_| !connection.has_called) else {
            return Commits(Vec::new());
        };
        let prepared = |bound: Bound<'a>| {
            let query = queries.cached(&bound)?;
            let statement =
                connection.prepared(&query.sql).filter(|found| found.params().len() == query.parameters())?;
            Some((statement.clone(), query, bound))
        };
        let (mut statements, mut bytes) = (0, 0);
        let fitting = |(id, work): (GlobalId, Vec<Bound<'a>>)| {
            let checks = connection.type_checks.of(&work)?;
            statements += own.begin.len() + checks.len() + work.len() + own.end.len();
            bytes += work.iter().map(Bound::bytes).sum::<usize>();
            if statements > PIPELINE_STATEMENTS_MAX || bytes > PIPELINE_BYTES_MAX {
                return None;
            }
            Some(Commit { id, checks, work: work.into_iter().map(prepared).collect::<Option<_>>()? })
        };
        Commits(transactions.into_iter().map_while(fitting).collect())
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    pub async fn run(self, pool: Arc<PostgresPool>, connection: PostgresConnection, until: Instant) -> Vec<Decision> {
        // PostgreSQL may hold its responses back until the `Sync`, so only a cancellation tells how far it has got.
        let cancelling = async {
            sleep_until(until).await;
            loop {
                connection.cancel().await;
                sleep(CANCEL_REPEATED_AFTER).await;
            }
        };
        let mut rows = Vec::new();
        let result = tokio::select! {
            biased;
            result = timeout_at(until + DATABASE_COMMIT_WITHIN, self.execute(&connection, &mut rows)) => result,
            never = cancelling => never,
        };
        let refusal = match &result {
            Ok(Err(error)) if is_of_statement(error) => Some(postgres_text(error)),
            _ => None,
        };
        if connection.notices.was_wait_cancelled() {
            connection.abort();
            // Any of the commits may lack its standby (P124).
            return self.0.iter().map(|_| Decision::Uncertain { error: None }).collect();
        }
        let begin = connection.own_statements().map_or(0, |own| own.begin.len());
        let before_end = self.0.iter().map(|commit| begin + commit.checks.len() + commit.work.len());
        let decisions = judge(&connection.resource().name, before_end, &rows, refusal.as_deref());
        match result {
            // A cancellation that is on its way would hit the connection's next transaction.
            Ok(Ok(())) if Instant::now() < until => pool.put_ended(connection),
            Ok(Err(_)) if Instant::now() < until && refusal.is_some() => pool.idle.put_if(connection.roll_back().await),
            Ok(Err(error)) if error.is_closed() => pool.idle.close_idle(),
            _ => connection.abort(),
        }
        decisions
    }

    /// Adds the row count of each statement that has succeeded to `rows`.
    async fn execute(&self, connection: &PostgresConnection, rows: &mut Vec<u64>) -> Result<(), Error> {
        let (client, own) = (connection.client(), connection.own_statements().expect("`fitting` has found them"));
        let gtrids: Vec<_> = self.0.iter().map(|commit| commit.id.to_bytes()).collect();
        let mut pipeline = Pipeline::new(client, true);
        for (Commit { checks, work, .. }, gtrid) in self.0.iter().zip(&gtrids) {
            for statement in own.begin.iter().chain(checks) {
                pipeline.queue(client.execute(statement, &[]));
            }
            for (statement, query, bound) in work {
                pipeline.queue(client.execute_raw(statement, query.values(&bound.values)));
            }
            for statement in &own.end {
                pipeline.queue(client.execute_raw(statement, vec![&gtrid[..]; statement.params().len()]));
            }
            // A write ends with a COMMIT, so that a process that is paused after it holds no locks.
            pipeline.write_if_due().await;
        }
        pipeline.finish(|count| rows.push(count)).await
    }
}

/// `before_end` has each transaction's number of statements before the five of its end, and `rows` the row counts of all
/// that are known to have succeeded. If PostgreSQL has refused the next one, there is a `refusal`.
fn judge(
    resource: &ResourceName,
    before_end: impl Iterator<Item = usize>,
    mut rows: &[u64],
    refusal: Option<&str>,
) -> Vec<Decision> {
    let decide = |before_end| {
        let (decision, rest) = match (rows.get(before_end..).unwrap_or_default(), refusal) {
            ([_, _, _, 1, _, rest @ ..], _) => (Decision::Committed, rest),
            ([_, _, _, _, _, rest @ ..], _) => (Decision::Uncertain { error: None }, rest),
            // If the marker row's statement fails, the coordinator may have fenced the transaction.
            ([_, _, _, ..], _) | (_, None) => (Decision::Uncertain { error: None }, &[][..]),
            (_, Some(error)) => {
                let cause = RollbackCause::Database { resource: resource.clone(), error: error.to_owned() };
                (Decision::RolledBack(BranchFailure::blameless(cause)), &[][..])
            }
        };
        rows = rest;
        decision
    };
    before_end.map(decide).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Committed, rolled back or uncertain.
    pub fn letters(decisions: &[Decision]) -> String {
        let letter = |decision: &Decision| match decision {
            Decision::Committed => 'C',
            Decision::RolledBack(_) => 'R',
            Decision::Uncertain { .. } | Decision::Fenced => '?',
        };
        decisions.iter().map(letter).collect()
    }

    /// Three transactions with eight statements each, of which so many have succeeded.
    fn judged(succeeded: usize, refusal: Option<&str>) -> String {
        letters(&judge(&ResourceName::new("ledger").unwrap(), [3; 3].into_iter(), &vec![1; succeeded], refusal))
    }

    #[test]
    fn only_a_refusal_before_the_marker_row_is_a_certain_rollback() {
        let refused = [0, 7, 8, 13, 14, 15, 16].map(|succeeded| judged(succeeded, Some("no")));
        assert_eq!(refused, ["RRR", "?RR", "CRR", "CRR", "C?R", "C?R", "CCR"]);
        assert_eq!([0, 8, 15, 24].map(|succeeded| judged(succeeded, None)), ["???", "C??", "C??", "CCC"]);
    }
}
