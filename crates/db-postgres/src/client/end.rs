//! Ends a PostgreSQL branch with one batch of statements: deferred constraints and triggers, a reset to the
//! connection's own user, the marker row, and COMMIT (last resource) or PREPARE TRANSACTION (two-phase).
//!
//! The driver hides the command tag of COMMIT, but success is still certain (P6). PostgreSQL turns COMMIT into ROLLBACK
//! only in a failed block. Such a block rejects every statement of the batch, and PostgreSQL skips the rest after the
//! first error. So if no statement fails, the commit or prepare has succeeded. A user function may have ended the block
//! and opened another. The marker row's statement detects that through a transaction-local setting: without it the
//! outcome is null, which the table rejects.
//!
//! The batch is one simple query, or the end of the pipeline that has the transaction's work ([`super::execution`]).
//!
//! The marker row's statement also makes the commit wait for its flush (P13). Deferred triggers run first, so that no
//! user code can disable the flush afterwards.
//!
//! The commit therefore needs no earlier check. Branches still get a pre-commit check for a while after a failure at
//! their database, because a session may have lost the prepared marker statement. A last resource is also checked after
//! a pause and in a session with custom settings, because failing before the coordinator is contacted costs nothing.

use std::sync::Arc;

use async_trait::async_trait;
use handfast_db::limits::DATABASE_COMMIT_WITHIN;
use handfast_db::{BranchFailure, Decision, Fault, LastResource, RollbackCause};
use handfast_protocol::{Blame, GlobalId, PreparedName, Resource, ResourceName, marker};
use tokio::time::timeout;
use tokio_postgres::Error;
use tokio_postgres::error::{Severity, SqlState};

use super::connection::{MARK, PostgresConnection, literal};
use super::fault::{Refusal, StatementStage, is_of_schema, postgres_text};
use super::pool::PostgresPool;
use crate::{own_sql, script};

/// A branch whose work is done.
#[derive(Debug)]
pub struct DoneBranch {
    connection: PostgresConnection,
    pool: Arc<PostgresPool>,
    id: GlobalId,
    /// The result of the end, if that was sent together with the work.
    ended: Option<Result<(), EndFailure>>,
}

impl DoneBranch {
    /// Runs before the commit request to the coordinator. If the branch gets a pre-commit check, predictable failures
    /// surface here. If `is_due`, the branch has run no statement yet and begins now.
    pub async fn new(
        mut connection: PostgresConnection,
        pool: Arc<PostgresPool>,
        id: GlobalId,
        is_due: bool,
        is_examined: bool,
    ) -> Result<DoneBranch, BranchFailure> {
        let resource = &connection.resource().name.clone();
        let checked = timeout(DATABASE_COMMIT_WITHIN, async {
            if is_due {
                let begun = connection.begin().await;
                begun.map_err(|error| not_to_commit(resource, postgres_text(&error)))
            } else if is_examined {
                examine(&mut connection).await
            } else {
                Ok(())
            }
        });
        match checked.await {
            Ok(Ok(())) => Ok(DoneBranch { connection, pool, id, ended: None }),
            Ok(Err(failure)) => {
                // Nothing is in doubt, so a lent connection can go back to the application.
                drop(connection.roll_back().await);
                Err(failure)
            }
            Err(_) => {
                let failure = not_to_commit(resource, format!("no response within {DATABASE_COMMIT_WITHIN:?}"));
                connection.abort();
                Err(failure)
            }
        }
    }

    /// A branch whose COMMIT was sent together with its work.
    pub(super) fn ended(
        connection: PostgresConnection,
        pool: Arc<PostgresPool>,
        id: GlobalId,
        ended: Result<(), EndFailure>,
    ) -> DoneBranch {
        DoneBranch { connection, pool, id, ended: Some(ended) }
    }

