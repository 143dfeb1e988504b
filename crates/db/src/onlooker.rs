//! A connection beside all transactions: crash tests and the demo make their tables by it, and look at the result.

use std::error::Error;
use std::time::Duration;

use async_trait::async_trait;

/// A connection like that of the database's own program.
#[async_trait]
pub trait Onlooker: Send {
    /// Runs statements, with semicolons between them.
    async fn run(&mut self, sql: &str) -> Result<(), LookError>;

    /// Every row, each value as text; `None` for NULL.
    async fn rows(&mut self, sql: &str) -> Result<Vec<Vec<Option<String>>>, LookError>;

    /// The names of all prepared branches, whoever prepared them.
    async fn prepared(&mut self) -> Result<Vec<String>, LookError>;

    /// Names in words the transactions that can still write to `table` or lock others out. Waits up to `within` for them to end.
    async fn writers(&mut self, table: &str, within: Duration) -> Result<Vec<String>, LookError>;
}

/// The error of the database or of its driver.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct LookError(pub Box<dyn Error + Send + Sync>);

/// The words of a database for columns that each of them has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Columns {
    /// A number that counts the rows as they are written.
    pub position: &'static str,
    /// A number that keeps each digit.
    pub exact: &'static str,
}
