//! A coordinator connection, configured with timeouts and to read committed data.

use async_trait::async_trait;
use handfast_db::Secrets;
use handfast_db::limits::{CONNECT_TIMEOUT, LOCK_TIMEOUT, SESSION_IDLE};
use handfast_db::script::Instance;
use handfast_protocol::{PasswordPolicy, Resource, ResourceName};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};
use uuid::Uuid;

use super::failure::{Failure, NO_TABLE};
use crate::address::MysqlAddress;
use crate::connect::{connect, is_multi_primary};
use crate::run::{Run, run};
use crate::script;
use crate::tables::Tables;

#[derive(Debug)]
pub struct Session {
    pub conn: Conn,
}

impl Session {
    pub async fn connect(
        address: &MysqlAddress,
        name: &ResourceName,
        passwords: PasswordPolicy,
        secrets: &Secrets,
    ) -> Result<Session, Failure> {
        let conn = connect(address, name, passwords, secrets, CONNECT_TIMEOUT).await?;
        let mut session = Session { conn };
        let (lock, idle) = (LOCK_TIMEOUT.as_secs(), (SESSION_IDLE * 2).as_secs());
        let set = format!(
            "SET NAMES utf8mb4; SET SESSION autocommit = 1, SESSION completion_type = 'NO_CHAIN', SESSION wait_timeout = {idle}, \
             SESSION lock_wait_timeout = {lock}, SESSION innodb_lock_wait_timeout = {lock}, SESSION sql_safe_updates = 0; \
             SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE"
        );
        session.run(&set).await.result?;
        Ok(session)
    }

    pub async fn run(&mut self, sql: &str) -> Run {
        run(&mut self.conn, sql).await
    }

    pub async fn check_resource(&mut self, resource: &Resource) -> Result<(), Failure> {
        let found = self.resource_id(&Tables::of(resource)).await?;
        if found == Some(resource.id) { Ok(()) } else { Err(Failure::WrongResource { found }) }
    }

    pub async fn check_writable(&mut self) -> Result<(), Failure> {
        let takes_writes = self.conn.query_first(format!("SELECT {}", script::TAKES_WRITES)).await?;
        if takes_writes == Some(true) { Ok(()) } else { Err(Failure::Unfit) }
    }

    /// MySQL can disable it at any time, and commits go on.
    pub async fn has_redo_log(&mut self) -> Result<bool, Failure> {
        let found: Option<(String, String)> =
            self.conn.query_first("SHOW STATUS LIKE 'Innodb_redo_log_enabled'").await?;
        Ok(found.is_none_or(|(_, value)| value != "OFF"))
    }

    pub async fn instance(&mut self) -> Result<Instance, Failure> {
        let read = "SELECT VERSION() LIKE '%MariaDB%', @@max_allowed_packet";
        let (is_mariadb, statement_bytes_max) = self.conn.query_first(read).await?.unwrap_or_default();
        Ok(Instance { is_mariadb, is_multi_primary: is_multi_primary(&mut self.conn).await?, statement_bytes_max })
    }

    /// The id that the database has, if it has one.
    pub async fn resource_id(&mut self, tables: &Tables) -> Result<Option<Uuid>, Failure> {
        match self.conn.query_first::<String, _>(tables.select_resource_id()).await {
            Ok(found) => Ok(found.and_then(|text| Uuid::try_parse(&text).ok())),
            Err(Error::Server(db_error)) if db_error.code == NO_TABLE => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

#[async_trait]
impl handfast_db::Session for Session {
    type Failure = Failure;

    async fn open(resource: &Resource, secrets: &Secrets) -> Result<Session, Failure> {
        let mut session =
            Session::connect(&resource.address.parse()?, &resource.name, resource.passwords, secrets).await?;
        session.check_resource(resource).await?;
        Ok(session)
    }

    fn is_open(&self) -> bool {
        !self.conn.is_disconnected()
    }
}
