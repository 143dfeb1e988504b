//! A client's connection to MariaDB or MySQL. It is verified when opened (P3), and pooled or closed when its
//! transaction ends.

use std::sync::Arc;
use std::time::Duration;

use handfast_db::limits::{
    DATABASE_COMMIT_WITHIN, DATABASE_CONNECT_WITHIN, FILED_USER_AGE_MAX, PIPELINE_BYTES_MAX, STATEMENTS_KEPT_MAX,
};
use handfast_db::script::ScriptFault;
use handfast_db::{Bound, Buffers, Idle, JoinError, Secrets};
use handfast_protocol::{GlobalId, Resource, marker};
use mysql_async::consts::StatusFlags;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, OptsBuilder};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::column_types::ColumnTypes;
use super::pipeline::NamedStatements;
use super::pool::IncompleteRollbacks;
use crate::address::MysqlAddress;
use crate::connect::{ConnectError, connect, is_mariadb, is_multi_primary};
use crate::fault::has_ended;
use crate::limits::{IDLE_AGE_MAX, KILL_CONNECTIONS_MAX};
use crate::run::{Run, run};
use crate::values;
use crate::{codes, own_sql, script};

#[derive(Debug)]
pub struct MysqlConnection {
    resource: Arc<Resource>,
    pub conn: Conn,
    /// Present on the application's own connection.
    lent: Option<Lent>,
    /// The session has only read and written rows, so it can be reused as if it were new.
    is_clean: bool,
    /// A procedure has run, so the next transaction needs [`Self::reset`].
    pub has_called: bool,
    pub buffers: Buffers,
    opened: Instant,
    idle_since: Instant,
    /// Set if a secret file has chosen the user.
    reused_until: Option<Instant>,
    /// The server's maximum packet size in bytes.
    pub packet_max: usize,
    /// The spare savepoints that the open transaction has left.
    spares: usize,
    pub column_types: ColumnTypes,
    pub named: NamedStatements,
    /// Distinguishes this server from others behind the same address.
    node: String,
    is_mariadb: bool,
    /// Its transactions use XA, for two phases, or so that a procedure cannot commit (P242).
    uses_xa: bool,
    /// The xid of the open transaction as SQL, if that is an XA transaction.
    xid: Option<String>,
    /// The transaction that uses the connection, and where its rollback is noted if rows remain.
    user: Option<(GlobalId, IncompleteRollbacks)>,
}

#[derive(Debug)]
struct Lent {
    back: oneshot::Sender<Conn>,
    /// Sets the session as it was.
    restore: String,
}

impl MysqlConnection {
    pub async fn connect(resource: &Arc<Resource>) -> Result<MysqlConnection, JoinError> {
        let mut address: MysqlAddress =
            resource.address.parse().map_err(|cause| JoinError::Address(Box::new(cause)))?;
        address.opts = OptsBuilder::from_opts(address.opts).stmt_cache_size(STATEMENTS_KEPT_MAX).into();
        let connected = connect(
            &address,
            &resource.name,
            resource.passwords,
            &Secrets::from_environment(),
            DATABASE_CONNECT_WITHIN,
        )
        .await;
        let conn = connected.map_err(not_connected)?;
        let mut connection = MysqlConnection::new(resource, conn, None);
        connection.reused_until = address.user.is_empty().then(|| Instant::now() + FILED_USER_AGE_MAX);
        connection.run(own_sql::OWN_SETTINGS).await.result.map_err(database)?;
        connection.set().await?;
        Ok(connection)
    }

    /// Removes what a procedure may have left in the session, such as a temporary table or a variable. Returns `None`
    /// if the server has an `init_connect`, whose settings only a new connection gets.
    pub async fn reset(mut self) -> Option<MysqlConnection> {
        // A reset replaces the collation of the login with that of the server.
        let sql = "SELECT CONCAT('SET SESSION collation_connection = ', QUOTE(@@SESSION.collation_connection)) \
                   FROM DUAL WHERE COALESCE(@@GLOBAL.init_connect, '') = ''";
        let collation: String = self.conn.query_first(sql).await.ok()??;
        self.conn.reset().await.ok().filter(|is_reset| *is_reset)?;
        self.run(&format!("{collation}; {}; {}", own_sql::OWN_SETTINGS, own_sql::READ_ONLY)).await.result.ok()?;
        self.column_types.forget();
        Some(MysqlConnection { has_called: false, named: NamedStatements::default(), ..self })
    }

