//! The demo's database: created here, written by the trigger and read by the audit.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use handfast_db::{AdminConnection, Columns};
use handfast_drivers::databases::DatabaseLocation;
use handfast_temp_postgres::{Options as PostgresOptions, PostgresServer};

use crate::demo::orders::Orders;
use crate::demo::settings::{LINE, LedgerChoice, Settings};

/// A database that was killed has to answer within this time.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// The number of orders that fail at first.
const FAILING: usize = 10;

/// Violates a primary key for an order that is still listed in `blocked_orders`.
pub const FAIL_IF_BLOCKED: &str =
    "insert into blocked_orders select handfast_line from blocked_orders where handfast_line = :handfast_line";

pub enum Ledger {
    Sqlite {
        path: PathBuf,
    },
    /// The user's own database, which is not killed.
    Own(DatabaseLocation),
    Private {
        server: Box<PostgresServer>,
    },
}

/// One row that was written: the line of its order, and the value for the sum.
pub type Written = (u64, Option<String>);

impl Ledger {
    pub fn start(choice: &LedgerChoice, directory: &Path) -> anyhow::Result<Ledger> {
        Ok(match choice {
            LedgerChoice::Sqlite => Ledger::Sqlite { path: directory.join("ledger.db") },
            LedgerChoice::Own(place) => Ledger::Own(place.clone()),
            LedgerChoice::PrivatePostgres => {
                let server = tokio::task::block_in_place(|| PostgresServer::start(PostgresOptions::default()));
                let server = server
                    .context("cannot start a temporary PostgreSQL server; use an existing one with --postgres=URL")?;
                Ledger::Private { server: Box::new(server) }
            }
        })
    }

    /// Kills the private server and starts it again. Does nothing to the other databases.
    pub fn crash(&mut self) -> anyhow::Result<()> {
        if let Ledger::Private { server } = self {
            tokio::task::block_in_place(|| server.restart())?;
        }
        Ok(())
    }

    pub fn is_private(&self) -> bool {
        matches!(self, Ledger::Private { .. })
    }

    fn place(&self) -> DatabaseLocation {
        match self {
            Ledger::Sqlite { path } => DatabaseLocation::sqlite(path.display().to_string()),
            Ledger::Own(place) => place.clone(),
            Ledger::Private { server } => DatabaseLocation::postgres(server.url()),
        }
    }

    /// The URL, in the form that `handfast resource add --database` takes.
    pub fn url(&self) -> String {
        self.place().url()
    }

    /// Quotes an SQL identifier.
    pub fn quoted(&self, name: &str) -> String {
        self.place().database.quoted(name)
    }

    async fn connect_admin(&self) -> anyhow::Result<Box<dyn AdminConnection>> {
        self.place().connect_admin(RECOVERY_TIMEOUT).await.context("the database")
    }

    /// Runs the user's SQL, or makes a table of the file's columns. The table has no key, so a row that is written twice is there
    /// twice, and the audit finds it.
    pub async fn create(&self, settings: &Settings, orders: &Orders) -> anyhow::Result<()> {
        let own = settings.own_sql.as_ref();
        let mut statements = own.map_or_else(|| vec![self.table(orders)], |own| own.create.clone());
        if settings.has_failures {
            let blocked = orders.lines.chunks(orders.lines.len().div_ceil(FAILING));
            let rows: Vec<String> = blocked.map(|lines| format!("({})", lines[lines.len() / 2])).collect();
            statements.push(format!("create table blocked_orders ({LINE} bigint primary key)"));
            statements.push(format!("insert into blocked_orders values {}", rows.join(", ")));
        }
        let mut database = self.connect_admin().await?;
        for sql in statements {
            database.run(&sql).await.with_context(|| sql.clone())?;
        }
        Ok(())
    }

    /// Lets the next try of this order succeed.
    pub async fn unblock(&self, line: u64) -> anyhow::Result<()> {
        let sql = format!("delete from blocked_orders where {LINE} = {line}");
        self.connect_admin().await?.run(&sql).await.context(sql)
    }

    fn table(&self, orders: &Orders) -> String {
        let Columns { position, exact, .. } = self.place().database.columns();
        let mut columns = vec![format!("handfast_position {position}"), format!("{LINE} bigint not null")];
        for column in &orders.columns {
            let is_sum = orders.sum_column.as_ref() == Some(column);
            let kind = if is_sum { exact } else { "text" };
            columns.push(format!("{} {kind}", self.quoted(column)));
        }
        format!("create table orders ({})", columns.join(", "))
    }

    /// Every row that was written, in the order of writing.
    pub async fn rows(&self, settings: &Settings, orders: &Orders) -> anyhow::Result<Vec<Written>> {
        let sum = orders.sum_column.as_deref().map_or_else(|| "null".to_owned(), |column| self.quoted(column));
        let of_our_table = || format!("select {LINE}, {sum} from orders order by handfast_position");
        let sql = settings.own_sql.as_ref().map_or_else(of_our_table, |own| own.audit.clone());
        let rows = self.connect_admin().await?.rows(&sql).await.with_context(|| sql.clone())?;
        let value = |row: &[Option<String>], index: usize| row.get(index).cloned().flatten();
        rows.iter().map(|row| written(value(row, 0).as_deref(), value(row, 1))).collect()
    }
}

fn written(line: Option<&str>, value: Option<String>) -> anyhow::Result<Written> {
    let line = line.context("the audit found a row without a line number")?;
    let line = line.parse().with_context(|| format!("the audit found a row with the invalid line number {line:?}"))?;
    Ok((line, value))
}
