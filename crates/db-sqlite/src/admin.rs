//! A plain connection outside any Handfast transaction ([`AdminConnection`]). Its calls block, because the tools that
//! use it wait anyway.

use std::path::Path;
use std::time::Duration;

use async_trait::async_trait;
use handfast_db::{AdminConnection, AdminError, QueryResult};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Error, ErrorCode};

pub struct SqliteAdmin(Connection);

impl SqliteAdmin {
    /// Opens the file, creating it if necessary.
    pub fn open(path: &Path) -> Result<SqliteAdmin, AdminError> {
        let database = Connection::open(path).map_err(failed)?;
        database.pragma_update(None, "journal_mode", "wal").map_err(failed)?;
        Ok(SqliteAdmin(database))
    }
}

#[async_trait]
impl AdminConnection for SqliteAdmin {
    async fn run(&mut self, sql: &str) -> Result<(), AdminError> {
        self.0.execute_batch(sql).map_err(failed)
    }

    async fn query(&mut self, sql: &str) -> Result<QueryResult, AdminError> {
        let mut statement = self.0.prepare(sql).map_err(failed)?;
        let columns: Vec<String> = statement.column_names().map(str::to_owned).collect();
        let row = |row: &rusqlite::Row<'_>| (0..columns.len()).map(|index| row.get_ref(index).map(text)).collect();
        let rows = statement.query_map([], row).map_err(failed)?.collect::<Result<_, _>>().map_err(failed)?;
        Ok(QueryResult { columns, rows })
    }

    /// SQLite prepares nothing.
    async fn prepared(&mut self) -> Result<Vec<String>, AdminError> {
        Ok(Vec::new())
    }

    /// One writer locks the whole file.
    async fn writers(&mut self, _: &str, within: Duration) -> Result<Vec<String>, AdminError> {
        self.0.busy_timeout(within).map_err(failed)?;
        match self.0.execute_batch("begin immediate; rollback") {
            Err(error) if error.sqlite_error_code() == Some(ErrorCode::DatabaseBusy) => {
                Ok(vec!["another process that writes to the file".to_owned()])
            }
            other => other.map(|()| Vec::new()).map_err(failed),
        }
    }
}

fn text(value: ValueRef<'_>) -> Option<String> {
    match value {
        ValueRef::Null => None,
        ValueRef::Integer(number) => Some(number.to_string()),
        ValueRef::Real(number) => Some(number.to_string()),
        ValueRef::Text(text) | ValueRef::Blob(text) => Some(QueryResult::text(text)),
    }
}

fn failed(error: Error) -> AdminError {
    AdminError(error.into())
}
