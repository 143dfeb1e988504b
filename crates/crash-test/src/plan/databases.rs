//! The temporary databases of a run, and the variables that lead the programs to them.

use std::path::Path;

use anyhow::{Context, anyhow};
use handfast_db::{AdminConnection, AdminError, QueryResult};
use handfast_drivers::databases::DatabaseLocation;
use handfast_temp_mariadb::MariadbServer;
use handfast_temp_postgres::{Options, PostgresServer};

use super::file::{self, Engine, variable_part};
use super::limits::REQUEST_TIMEOUT;

const HOST: &str = "127.0.0.1";

pub struct Database {
    pub name: String,
    pub location: DatabaseLocation,
    server: Server,
}

enum Server {
    Postgres(Box<PostgresServer>),
    Mariadb(MariadbServer),
    /// SQLite runs in the programs.
    None,
}

/// Keeps the causes of the driver's error, which have the database's own message.
fn failed(error: AdminError) -> anyhow::Error {
    anyhow!(error.0)
}

/// Whether MySQL takes the place of MariaDB.
pub fn runs_mysql() -> bool {
    std::env::var_os("HANDFAST_MYSQL").is_some()
}

/// The user's `PGSSLMODE` is not meant for a temporary server.
fn location_of(url: &str) -> DatabaseLocation {
    let url = if url.starts_with("postgres") { &format!("{url}?sslmode=disable") } else { url };
    DatabaseLocation::by_url(url).expect("a temporary server has a known URL")
}

impl Database {
    /// Starts a server with one empty database, which has the name of the resource.
    pub async fn start(plan: &file::Database, directory: &Path) -> anyhow::Result<Database> {
        let name = plan.name.clone();
        let (server, url, create) = match plan.engine {
            Engine::Postgres => {
                let server = PostgresServer::start(Options::default())?;
                let (url, create) = (server.url(), format!("CREATE DATABASE \"{name}\""));
                (Server::Postgres(Box::new(server)), url, create)
            }
            Engine::Mariadb => {
                let server = MariadbServer::start(&[])?;
                let (url, create) = (server.url(), format!("CREATE DATABASE `{name}`"));
                (Server::Mariadb(server), url, create)
            }
            Engine::Sqlite => {
                let location = DatabaseLocation::sqlite(directory.join(&plan.file).display().to_string());
                let database = Database { name, location, server: Server::None };
                return database.connect().await.map(|_| database);
            }
        };
        let (address, existing) = url.rsplit_once('/').context("the URL has no database")?;
        let mut database = Database { name, location: location_of(&url), server };
        if existing != database.name {
            database.run(&create).await?;
            database.location = location_of(&format!("{address}/{}", database.name));
        }
        Ok(database)
    }

    pub async fn connect(&self) -> anyhow::Result<Box<dyn AdminConnection>> {
        self.location.connect_admin(REQUEST_TIMEOUT).await.map_err(failed)
    }

    pub async fn run(&self, sql: &str) -> anyhow::Result<()> {
        self.connect().await?.run(sql).await.map_err(failed)
    }

    pub async fn query(&self, sql: &str) -> anyhow::Result<QueryResult> {
        self.connect().await?.query(sql).await.map_err(failed)
    }

    /// Skips a value of each sequence, as a rollback does. A result that shows such values then differs from that of a
    /// run without this call. SQLite gives the values of a rollback out again.
    pub async fn skip_sequence_values(&self) -> anyhow::Result<()> {
        match self.server {
            Server::Postgres(_) => {
                self.run("SELECT nextval(oid) FROM pg_class WHERE relkind = 'S' AND relpersistence <> 't'").await
            }
            Server::Mariadb(_) => {
                let statements = "SELECT IF(table_type = 'SEQUENCE', CONCAT('DO NEXTVAL(', name, ')'), \
                        CONCAT('ALTER TABLE ', name, ' AUTO_INCREMENT = ', auto_increment + 1)) \
                    FROM (SELECT CONCAT('`', REPLACE(table_name, '`', '``'), '`') AS name, table_type, auto_increment \
                        FROM information_schema.tables WHERE table_schema = DATABASE()) AS own \
                    WHERE auto_increment IS NOT NULL OR table_type = 'SEQUENCE'";
                for statement in self.query(statements).await?.rows.iter().flatten().flatten() {
                    // A program may hold a lock of the table for as long as it runs.
                    self.run(&format!("SET lock_wait_timeout = 1; {statement}")).await.ok();
                }
                Ok(())
            }
            Server::None => Ok(()),
        }
    }

    pub fn has_server(&self) -> bool {
        !matches!(self.server, Server::None)
    }

    pub fn kill(&mut self) {
        match &mut self.server {
            Server::Postgres(server) => server.kill(),
            Server::Mariadb(server) => server.kill(),
            Server::None => {}
        }
    }

    pub fn restart(&mut self) -> anyhow::Result<()> {
        match &mut self.server {
            Server::Postgres(server) => Ok(server.restart()?),
            Server::Mariadb(server) => Ok(server.restart()?),
            Server::None => Ok(()),
        }
    }

    /// The database's own variables, and those that drivers and frameworks read by default.
    pub fn variables(&self) -> Vec<(String, String)> {
        let (name, url) = (self.name.as_str(), self.location.url());
        // The URL of a temporary server is SCHEME://USER@HOST:PORT/NAME.
        let (user, port) = match url.split(['/', '@', ':']).collect::<Vec<_>>()[..] {
            [_, _, _, user, _, port, _] => (user, port),
            _ => ("", ""),
        };
        let urls = |scheme, driver| {
            (
                format!("{scheme}://{user}@{HOST}:{port}/{name}"),
                format!("jdbc:{driver}://{HOST}:{port}/{name}?user={user}"),
            )
        };
        let ((url, jdbc), own, usual) = match self.server {
            Server::Postgres(_) => (
                urls("postgresql", "postgresql"),
                vec![("PORT", port), ("USER", user)],
                vec![
                    ("PGHOST", HOST),
                    ("PGPORT", port),
                    ("PGUSER", user),
                    ("PGDATABASE", name),
                    ("PGSSLMODE", "disable"),
                ],
            ),
            Server::Mariadb(_) => (
                urls("mysql", if runs_mysql() { "mysql" } else { "mariadb" }),
                vec![("PORT", port), ("USER", user)],
                vec![("MYSQL_HOST", HOST), ("MYSQL_TCP_PORT", port)],
            ),
            Server::None => {
                ((url.clone(), format!("jdbc:{url}")), vec![("PATH", self.location.address.as_str())], Vec::new())
            }
        };
        let own = own.into_iter().chain([("URL", url.as_str()), ("JDBC_URL", &jdbc)]);
        let own = own.map(|(part, value)| (format!("TEST_{}_{part}", variable_part(name)), value.to_owned()));
        let usual = usual.into_iter().chain([("DATABASE_URL", url.as_str()), ("SPRING_DATASOURCE_URL", &jdbc)]);
        own.chain(usual.map(|(name, value)| (name.to_owned(), value.to_owned()))).collect()
    }
}
