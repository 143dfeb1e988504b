//! Executes prepared statements without waiting for the response to each one. PostgreSQL runs them in order. After a
//! failure it refuses the rest, because the transaction is aborted.

use std::collections::VecDeque;

use futures_util::FutureExt;
use futures_util::future::{Either, ready};
use handfast_db::Bound;
use handfast_db::limits::PIPELINE_BYTES_MAX;
use tokio_postgres::{Client, Error, Statement};

use super::fault::StatementStage;
use crate::limits::PIPELINE_STATEMENTS_MAX;
use crate::values::Query;

/// A prepared statement with the values of one message.
#[derive(Debug)]
pub(super) struct Execution<'a> {
    pub statement: Statement,
    /// The stage by which its failure is classified.
    pub stage: StatementStage,
    pub query: &'a Query,
    pub bound: &'a Bound<'a>,
}

/// Returns the first failure. Adds one to `finished` for each statement that succeeds before it.
pub(super) async fn execute_all(
    client: &Client,
    executions: &[Execution<'_>],
    finished: &mut usize,
) -> Result<(), Error> {
    let (mut unsent, mut sent, mut bytes) = (executions.iter(), VecDeque::new(), 0);
    loop {
        // The pipeline is refilled only when it is half empty, so that many statements share one write.
        let refills = sent.len() <= PIPELINE_STATEMENTS_MAX / 2;
        while refills
            && sent.len() < PIPELINE_STATEMENTS_MAX
            && bytes < PIPELINE_BYTES_MAX
            && let Some(Execution { statement, query, bound, .. }) = unsent.next()
        {
            let mut response = Box::pin(client.execute_raw(statement, query.values(&bound.values)));
            // The driver queues a request when its future is first polled.
            let response = match response.as_mut().now_or_never() {
                Some(result) => Either::Left(ready(result)),
                None => Either::Right(response),
            };
            bytes += bound.bytes();
            sent.push_back((response, bound.bytes()));
        }
        let Some((response, size)) = sent.pop_front() else { return Ok(()) };
        response.await?;
        bytes -= size;
        *finished += 1;
    }
}
