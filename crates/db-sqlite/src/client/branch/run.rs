//! Runs a trigger's statements in a SQLite branch. They go to the connection's thread together, because each crossing
//! takes longer than a typical statement.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use handfast_db::limits::PIPELINE_BYTES_MAX;
use handfast_db::sql::{Dialect, Nature, check};
use handfast_db::{Bound, JsonRows};
use rusqlite::types::Value;

use super::{SqliteBranch, SqliteStatementError, owned};
use crate::client::thread::Command;
use crate::column_type::ColumnTypes;
use crate::values;

/// Statements that have not gone to the thread yet.
#[derive(Debug, Default)]
struct Unsent {
    statements: Vec<(String, Vec<Value>)>,
    bytes: usize,
}

impl SqliteBranch {
    /// `rows` collects the rows of the last statement.
    pub(super) async fn run_all(
        &mut self,
        statements: &[Bound<'_>],
        rows: Option<&mut JsonRows>,
    ) -> Result<(), SqliteStatementError> {
        if let Some(failure) = self.first_failure() {
            return Err(SqliteStatementError::RollbackOnly(failure.cause));
        }
        let mut unsent = Unsent::default();
        let mut types = ColumnTypes::new();
        for bound in statements {
            if unsent.bytes >= PIPELINE_BYTES_MAX {
                self.send(&mut unsent).await?;
            }
            let columns: Vec<_> =
                values::columns(bound).filter(|column| !types.contains_key(column)).cloned().collect();
            if !columns.is_empty() {
                // An earlier statement may create the table.
                self.send(&mut unsent).await?;
                types.extend(
                    self.connection.call(|reply| Command::ColumnTypes { columns, reply }).await.unwrap_or_default(),
                );
            }
            let (sql, given) = values::query(bound, &types);
            if check(Dialect::Sqlite, &sql)? == Nature::Session {
                self.connection.mark_used_otherwise();
                types.clear();
            }
            match given.iter().map(|value| owned(value)).collect() {
                Ok(params) => unsent.statements.push((sql, params)),
                Err(cause) => {
                    // The failure of an earlier statement takes precedence.
                    self.send(&mut unsent).await?;
                    return Err(self.unconvertible(cause));
                }
            }
            unsent.bytes += bound.bytes();
        }
        let last = rows.and_then(|rows| Some((unsent.statements.pop()?, rows)));
        self.send(&mut unsent).await?;
        if let Some(((sql, params), rows)) = last {
            self.is_running = true;
            let result =
                self.connection.call(|reply| Command::Collect { sql, params, rows: rows.clone(), reply }).await;
            *rows = self.conclude(result)?;
            self.finished.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    async fn send(&mut self, unsent: &mut Unsent) -> Result<(), SqliteStatementError> {
        let Unsent { statements, .. } = std::mem::take(unsent);
        if statements.is_empty() {
            return Ok(());
        }
        self.is_running = true;
        // The values are freed here, because an allocator is late to reuse a large buffer that another thread has freed.
        let (kept, finished) = (Arc::from(statements), Arc::clone(&self.finished));
        let result =
            self.connection.call(|reply| Command::Run { statements: Arc::clone(&kept), finished, reply }).await;
        self.conclude(result)
    }
}