    /// Takes the application's own connection.
    pub async fn lend(
        resource: &Arc<Resource>,
        mut conn: Conn,
        back: oneshot::Sender<Conn>,
    ) -> Result<MysqlConnection, JoinError> {
        // The variable for the access mode has another name at each of the two.
        let access =
            if is_mariadb(&mut conn).await.map_err(database)? { "tx_read_only" } else { "transaction_read_only" };
        let settings = format!(
            "SELECT CONCAT('SET SESSION autocommit = ', @@SESSION.autocommit, ', SESSION completion_type = ', \
             QUOTE(@@SESSION.completion_type), ', SESSION wait_timeout = ', @@SESSION.wait_timeout, \
             '; SET SESSION TRANSACTION ', IF(@@SESSION.{access}, 'READ ONLY', 'READ WRITE'))"
        );
        let restore: Option<String> = conn.query_first(settings).await.map_err(database)?;
        if is_in_transaction(&conn) {
            return Err(JoinError::TransactionOpen);
        }
        let lent = Some(Lent { back, restore: restore.ok_or(JoinError::Broken)? });
        let mut connection = MysqlConnection::new(resource, conn, lent);
        connection.set().await?;
        Ok(connection)
    }

    fn new(resource: &Arc<Resource>, conn: Conn, lent: Option<Lent>) -> MysqlConnection {
        let (opened, idle_since) = (Instant::now(), Instant::now());
        MysqlConnection {
            resource: Arc::clone(resource),
            conn,
            lent,
            is_clean: true,
            has_called: false,
            buffers: Buffers::default(),
            opened,
            idle_since,
            reused_until: None,
            packet_max: usize::MAX,
            spares: 0,
            column_types: ColumnTypes::default(),
            named: NamedStatements::default(),
            node: String::new(),
            is_mariadb: false,
            uses_xa: false,
            xid: None,
            user: None,
        }
    }

    /// Configures the session, and checks that the server is the registered database (P3), is writable and flushes each
    /// commit.
    async fn set(&mut self) -> Result<(), JoinError> {
        self.run(own_sql::READ_ONLY).await.result.map_err(database)?;
        let sql = format!(
            "SELECT (SELECT resource_id FROM {}), {}, {}, @@GLOBAL.innodb_flush_log_at_trx_commit, \
             @@GLOBAL.sync_binlog, @@SESSION.max_allowed_packet, CONCAT_WS(' ', @@hostname, @@port, @@server_id)",
            self.resource.table(marker::RESOURCE_TABLE),
            script::TAKES_WRITES,
            script::IS_FLUSHED
        );
        let row: Option<(Option<String>, _, _, _, _, _, _)> = match self.conn.query_first(sql).await {
            Ok(row) => row,
            Err(Error::Server(db_error)) if db_error.code == NO_TABLE => {
                return Err(JoinError::Wrong { expected: self.resource.id, found: None });
            }
            // The database user needs privileges on the Handfast tables.
            Err(Error::Server(db_error)) if codes::STATEMENT.contains(&db_error.code) => {
                return Err(JoinError::Withheld { reason: db_error.to_string() });
            }
            Err(error) => return Err(database(error)),
        };
        let (found, takes_writes, is_flushed, flush, sync_binlog, packet_max, node): (_, bool, bool, _, _, _, _) =
            row.ok_or(JoinError::Broken)?;
        if found.as_ref() != Some(&self.resource.id.to_string()) {
            return Err(JoinError::Wrong { expected: self.resource.id, found });
        }
        if !takes_writes {
            return Err(JoinError::ReadOnly);
        }
        if !is_flushed {
            // An administrator may restore these settings at any time.
            return Err(JoinError::Database(Box::new(NotFlushed { flush, sync_binlog })));
        }
        if !self.resource.kind.is_last_resource() {
            let is_detached = self.conn.query_first(format!("SELECT {}", script::IS_DETACHED)).await;
            if is_detached.map_err(database)? != Some(true) {
                return Err(JoinError::Database("two-phase commit needs xa_detach_on_prepare = ON".into()));
            }
        }
        if self.lent.is_some() || self.reused_until.is_some() {
            // The server's own check may not see the tables of this user.
            self.run(&format!("SET {}", script::check_engines())).await.result.map_err(database)?;
        }
        self.is_mariadb = is_mariadb(&mut self.conn).await.map_err(database)?;
        self.uses_xa = !self.resource.kind.is_last_resource()
            || self.is_mariadb && !is_multi_primary(&mut self.conn).await.map_err(database)?;
        (self.packet_max, self.node) = (packet_max, node);
        Ok(())
    }

