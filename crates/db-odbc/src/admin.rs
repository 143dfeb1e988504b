//! A plain connection, with which a crash test creates and reads its tables.

use std::time::Duration;

use async_trait::async_trait;
use handfast_db::{AdminConnection, AdminError, CallError, Class, QueryResult, Secrets, fill};
use handfast_protocol::ResourceName;
use tokio::time::{Instant, sleep};

use crate::address::Address;
use crate::connection::{Connection, Source};
use crate::dialect::Dialect;
use crate::failure::Failure;

/// The name of the resource of a crash test, and so of its secret file.
const RESOURCE: &str = "ledger";

/// The time for updating every row of a crash test's table on a busy host.
const UPDATE_WITHIN: Duration = Duration::from_secs(30);

const RETRIED_EVERY: Duration = Duration::from_millis(200);

pub struct OdbcAdmin {
    connection: Connection,
    dialect: Dialect,
}

impl From<Failure> for AdminError {
    fn from(failure: Failure) -> AdminError {
        AdminError(failure.into())
    }
}

impl OdbcAdmin {
    pub async fn connect(address: &str, within: Duration) -> Result<OdbcAdmin, Failure> {
        let name = ResourceName::new(RESOURCE).expect("the name is valid");
        let (source, until) = (Source::new(&name, address, &Secrets::from_environment()), Instant::now() + within);
        let connection = loop {
            match source.connect().await {
                Err(Failure::Login { diagnostic, .. })
                    if diagnostic.is_loss_of_connection() && Instant::now() < until => {}
                Err(failure @ Failure::Login { .. }) => return Err(failure),
                Err(failure) if failure.class() == Class::Unreachable && Instant::now() < until => {}
                connected => break connected?,
            }
            sleep(RETRIED_EVERY).await;
        };
        let named = address.parse::<Address>()?.dialect.and_then(|name| Dialect::shipped(&name));
        let dialect = named.or_else(|| Dialect::shipped(Dialect::name_for(&connection.product.name)));
        Ok(OdbcAdmin { connection, dialect: dialect.expect("every product has a shipped dialect") })
    }

    async fn run_one(&mut self, sql: &str) -> Result<(), Failure> {
        // Few products know IF EXISTS.
        if let Some(table) = sql.strip_prefix("drop table if exists ") {
            let exists = self.connection.run(&format!("select 1 from {table} where 1 = 0")).await.is_ok();
            return if exists { self.connection.run(&format!("drop table {table}")).await.map(drop) } else { Ok(()) };
        }
        let Dialect { position, exact, integer, text, .. } = &self.dialect;
        let mut result = Ok(());
        for position in position {
            let types = [("position", position.as_str()), ("exact", exact), ("integer", integer), ("text", text)];
            result = self.connection.run(&fill(sql, &types)).await.map(drop);
            if result.is_ok() || !sql.contains("{position}") {
                break;
            }
        }
        result
    }
}

#[async_trait]
impl AdminConnection for OdbcAdmin {
    fn use_dialect(&mut self, text: &str) -> Result<(), AdminError> {
        self.dialect = Dialect::parse(text).map_err(Failure::from)?;
        Ok(())
    }

    async fn run(&mut self, sql: &str) -> Result<(), AdminError> {
        for statement in sql.split(';').map(str::trim).filter(|statement| !statement.is_empty()) {
            self.run_one(statement).await?;
        }
        Ok(())
    }

    async fn query(&mut self, sql: &str) -> Result<QueryResult, AdminError> {
        let found = self.connection.run_within(sql, Duration::ZERO).await?;
        let texts =
            |row: Vec<Option<Vec<u8>>>| row.iter().map(|value| value.as_deref().map(QueryResult::text)).collect();
        let columns = found.columns.into_iter().map(|(name, _)| name).collect();
        Ok(QueryResult { columns, rows: found.rows.into_iter().map(texts).collect() })
    }

    /// An ODBC resource prepares nothing.
    async fn prepared(&mut self) -> Result<Vec<String>, AdminError> {
        Ok(Vec::new())
    }

    /// ODBC cannot list transactions. An update of every row waits for those that have changed one.
    async fn writers(&mut self, table: &str, within: Duration) -> Result<Vec<String>, AdminError> {
        match self.connection.run_within(&format!("update {table} set message = message"), within + UPDATE_WITHIN).await
        {
            Ok(_) => Ok(Vec::new()),
            Err(failure) if failure.class() == Class::TimedOut => Ok(vec![format!("a transaction that locks {table}")]),
            Err(failure) => Err(failure.into()),
        }
    }
}
