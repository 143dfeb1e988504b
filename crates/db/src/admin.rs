//! Plain database connections outside any Handfast transaction. Crash tests and the demo use them to create tables and
//! verify results.

use std::error::Error;
use std::time::Duration;

use async_trait::async_trait;

/// A plain connection, like that of `psql` or `sqlite3`.
#[async_trait]
pub trait AdminConnection: Send {
    /// Takes the types for [`Columns`] from the text of a dialect file.
    fn use_dialect(&mut self, _text: &str) -> Result<(), AdminError> {
        Err(AdminError("only a database behind ODBC has a dialect".into()))
    }

    /// Runs statements, with semicolons between them.
    async fn run(&mut self, sql: &str) -> Result<(), AdminError>;

    async fn query(&mut self, sql: &str) -> Result<QueryResult, AdminError>;

    /// The rows of [`AdminConnection::query`].
    async fn rows(&mut self, sql: &str) -> Result<Vec<Vec<Option<String>>>, AdminError> {
        Ok(self.query(sql).await?.rows)
    }

    /// Returns the names of the prepared branches, which may include those of other applications.
    async fn prepared(&mut self) -> Result<Vec<String>, AdminError>;

    /// Waits up to `within` for transactions that can still write to or lock `table`, and describes those that remain.
    async fn writers(&mut self, table: &str, within: Duration) -> Result<Vec<String>, AdminError>;
}

#[derive(Debug, Default)]
pub struct QueryResult {
    /// The names of the columns. They may be missing if there is no row.
    pub columns: Vec<String>,
    /// Every row, each value as text; `None` for NULL.
    pub rows: Vec<Vec<Option<String>>>,
}

impl QueryResult {
    /// The text of a value. Bytes that are not UTF-8 are escaped, so that different values stay different.
    pub fn text(bytes: &[u8]) -> String {
        str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), str::to_owned)
    }
}

/// The error of the database or of its driver.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct AdminError(pub Box<dyn Error + Send + Sync>);

/// The database-specific SQL for column types. Those of ODBC are placeholders, which [`AdminConnection::run`] fills.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Columns {
    /// An auto-incrementing row number.
    pub position: &'static str,
    /// A number that is stored without rounding.
    pub exact: &'static str,
    pub integer: &'static str,
    /// At least 200 characters.
    pub text: &'static str,
}
