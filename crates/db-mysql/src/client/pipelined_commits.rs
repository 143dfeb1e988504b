//! Runs and commits several transactions of a chain in one query.
//!
//! The server stops at the first statement that fails, so no transaction begins unless its predecessor has committed
//! (C4). Each has its own savepoint, marker row, COMMIT and flush, as in [`super::end`]. Their statements run by name
//! ([`super::pipeline`]), so MySQL gets no such query.

use std::sync::Arc;

use handfast_db::{Bound, BranchFailure, Decision, RollbackCause};
use handfast_protocol::marker::OUTCOME_TABLE;
use handfast_protocol::{GlobalId, ResourceName};
use tokio::time::{Instant, timeout_at};

use super::connection::MysqlConnection;
use super::end::{COMMIT, MARK};
use super::pipeline::is_command;
use super::pool::MysqlPool;
use crate::connect::mysql_text;
use crate::fault::is_of_connection;
use crate::own_sql;
use crate::run::read;

/// The transactions of one query, in order.
#[derive(Debug, Default)]
pub(super) struct Commits {
    sql: String,
    /// For each transaction, the number of statements in the query that precede its end.
    ends: Vec<usize>,
    ids: Vec<GlobalId>,
}

impl Commits {
    /// Takes the first transactions that need no other query before their commit, as far as memory allows.
    pub fn fitting(
        connection: &mut MysqlConnection,
        transactions: &[(GlobalId, Vec<Bound<'_>>)],
        until: Instant,
    ) -> Commits {
        let mut commits = Commits::default();
        if connection.has_called || connection.named.may_cancel == Some(false) {
            return commits;
        }
        connection.column_types.expire();
        let begin = own_sql::begin(until.saturating_duration_since(Instant::now()), 0, None);
        let outcome = connection.resource().table(OUTCOME_TABLE);
        for (id, work) in transactions {
            if work.iter().any(|bound| is_command(bound) || !connection.column_types.suffice_for(bound)) {
                break;
            }
            let executions: Option<Vec<_>> = work.iter().map(|bound| connection.execution(bound)).collect();
            let Some(mut parts) = executions else { break };
            parts.insert(0, begin.clone());
            parts.push(own_sql::commit(&outcome, &id.to_gtrid().to_string(), None));
            let whole = parts.join(";");
            if commits.sql.len() + whole.len() > connection.pipeline_bytes_max() {
                break;
            }
            let before = commits.ends.last().map_or(0, |end| end + COMMIT + 1);
            commits.ends.push(before + begin.split(';').count() + work.len());
            commits.ids.push(*id);
            commits.sql.extend([if before == 0 { "" } else { ";" }, &whole]);
        }
        commits
    }

    pub fn count(&self) -> usize {
        self.ends.len()
    }

    pub async fn run(self, pool: Arc<MysqlPool>, mut connection: MysqlConnection, until: Instant) -> Vec<Decision> {
        let mut answered = 0;
        let result = timeout_at(until, read(&mut connection.conn, &self.sql, &mut answered, &mut None)).await;
        let refusal = match &result {
            Ok(Err(error)) if !is_of_connection(error) => Some(mysql_text(error)),
            _ => None,
        };
        let decisions = self.judge(&connection.resource().name, answered, refusal.as_deref());
        match result {
            Ok(Ok(())) => pool.idle.put_if(connection.end().await),
            Ok(Err(_)) if refusal.is_some() => {
                let committed = self.ends.partition_point(|end| answered > end + COMMIT);
                self.ids.get(committed).into_iter().for_each(|id| connection.assign(*id, &pool.incomplete));
                pool.idle.put_if(connection.roll_back().await);
            }
            Ok(Err(_)) => pool.idle.close_idle(),
            // The reports do not wait for the kill. A fence stops the query too, at the next marker row (P12).
            Err(_) => drop(tokio::spawn(connection.kill())),
        }
        decisions
    }

    /// `answered` statements are known to have succeeded. If the server has refused the next one, there is a `refusal`.
    fn judge(&self, resource: &ResourceName, answered: usize, refusal: Option<&str>) -> Vec<Decision> {
        // If a proxy has sent the query twice, its first transaction is refused although all may have committed.
        let refusal = refusal.filter(|_| answered > self.ends[0] + COMMIT);
        let decide = |end: &usize| match refusal {
            _ if answered > end + COMMIT => Decision::Committed,
            Some(error) if answered < end + MARK => {
                let cause = RollbackCause::Database { resource: resource.clone(), error: error.to_owned() };
                Decision::RolledBack(BranchFailure::blameless(cause))
            }
            _ => Decision::Uncertain { error: None },
        };
        self.ends.iter().map(decide).collect()
    }
}