    async fn decide(mut self) -> Decision {
        let ended = match self.ended.take() {
            Some(ended) => Ok(ended),
            None => timeout(DATABASE_COMMIT_WITHIN, self.mark_and("COMMIT")).await,
        };
        let connection = self.connection;
        match ended {
            Ok(Ok(())) => {
                self.pool.put_ended(connection);
                Decision::Committed
            }
            Ok(Err(EndFailure::LeftOff { error, .. })) if is_fence(&error, connection.resource()) => {
                drop(connection.roll_back().await);
                Decision::Fenced
            }
            Ok(Err(EndFailure::LeftOff { error, fault })) => {
                let resource = Arc::clone(connection.resource());
                drop(connection.roll_back().await);
                Decision::RolledBack(BranchFailure::of_commit(&resource, postgres_text(&error), fault))
            }
            Ok(Err(EndFailure::Failed(error))) => {
                connection.abort();
                // Without an error from the database, all that is known is that the connection was lost.
                Decision::Uncertain { error: error.as_db_error().map(|_| postgres_text(&error)) }
            }
            Ok(Err(EndFailure::Odd | EndFailure::NotReplicated)) | Err(_) => {
                connection.abort();
                Decision::Uncertain { error: None }
            }
        }
    }

    /// Prepares a two-phase branch, which can then commit or roll back after any crash. The branch may be prepared even
    /// after an error, if only the response was lost. The coordinator then finds it by name and rolls it back (P8).
    pub async fn prepare(self) -> Result<(), BranchFailure> {
        let resource = Arc::clone(self.connection.resource());
        let name = PreparedName { id: self.id, resource: resource.name.clone() };
        let end = script::prepare(&name);
        let failure = match timeout(DATABASE_COMMIT_WITHIN, self.mark_and(&end)).await {
            Ok(Ok(())) => {
                self.pool.put_ended(self.connection);
                return Ok(());
            }
            Ok(Err(EndFailure::LeftOff { error, fault })) => {
                BranchFailure::of_commit(&resource, postgres_text(&error), fault)
            }
            Ok(Err(EndFailure::Failed(error))) => {
                BranchFailure::of_commit(&resource, postgres_text(&error), fault_of(&error))
            }
            Ok(Err(EndFailure::NotReplicated)) => {
                not_to_commit(&resource.name, "the wait for a synchronous standby was cancelled".to_owned())
            }
            Ok(Err(EndFailure::Odd)) => {
                not_to_commit(&resource.name, "unexpected response to PREPARE TRANSACTION".to_owned())
            }
            Err(_) => not_to_commit(&resource.name, format!("no response within {DATABASE_COMMIT_WITHIN:?}")),
        };
        self.connection.abort();
        // A failure caused by a message does not indicate a problem with the database.
        if failure.blame == Blame::None {
            self.pool.idle.has_failed();
        }
        Err(failure)
    }

    async fn mark_and(&self, end: &str) -> Result<(), EndFailure> {
        let mark = self.connection.marker_row(&self.id.to_gtrid());
        let (deferred, own_user) = (script::DEFERRED, self.connection.own_user());
        let run = self.connection.run(&format!("{deferred}; {own_user}; {mark}; {end}")).await;
        judge(&self.connection, run.result, &run.rows)
    }
}

/// `rows` has the row count of each statement of the end that has succeeded.
pub(super) fn judge(
    connection: &PostgresConnection,
    result: Result<(), Error>,
    rows: &[u64],
) -> Result<(), EndFailure> {
    match (result, rows) {
        (Ok(()), _) if connection.notices.was_wait_cancelled() => Err(EndFailure::NotReplicated),
        (Ok(()), [_, _, _, 1, _]) => Ok(()),
        (Ok(()), _) => Err(EndFailure::Odd),
        (Err(error), [] | [_] | [_, _] | [_, _, _]) if is_of_statement(&error) => {
            // Handfast writes the marker row, so its failure never counts against the message.
            let fault = if rows.is_empty() { fault_of(&error) } else { Fault::World };
            Err(EndFailure::LeftOff { error, fault })
        }
        (Err(error), _) => Err(EndFailure::Failed(error)),
    }
}

