//! Executes a trigger's prepared statements in as few round trips as memory allows, if possible together with the
//! statements that begin and commit the transaction.

use futures_util::future::try_join_all;
use handfast_db::Bound;
use handfast_db::limits::PIPELINE_BYTES_MAX;
use handfast_protocol::{GlobalId, Resource, marker};
use tokio_postgres::{Client, Error, Statement};

use super::fault::StatementStage;
use super::pipeline::Pipeline;
use crate::limits::{PIPELINE_STATEMENTS_MAX, SYNCED_STATEMENTS_MAX};
use crate::values::Query;
use crate::{own_sql, script};

/// A prepared statement with the values of one message.
#[derive(Debug)]
pub(super) struct Execution<'a> {
    pub statement: Statement,
    /// The stage by which its failure is classified.
    pub stage: StatementStage,
    pub query: &'a Query,
    pub bound: &'a Bound<'a>,
}

/// Handfast's own statements, prepared one by one, because a pipeline takes no simple query.
#[derive(Debug)]
pub(super) struct OwnStatements {
    pub begin: Vec<Statement>,
    /// The statements of [`super::end`]. Only the marker row's has a parameter.
    pub end: Vec<Statement>,
}

impl OwnStatements {
    pub async fn prepare(client: &Client, resource: &Resource) -> Result<OwnStatements, Error> {
        let mark = own_sql::mark(&resource.table(marker::OUTCOME_TABLE), "$1");
        let begin = own_sql::BEGIN.split("; ");
        let end = [script::DEFERRED].into_iter().chain(own_sql::OWN_USER.split("; ")).chain([&*mark, "COMMIT"]);
        let texts: Vec<&str> = begin.clone().chain(end).collect();
        let mut statements = try_join_all(texts.into_iter().map(|sql| client.prepare(sql))).await?;
        let end = statements.split_off(begin.count());
        Ok(OwnStatements { begin: statements, end })
    }
}

/// What [`execute_all`] sends.
#[derive(Debug, Clone, Copy)]
pub(super) enum Plan<'a> {
    /// Only the executions.
    Work { shares_sync: bool },
    /// BEGIN and the type checks go ahead of them. If there is an id, its marker row and COMMIT follow them.
    Transaction { own: &'a OwnStatements, checks: &'a [Statement], commits: Option<GlobalId> },
}

/// How far [`execute_all`] got with Handfast's own statements.
#[derive(Debug, Default)]
pub(super) struct OwnProgress {
    /// The statements of the beginning that are not known to have succeeded.
    pub unbegun: usize,
    /// Present if COMMIT may have been sent: the row count of each statement of the end that has succeeded.
    pub end: Option<Vec<u64>>,
}

/// Returns the first failure. Adds one to `finished` for each execution that is known to have succeeded before it.
pub(super) async fn execute_all(
    client: &Client,
    plan: Plan<'_>,
    executions: &[Execution<'_>],
    (finished, progress): (&mut usize, &mut OwnProgress),
) -> Result<(), Error> {
    let (shares_sync, mut begin, end, gtrid) = match plan {
        Plan::Work { shares_sync } => (shares_sync, Vec::new(), &[][..], None),
        Plan::Transaction { own, checks, commits } => {
            (true, own.begin.iter().chain(checks).collect(), &own.end[..], commits.map(GlobalId::to_bytes))
        }
    };
    let most = if shares_sync { PIPELINE_STATEMENTS_MAX } else { SYNCED_STATEMENTS_MAX };
    let (mut unsent, all) = (executions.iter(), *finished + executions.len());
    progress.unbegun = begin.len();
    while unsent.len() > 0 {
        let (mut pipeline, mut bytes) = (Pipeline::new(client, shares_sync), 0);
        for statement in std::mem::take(&mut begin) {
            pipeline.push(client.execute(statement, &[])).await;
        }
        for Execution { statement, query, bound, .. } in unsent.by_ref().take(most) {
            pipeline.push(client.execute_raw(statement, query.values(&bound.values))).await;
            bytes += bound.bytes();
            if bytes >= PIPELINE_BYTES_MAX {
                break;
            }
        }
        if let Some(gtrid) = gtrid.as_ref().filter(|_| unsent.len() == 0 && !pipeline.has_failed()) {
            progress.end = Some(Vec::new());
            for statement in end {
                pipeline.push(client.execute_raw(statement, vec![&gtrid[..]; statement.params().len()])).await;
            }
        }
        let succeeded = |rows| match &mut progress.end {
            _ if progress.unbegun > 0 => progress.unbegun -= 1,
            Some(end) if *finished == all => end.push(rows),
            _ => *finished += 1,
        };
        pipeline.finish(succeeded).await?;
    }
    Ok(())
}
