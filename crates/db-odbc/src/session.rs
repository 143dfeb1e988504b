//! Connections to a registered database, with the dialect's settings, and the reads that the server and triggers share.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use handfast_db::Secrets;
use handfast_db::limits::SESSION_IDLE;
use handfast_protocol::marker::ROLLED_BACK;
use handfast_protocol::{GlobalId, Resource};
use tokio::time::Instant;
use uuid::Uuid;

use crate::codec::Isolation;
use crate::connection::{Connection, Source};
use crate::failure::Failure;
use crate::limits::KEYS_AT_ONCE;
use crate::sql::{Scratch, Sql, among, read_key};

/// Opens the sessions of one database, and keeps the idle ones.
#[derive(Debug)]
pub struct Sessions {
    pub source: Source,
    pub sql: Arc<Sql>,
    /// A stack, so that surplus sessions age and get closed. Never locked over an await.
    idle: Mutex<Vec<(Session, Instant)>>,
}

impl Sessions {
    pub fn new(source: Source, sql: Arc<Sql>) -> Sessions {
        Sessions { source, sql, idle: Mutex::default() }
    }

    pub fn of(resource: &Resource, secrets: &Secrets) -> Result<Sessions, Failure> {
        Ok(Sessions::new(Source::new(&resource.name, &resource.address, secrets), Sql::of(resource)?))
    }

    /// Opens a session that leads to the registered database (P3).
    pub async fn open(&self, level: Isolation) -> Result<Session, Failure> {
        let mut session = Session::new(self.source.connect().await?, Arc::clone(&self.sql), level).await?;
        session.check_resource().await.map(|()| session)
    }

    /// Like [`Self::open`], but prefers an idle session.
    pub async fn take(&self, level: Isolation, autocommits: bool) -> Result<Session, Failure> {
        let idle = {
            let mut idle = self.idle();
            idle.retain(|(session, since)| session.connection.is_reusable() && since.elapsed() < SESSION_IDLE);
            let fits =
                |(session, _): &(Session, _)| (session.level, session.connection.autocommits) == (level, autocommits);
            idle.iter().rposition(fits).map(|at| idle.remove(at).0)
        };
        let mut session = match idle {
            Some(session) => session,
            None => self.open(level).await?,
        };
        session.connection.set_autocommit(autocommits).await.map(|()| session)
    }

    /// The session's last transaction must have ended (P21).
    pub fn give_back(&self, session: Session) {
        self.idle().push((session, Instant::now()));
    }

    /// After the loss of one connection, each of the others would fail a call too.
    pub fn close_idle(&self) {
        self.idle().clear();
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(Session, Instant)>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
pub struct Session {
    pub connection: Connection,
    pub sql: Arc<Sql>,
    level: Isolation,
}

/// A row of the table of outcomes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    pub outcome: String,
    /// The counter as the driver writes it.
    pub asked: String,
}

impl Session {
    pub async fn new(mut connection: Connection, sql: Arc<Sql>, level: Isolation) -> Result<Session, Failure> {
        // A product without that level has a stricter one, or none that shows uncommitted rows.
        if connection.product.isolation_levels.contains(&level) {
            connection.set_isolation(level).await?;
        }
        connection.run_all(&sql.dialect.session).await?;
        Ok(Session { connection, sql, level })
    }

    /// Runs a statement after filling in the names of the tables.
    pub async fn run(&mut self, template: &str) -> Result<(), Failure> {
        self.connection.run(&self.sql.named(template)).await.map(drop)
    }

    /// The first column of a query, as in [`Self::run`]. An empty template has no rows.
    pub async fn column(&mut self, template: &str) -> Result<Vec<String>, Failure> {
        if template.is_empty() { Ok(Vec::new()) } else { self.connection.column(&self.sql.named(template)).await }
    }

    pub async fn resource_id(&mut self) -> Result<Option<Uuid>, Failure> {
        Ok(self.column("SELECT resource_id FROM {resource}").await?.first().and_then(|text| text.parse().ok()))
    }

    pub async fn check_resource(&mut self) -> Result<(), Failure> {
        let (expected, found) = (self.sql.resource_id, self.resource_id().await?);
        if found == Some(expected) { Ok(()) } else { Err(Failure::WrongResource { expected, found }) }
    }

    /// Checks that a row which is missing here is missing in the registered database, and not only in a replica.
    pub async fn check_primary(&mut self) -> Result<(), Failure> {
        self.check_resource().await?;
        self.connection.run(&self.sql.update(Scratch::Qualification.row(0), "asked = asked")).await?;
        self.guard(&Arc::clone(&self.sql).dialect.guard).await
    }

    /// Like [`Self::check_primary`], but also inserts a row and rolls back. With a full log, only that fails.
    pub async fn check_writes(&mut self) -> Result<(), Failure> {
        self.check_primary().await?;
        self.connection.set_autocommit(false).await?;
        self.connection.run(&self.sql.insert(Scratch::Qualification.new_row(), ROLLED_BACK)).await?;
        self.connection.roll_back().await?;
        self.connection.set_autocommit(true).await
    }

    /// Fails with the texts that a guard of the dialect returns (P49).
    pub async fn guard(&mut self, query: &str) -> Result<(), Failure> {
        let problems = self.column(query).await?;
        if problems.is_empty() { Ok(()) } else { Err(Failure::Unfit(problems.join("; "))) }
    }

    /// The committed rows with these keys. It waits for no lock, and may miss a row that another session is changing.
    pub async fn stored(&mut self, ids: &[GlobalId]) -> Result<BTreeMap<GlobalId, Row>, Failure> {
        self.rows_among(&Arc::clone(&self.sql).dialect.stored, ids).await
    }

    /// The committed rows with these keys, and those of this session's transaction.
    pub async fn read(&mut self, ids: &[GlobalId]) -> Result<BTreeMap<GlobalId, Row>, Failure> {
        self.rows_among(&Arc::clone(&self.sql).dialect.read, ids).await
    }

    async fn rows_among(&mut self, template: &str, ids: &[GlobalId]) -> Result<BTreeMap<GlobalId, Row>, Failure> {
        let mut rows = BTreeMap::new();
        for ids in ids.chunks(KEYS_AT_ONCE) {
            rows.append(&mut self.rows(template, &among(ids)).await?);
        }
        Ok(rows)
    }

    pub async fn rows(&mut self, template: &str, keys: &str) -> Result<BTreeMap<GlobalId, Row>, Failure> {
        let rows = self.connection.texts(&self.sql.with_keys(template, keys)).await?;
        let row = |row: Vec<String>| {
            let [key, outcome, asked] = row.try_into().ok()?;
            Some((read_key(&key)?, Row { outcome, asked }))
        };
        Ok(rows.into_iter().filter_map(row).collect())
    }

    /// Each statement commits by itself, so that it holds few locks.
    pub async fn delete(&mut self, ids: &[GlobalId]) -> Result<(), Failure> {
        for ids in ids.chunks(KEYS_AT_ONCE) {
            self.connection.run(&self.sql.with_keys(&self.sql.dialect.delete, &among(ids))).await?;
        }
        Ok(())
    }
}