    /// Gives the connection to a transaction, which has not begun, or has begun in a pipeline.
    pub(super) fn assign(&mut self, id: GlobalId, incomplete: &IncompleteRollbacks) {
        (self.user, self.xid) = (Some((id, incomplete.clone())), None);
    }

    pub fn xid(&self) -> Option<&str> {
        self.xid.as_deref()
    }

    /// Begins a transaction that has this long. At least `checks` calls of [`Self::check`] are conclusive.
    pub async fn begin(&mut self, left: Duration, checks: usize) -> Result<(), Error> {
        let branch = self.user.as_ref().filter(|_| self.uses_xa).map(|(id, _)| id.branch(self.resource.name.bqual()));
        (self.spares, self.xid) = (checks, branch.as_ref().map(own_sql::xid));
        self.run(&own_sql::begin(left, checks, self.xid())).await.result
    }

    /// Fails if the open transaction is not the one that was begun. After a read of an Aria table each check uses up a spare
    /// savepoint. Without one it only tests the connection, and the proof is left to the commit (P48).
    pub async fn check(&mut self) -> Result<(), Error> {
        if self.spares == 0 {
            return self.conn.ping().await;
        }
        match self.run(&own_sql::check(self.spares)).await {
            Run { answered: 1, result: Err(Error::Server(db_error)), .. }
                if codes::NO_SAVEPOINT.contains(&db_error.code) =>
            {
                self.spares -= 1;
                Ok(())
            }
            run => run.result,
        }
    }

    /// Whether a check has failed because a statement has ended the transaction. None can commit an XA transaction.
    pub fn may_have_stored(&self, error: &Error) -> bool {
        self.xid.is_none() && has_ended(error)
    }

    pub async fn run(&mut self, sql: &str) -> Run {
        run(&mut self.conn, sql).await
    }

    /// The text that executes the statement in a pipeline, unless it has to run alone.
    pub fn execution(&mut self, bound: &Bound<'_>) -> Option<String> {
        let bytes_max = self.pipeline_bytes_max();
        if bound.bytes() >= bytes_max || self.column_types.refusal(bound).is_some() {
            return None;
        }
        let (sql, given) = values::query(bound, |source| self.column_types.get(source)).ok()?;
        self.named.execution(sql, &given).filter(|execution| execution.len() < bytes_max)
    }

    /// A pipeline's query may reach twice this size.
    pub fn pipeline_bytes_max(&self) -> usize {
        PIPELINE_BYTES_MAX.min(self.packet_max / 4)
    }

    pub fn resource(&self) -> &Arc<Resource> {
        &self.resource
    }

    /// Marks the connection as not reusable, because state may remain in the session.
    pub fn mark_used_otherwise(&mut self) {
        self.is_clean = false;
    }

    /// Releases a connection whose transaction has definitely ended. A lent connection goes back to the application;
    /// any other is returned if it is reusable.
    pub async fn end(mut self) -> Option<MysqlConnection> {
        if let Some(Lent { back, restore }) = self.lent.take() {
            if timeout(DATABASE_CONNECT_WITHIN, self.run(&restore)).await.is_ok_and(|run| run.result.is_ok()) {
                // An application that no longer wants it lets it close.
                drop(back.send(self.conn));
            }
            return None;
        }
        self.idle_since = Instant::now();
        self.is_clean.then_some(self)
    }

    /// Rolls back and releases the connection.
    pub async fn roll_back(mut self) -> Option<MysqlConnection> {
        // A value may have been refused because its column has another type now.
        self.column_types.forget();
        timeout(DATABASE_COMMIT_WITHIN, self.roll_back_checked()).await.ok()?.ok()?;
        self.end().await
    }

    /// Notes it if rows remain (P244). After a deadlock, the warning has come with the failed statement.
    async fn roll_back_checked(&mut self) -> Result<(), Error> {
        let was_incomplete = self.warns_of_incomplete_rollback().await?;
        self.send_rollback().await?;
        if was_incomplete || (self.conn.get_warnings() > 0 && self.warns_of_incomplete_rollback().await?) {
            let checked = self.run(&script::check_remains("", self.is_mariadb)).await.result;
            if checked.is_err_and(|error| error.to_string().contains(ScriptFault::RowsRemain.word())) {
                self.user.iter().for_each(|(id, incomplete)| incomplete.insert(*id));
            }
        }
        Ok(())
    }