#[async_trait]
impl LastResource for DoneBranch {
    fn resource(&self) -> &Arc<Resource> {
        self.connection.resource()
    }

    async fn probe(&mut self, sql: &str) -> Result<(), String> {
        self.connection.run(sql).await.result.map_err(|error| postgres_text(&error))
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

/// The ways in which the last message can fail.
#[derive(Debug)]
pub(super) enum EndFailure {
    /// A statement before the end failed. PostgreSQL skipped the end, so the outcome is not in doubt.
    LeftOff { error: Error, fault: Fault },
    /// The final statement failed, or it is unknown which statement failed.
    Failed(Error),
    /// The responses are missing, or do not match the statements.
    Odd,
    /// The wait for standbys was cancelled. The coordinator may not know yet that the database has any (P124).
    NotReplicated,
}

/// Checks for conditions that would fail the final batch: violated constraints, a replaced transaction or a missing
/// marker table. If the session has lost the prepared marker statement, the batch will use the full SQL text.
async fn examine(connection: &mut PostgresConnection) -> Result<(), BranchFailure> {
    let resource = Arc::clone(connection.resource());
    let table = resource.table(marker::OUTCOME_TABLE);
    let look = format!(
        "SELECT {}, pg_catalog.to_regclass({}) IS NOT NULL, \
         EXISTS (SELECT FROM pg_catalog.pg_prepared_statements WHERE name = '{MARK}')",
        own_sql::IS_BEGUN,
        literal(&table)
    );
    let run = connection.run(&format!("{}; {}; {look}", script::DEFERRED, connection.own_user())).await;
    match (run.result, run.row) {
        (Ok(()), Some(row)) if row.get(0) != Some("t") => {
            Err(not_to_commit(&resource.name, "a statement ended the database transaction".to_owned()))
        }
        (Ok(()), Some(row)) if row.get(1) != Some("t") => {
            Err(not_to_commit(&resource.name, format!("there is no table {table}")))
        }
        (Ok(()), Some(row)) => {
            if row.get(2) != Some("t") {
                connection.mark_used_otherwise();
            }
            Ok(())
        }
        (Ok(()), None) => Err(not_to_commit(&resource.name, "the pre-commit check returned no row".to_owned())),
        (Err(error), _) if run.rows.is_empty() => {
            Err(BranchFailure::of_commit(&resource, postgres_text(&error), fault_of(&error)))
        }
        (Err(error), _) => Err(not_to_commit(&resource.name, postgres_text(&error))),
    }
}

/// The fault behind an error of deferred work.
fn fault_of(error: &Error) -> Fault {
    let refusal = error.as_db_error().filter(|db_error| !is_of_schema(db_error));
    refusal.map_or(Fault::World, |db_error| Refusal::from(db_error).fault(StatementStage::End))
}

fn not_to_commit(resource: &ResourceName, error: String) -> BranchFailure {
    BranchFailure::blameless(RollbackCause::Database { resource: resource.clone(), error })
}

/// Whether PostgreSQL rejected a statement and kept the session open. If a pooler reports a lost connection instead,
/// the transaction may have committed.
pub(super) fn is_of_statement(error: &Error) -> bool {
    error.as_db_error().is_some_and(|db_error| {
        db_error.parsed_severity() == Some(Severity::Error) && !db_error.code().code().starts_with("08")
    })
}

fn is_fence(error: &Error, resource: &Resource) -> bool {
    let Some(db_error) = error.as_db_error() else {
        return false;
    };
    // The schema is quoted for SQL on one side and bare on the other.
    let bare = |quoted: &str| quoted.trim_matches('"').replace("\"\"", "\"");
    *db_error.code() == SqlState::UNIQUE_VIOLATION
        && db_error.table() == Some(marker::OUTCOME_TABLE)
        && db_error.schema() == Some(bare(&resource.schema).as_str())
}
