//! The database of a crash test. Besides the user's tables it has a tracking table, with one row for every message
//! whose statements committed.

use std::path::Path;

use handfast_checker::history::Row;
use handfast_db::sql::Dialect;
use handfast_db::{AdminConnection, Columns};
use handfast_drivers::databases::DatabaseLocation;

use crate::error::CrashTestError;
use crate::launcher::Variables;
use crate::limits::{DATABASE_WAIT, LOCKS_GO_WITHIN};

#[derive(Debug, Clone)]
pub struct Database {
    place: DatabaseLocation,
    /// The tracking table. It has no primary key, so duplicates stay visible. Every worker transaction writes to it
    /// first.
    table: String,
    /// The table for generated orders.
    orders: String,
    /// See [`crate::Settings::dialect`].
    pub(crate) dialect: Option<String>,
}

impl Database {
    /// `name` keeps its tables apart from those of other runs. Without a `place` it is a SQLite database in `directory`.
    pub fn new(place: Option<DatabaseLocation>, directory: &Path, name: &str) -> Database {
        let in_directory = || DatabaseLocation::sqlite(directory.join("database.sqlite").display().to_string());
        Database {
            place: place.unwrap_or_else(in_directory),
            table: format!("handfast_crash_test_{name}"),
            orders: format!("handfast_crash_orders_{name}"),
            dialect: None,
        }
    }

    pub fn table(&self) -> &str {
        &self.table
    }

    /// The name of the table for generated orders.
    pub fn orders(&self) -> &str {
        &self.orders
    }

    /// The URL, in the form that `handfast resource add --database` takes.
    pub fn url(&self) -> String {
        self.place.url()
    }

    /// The user's variables that an ODBC resource needs. Its password can only be in a secret file.
    pub(crate) fn variables(&self) -> Variables {
        let names = ["HANDFAST_SECRETS", "HANDFAST_ODBC", "ODBCINI", "ODBCSYSINI"];
        let path = |name| Some((name, std::path::absolute(std::env::var_os(name)?).ok()?));
        names.into_iter().filter(|_| self.place.database.dialect() == Dialect::Odbc).filter_map(path).collect()
    }

    /// Creates the tracking table and, if `orders` is set, the table for generated orders.
    pub async fn create(&self, orders: bool) -> Result<(), CrashTestError> {
        let Columns { position, exact, integer, text } = self.place.database.columns();
        let mut sql =
            format!("create table {} (position {position}, message {text}, transaction_id {text});", self.table);
        if orders {
            sql += &format!("create table {} (id {integer} not null, amount {exact} not null);", self.orders);
        }
        Ok(self.connect_admin().await?.run(&sql).await?)
    }

    /// Creates the table for generated orders with keys. Each marks its predecessor's row, which it finds by `id`.
    pub async fn create_keyed_orders(&self) -> Result<(), CrashTestError> {
        let Columns { exact, integer, .. } = self.place.database.columns();
        let columns =
            format!("id {integer} not null primary key, amount {exact} not null, followed integer default 0 not null");
        Ok(self.connect_admin().await?.run(&format!("create table {} ({columns})", self.orders)).await?)
    }

    /// The ids of the orders with keys that no later order has marked.
    pub async fn orders_not_followed(&self) -> Result<Vec<u64>, CrashTestError> {
        let sql = format!("select id from {} where followed = 0 order by id", self.orders);
        let rows = self.connect_admin().await?.rows(&sql).await?;
        Ok(rows.into_iter().flatten().filter_map(|id| id?.parse().ok()).collect())
    }

    /// Drops the tables of the test.
    pub async fn clear(&self) -> Result<(), CrashTestError> {
        let sql = format!("drop table if exists {}; drop table if exists {};", self.table, self.orders);
        Ok(self.connect_admin().await?.run(&sql).await?)
    }

    /// The rows that workers have left, in the order in which they were written.
    pub async fn rows(&self) -> Result<Vec<Row>, CrashTestError> {
        let sql = format!("select message, transaction_id from {} order by position", self.table);
        let rows = self.connect_admin().await?.rows(&sql).await?;
        let row = |mut found: Vec<Option<String>>| {
            let by = found.pop().flatten().unwrap_or_default();
            Row { key: found.pop().flatten().unwrap_or_default(), by, tokens: 0 }
        };
        Ok(rows.into_iter().map(row).collect())
    }

    /// The id and the amount of each row in the table of orders.
    pub async fn orders_written(&self) -> Result<Vec<Vec<Option<String>>>, CrashTestError> {
        Ok(self.connect_admin().await?.rows(&format!("select id, amount from {}", self.orders)).await?)
    }

    /// The names of all prepared transactions in it.
    pub async fn prepared(&self) -> Result<Vec<String>, CrashTestError> {
        Ok(self.connect_admin().await?.prepared().await?)
    }

    /// Describes the transactions that can still write in it or hold locks. Waits a while first, so that the backends of killed
    /// workers can notice their end.
    pub async fn holding(&self) -> Result<Vec<String>, CrashTestError> {
        Ok(self.connect_admin().await?.writers(&self.table, LOCKS_GO_WITHIN).await?)
    }

    async fn connect_admin(&self) -> Result<Box<dyn AdminConnection>, CrashTestError> {
        let mut connection = self.place.connect_admin(DATABASE_WAIT).await?;
        self.dialect.iter().try_for_each(|text| connection.use_dialect(text))?;
        Ok(connection)
    }
}