    async fn warns_of_incomplete_rollback(&mut self) -> Result<bool, Error> {
        let warnings: Vec<(String, u16, Vec<u8>)> = self.conn.query("SHOW WARNINGS").await?;
        Ok(warnings.iter().any(|(_, code, _)| *code == script::INCOMPLETE_ROLLBACK))
    }

    async fn send_rollback(&mut self) -> Result<(), Error> {
        let Some(xid) = &self.xid else { return self.conn.query_drop(script::ROLL_BACK).await };
        let [end, roll_back] = own_sql::roll_back_xa(xid);
        self.conn.query_drop(end).await.ok();
        match self.conn.query_drop(roll_back).await {
            Err(Error::Server(db_error)) if codes::NO_BRANCH.contains(&db_error.code) => Ok(()),
            ended => ended,
        }
    }

    /// Behind a load balancer a connection may lead to another node, where the same number belongs to another session.
    async fn connect_to_node(resource: &Arc<Resource>, node: &str) -> Option<MysqlConnection> {
        // Keep these connections open, so that a least-connections load balancer moves on to the next node.
        let mut others = Vec::new();
        while others.len() < KILL_CONNECTIONS_MAX {
            match MysqlConnection::connect(resource).await {
                Ok(connection) if connection.node == node => return Some(connection),
                Ok(connection) => others.push(Some(connection)),
                Err(JoinError::ReadOnly) => others.push(None),
                Err(_) => break,
            }
        }
        None
    }

    /// Kills a statement whose caller has stopped waiting, which also ends the transaction.
    pub async fn kill(self) {
        let killed = self.cut_off();
        drop(self);
        killed.await;
    }

    /// Kills the session over another connection.
    pub fn cut_off(&self) -> impl Future<Output = ()> + use<> {
        let (id, resource, opened, node) = (self.conn.id(), Arc::clone(&self.resource), self.opened, self.node.clone());
        async move {
            let age = opened.elapsed();
            let killed = async {
                let mut other = MysqlConnection::connect_to_node(&resource, &node).await?;
                // A restarted server reuses connection ids.
                let uptime = "SHOW GLOBAL STATUS LIKE 'Uptime'";
                let (_, seconds) = other.conn.query_first::<(String, u64), _>(uptime).await.ok()??;
                if seconds < age.as_secs() {
                    return Some(());
                }
                other.conn.query_drop(format!("KILL {id}")).await.ok()
            };
            if Box::pin(killed).await.is_none() {
                tracing::debug!(resource = %resource.name, "a statement could not be cancelled");
            }
        }
    }
}

impl Idle for MysqlConnection {
    fn fits(&self, resource: &Resource) -> bool {
        *self.resource == *resource
            && !self.conn.is_disconnected()
            && self.idle_since.elapsed() < IDLE_AGE_MAX
            && self.reused_until.is_none_or(|until| Instant::now() < until)
    }
}

const NO_TABLE: u16 = 1146;

/// The server does not flush each commit (P49).
#[derive(Debug, thiserror::Error)]
#[error(
    "a power failure can lose commits: innodb_flush_log_at_trx_commit is {flush}, sync_binlog is {sync_binlog}; set \
     both to 1"
)]
struct NotFlushed {
    flush: u64,
    sync_binlog: u64,
}

/// Whether the server's last response reported an open transaction.
pub fn is_in_transaction(conn: &Conn) -> bool {
    conn.last_ok_packet().is_some_and(|ok| ok.status_flags().contains(StatusFlags::SERVER_STATUS_IN_TRANS))
}

pub fn database(cause: Error) -> JoinError {
    JoinError::Database(Box::new(cause))
}

fn not_connected(error: ConnectError) -> JoinError {
    match error {
        ConnectError::TimedOut { within, .. } => JoinError::TimedOut { within },
        ConnectError::Address(_) | ConnectError::Tls(_) | ConnectError::SecretFile(_) | ConnectError::NoUser(_) => {
            JoinError::Withheld { reason: error.to_string() }
        }
        error => JoinError::Database(Box::new(error)),
    }
}
