//! Sends several statements in one batch. The server stops at the first statement that fails.

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, Row};

/// The results of a batch of statements.
#[derive(Debug)]
pub struct Run {
    /// The number of statements that succeeded.
    pub answered: usize,
    /// The last row that one of them gave.
    pub row: Option<Row>,
    pub result: Result<(), Error>,
}

pub async fn run(conn: &mut Conn, sql: &str) -> Run {
    let mut run = Run { answered: 0, row: None, result: Ok(()) };
    run.result = read(conn, sql, &mut run.answered, &mut run.row).await;
    run
}

/// Adds one to `answered` as each statement succeeds, so the count is valid after a cancellation too.
pub async fn read(conn: &mut Conn, sql: &str, answered: &mut usize, last: &mut Option<Row>) -> Result<(), Error> {
    let mut answers = conn.query_iter(sql).await?;
    loop {
        let is_answered = answers.columns().is_some();
        // An error from the statement after the last result is also returned here.
        while let Some(row) = answers.next().await? {
            *last = Some(row);
        }
        if !is_answered {
            return Ok(());
        }
        *answered += 1;
    }
}
