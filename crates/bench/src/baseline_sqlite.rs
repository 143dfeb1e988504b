//! The SQLite baseline: the row changes of the `pair` benchmark without a queue manager. It uses one connection with
//! the durability settings that the server requires of a resource.

use std::path::{Path, PathBuf};

use rusqlite::{Connection, TransactionBehavior};

use crate::error::BenchError;
use crate::fixture::remove_database;
use crate::ledger::{Order, sql};
use crate::load::LoadClient;
use crate::work::Iteration;

/// The only client of the file, because SQLite allows one writer at a time.
#[derive(Debug)]
pub struct SqliteBaseline {
    connection: Connection,
    next_order: u64,
}

impl SqliteBaseline {
    pub const NAME: &str = "rows";
    pub const WHAT: &str = "only the row changes, in a SQLite file, one local commit, no queue";

    /// Returns a path for the baseline's file next to `database`, unique to this process.
    pub fn file_beside(database: &Path) -> PathBuf {
        let mut name = database.as_os_str().to_owned();
        name.push(format!("-rival-{}", std::process::id()));
        name.into()
    }

    /// SQLite's version and durability settings.
    pub fn describe() -> String {
        format!("SQLite {}, journal_mode WAL, synchronous FULL", rusqlite::version())
    }

    /// Makes the file with its tables.
    pub fn prepare(file: &Path) -> Result<SqliteBaseline, BenchError> {
        let connection = Connection::open(file)?;
        let tables = format!(
            "pragma journal_mode = wal; pragma synchronous = full; begin; {}; {}; {}; commit",
            sql::CREATE_ORDERS,
            sql::CREATE_BALANCES,
            sql::fill_balances(""),
        );
        connection.execute_batch(&tables)?;
        Ok(SqliteBaseline { connection, next_order: 0 })
    }

    pub fn clear_up(file: &Path) -> Result<(), BenchError> {
        remove_database(file).map_err(|cause| BenchError::File { path: file.to_owned(), cause })
    }

    fn apply(&mut self, order: &Order) -> Result<(), rusqlite::Error> {
        let transaction = self.connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        transaction.prepare_cached(sql::SQLITE_INSERT_ORDER)?.execute((order.id, order.account, order.cents))?;
        transaction.prepare_cached(sql::SQLITE_UPDATE_BALANCE)?.execute((order.cents, order.account))?;
        transaction.commit()
    }
}

impl LoadClient for SqliteBaseline {
    async fn turn(&mut self) -> Result<Iteration, BenchError> {
        let order = Order::numbered(self.next_order);
        self.next_order += 1;
        self.apply(&order)?;
        // The write above blocks this thread, whose only other job is to show the progress.
        tokio::task::yield_now().await;
        Ok(Iteration::Done)
    }
}
