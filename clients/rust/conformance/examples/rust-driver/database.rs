//! The application's own database connections, which it lends to transactions.

use std::sync::Weak;

use handfast_client::mysql_async::prelude::Queryable;
use handfast_client::{Lent, Transaction, mysql_async, rusqlite, tokio_postgres};
use serde_json::json;
use tokio::sync::Mutex;

use crate::command::Command;
use crate::failure::{Answer, Failure};

pub enum Connection {
    Postgres(Loan<tokio_postgres::Client>),
    Mysql(Loan<mysql_async::Conn>),
    Sqlite(Loan<rusqlite::Connection>),
}

/// A connection that the driver has, has lent, or has lost to a failed transaction.
pub struct Loan<T> {
    own: Option<T>,
    lent: Option<Lent<T>>,
}

impl<T> Loan<T> {
    fn new(own: T) -> Loan<T> {
        Loan { own: Some(own), lent: None }
    }

    async fn take(&mut self) -> Result<T, Failure> {
        let own = match self.lent.take() {
            Some(lent) => lent.back().await,
            None => self.own.take(),
        };
        own.ok_or_else(|| Failure::database("the connection is closed"))
    }

    async fn get(&mut self) -> Result<&mut T, Failure> {
        let own = self.take().await?;
        Ok(self.own.insert(own))
    }
}

impl Connection {
    pub async fn open(url: &str) -> Result<Connection, Failure> {
        if let Some(file) = url.strip_prefix("sqlite:") {
            return Ok(Connection::Sqlite(Loan::new(rusqlite::Connection::open(file).map_err(Failure::database)?)));
        }
        if url.starts_with("mysql:") {
            // Otherwise the driver changes to the server's Unix socket, and bypasses the proxy.
            let conn = mysql_async::Conn::from_url(format!("{url}?prefer_socket=false")).await;
            return Ok(Connection::Mysql(Loan::new(conn.map_err(Failure::database)?)));
        }
        let (client, io) = tokio_postgres::connect(url, tokio_postgres::NoTls).await.map_err(Failure::database)?;
        tokio::spawn(io);
        Ok(Connection::Postgres(Loan::new(client)))
    }

    pub async fn join(&mut self, transaction: &mut Transaction, name: &str) -> Answer {
        match self {
            Connection::Postgres(loan) => {
                loan.lent = Some(transaction.enlist_postgres(name, loan.take().await?).await?)
            }
            Connection::Mysql(loan) => loan.lent = Some(transaction.enlist_mysql(name, loan.take().await?).await?),
            Connection::Sqlite(loan) => loan.lent = Some(transaction.enlist_sqlite(name, loan.take().await?).await?),
        }
        Ok(json!({}))
    }

    pub async fn execute_in(&mut self, transaction: &mut Transaction, command: &Command) -> Answer {
        let (name, sql, value) = (&command.resource, &command.sql, command.value.iter());
        match self {
            Connection::Postgres(_) => {
                let (branch, values) = (transaction.postgres(name).await?, Vec::from_iter(value.map(|it| it as _)));
                branch.execute(&sql.replace('?', "$1"), &values).await.map_err(Failure::database)?;
            }
            Connection::Mysql(_) => {
                let branch = transaction.mysql(name).await?;
                branch.exec_drop(sql, Vec::from_iter(value.cloned())).await.map_err(Failure::database)?;
            }
            Connection::Sqlite(_) => {
                let (branch, values) = (transaction.sqlite(name).await?, Vec::from_iter(value.map(|it| it as _)));
                branch.execute(sql, &values).await.map_err(Failure::database)?;
            }
        }
        Ok(json!({}))
    }

    pub async fn execute(&mut self, sql: &str) -> Answer {
        match self {
            Connection::Postgres(loan) => loan.get().await?.batch_execute(sql).await.map_err(Failure::of_driver)?,
            Connection::Mysql(loan) => loan.get().await?.query_drop(sql).await.map_err(Failure::of_driver)?,
            Connection::Sqlite(loan) => {
                let connection = loan.get().await?;
                tokio::task::block_in_place(|| connection.execute_batch(sql)).map_err(Failure::of_driver)?;
            }
        }
        Ok(json!({}))
    }
}

/// What `within` runs its SQL on: a connection unless the suite has closed it, or nothing.
pub struct Executor(pub Option<Weak<Mutex<Connection>>>);

impl Executor {
    pub async fn execute(&self, sql: &str) -> Result<(), String> {
        let Some(connection) = &self.0 else { return Ok(()) };
        let connection = connection.upgrade().ok_or("the connection is closed")?;
        connection.lock().await.execute(sql).await.map(drop).map_err(|failure| failure.text)
    }
}
