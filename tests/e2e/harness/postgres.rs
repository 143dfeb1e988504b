//! Connections and settings of the tests' PostgreSQL servers.

use handfast_temp_postgres::PostgresServer;
use tokio_postgres::{Client, NoTls};

use super::until;

/// A client whose connection runs as a task of the current runtime.
pub async fn connect(url: &str) -> Result<Client, tokio_postgres::Error> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// Makes each commit wait for the standby with this name, or for none if the name is empty.
pub fn set_standby(database: &PostgresServer, name: &str) {
    database.psql(&format!("alter system set synchronous_standby_names = '{name}'")).unwrap();
    database.psql("select pg_reload_conf()").unwrap();
    until("the setting holds", || database.psql("show synchronous_standby_names").unwrap() == name);
}
