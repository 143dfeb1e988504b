//! Samples from a second connection whether a statement is waiting for a lock ([`LockWaits`]).
//!
//! The session state shows waits for a table or for GET_LOCK, but not for a row. MariaDB is configured not to wait for
//! rows at all. MySQL waits at least a second, so its row lock waits are detected separately ([`RowWaits`]).

use std::convert::Infallible;
use std::sync::{Arc, Once};

use handfast_db::LockWaits;
use handfast_protocol::Resource;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};
use tokio::time::{Instant, sleep};

use super::connection::MysqlConnection;
use crate::limits::{LOCK_SAMPLE_INTERVAL, SHORTEST_ROW_WAIT_ENDS};

/// Selects the total and the current number of row lock waits across all sessions. It needs no privilege.
pub(super) const WAITS_BEGUN: &str = "SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_waits'";
const WAITS_NOW: &str = "SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'";

/// Polls until it is dropped. If the database cannot be queried, no waits are recorded. `begun` is the result of
/// [`WAITS_BEGUN`] before the first statement.
pub(super) async fn watch_for_locks(
    resource: &Arc<Resource>,
    session: u32,
    begun: String,
    waits: &LockWaits,
) -> Infallible {
    if let Ok(MysqlConnection { mut conn, .. }) = MysqlConnection::connect(resource).await
        && let Ok(mut rows) = RowWaits::choose(&mut conn, session, begun).await
    {
        while let Ok(is_waiting) = look(&mut conn, session, &mut rows).await {
            waits.note(is_waiting);
            sleep(LOCK_SAMPLE_INTERVAL).await;
        }
    }
    std::future::pending().await
}

async fn look(conn: &mut Conn, session: u32, rows: &mut RowWaits) -> Result<bool, Error> {
    // Each user may see the sessions of his own.
    let state = format!("SELECT COALESCE(STATE, '') FROM information_schema.processlist WHERE ID = {session}");
    match conn.query_first::<String, _>(state).await?.unwrap_or_default().as_str() {
        "User lock" => Ok(true),
        "User sleep" => Ok(false),
        state if state.starts_with("Waiting for ") && state.ends_with(" lock") => Ok(true),
        _ => rows.is_waiting(conn).await,
    }
}

/// How a session's row lock waits are detected.
enum RowWaits {
    /// There are none.
    Refused,
    /// The performance schema lists the waits. Reading it needs a privilege that few users have.
    Listed { thread: u64 },
    /// The server's counters show that some session waits, and that a wait began so recently that it may be this session's. In doubt the
    /// message is spared.
    Counted { begun: String, last_began: Option<Instant> },
}

impl RowWaits {
    async fn choose(conn: &mut Conn, session: u32, begun: String) -> Result<RowWaits, Error> {
        if conn.query_first("SELECT VERSION() LIKE '%MariaDB%'").await? == Some(true) {
            return Ok(RowWaits::Refused);
        }
        let thread = format!("SELECT PS_THREAD_ID({session}), COUNT(*) FROM performance_schema.data_lock_waits");
        if let Ok(Some((Some(thread), _))) = conn.query_first::<(Option<u64>, u64), _>(thread).await {
            return Ok(RowWaits::Listed { thread });
        }
        static WARNED: Once = Once::new();
        WARNED.call_once(|| {
            tracing::warn!(
                "this user cannot see which MySQL session waits for a row lock, so a slow message can block its queue \
                 while other sessions wait for locks; grant SELECT on performance_schema.data_lock_waits"
            );
        });
        Ok(RowWaits::Counted { begun, last_began: None })
    }

    async fn is_waiting(&mut self, conn: &mut Conn) -> Result<bool, Error> {
        match self {
            RowWaits::Refused => Ok(false),
            RowWaits::Listed { thread } => {
                let listed =
                    format!("SELECT 1 FROM performance_schema.data_lock_waits WHERE REQUESTING_THREAD_ID = {thread}");
                Ok(conn.query_first::<u8, _>(listed).await?.is_some())
            }
            RowWaits::Counted { begun, last_began } => {
                let is_anybody_waiting = status(conn, WAITS_NOW).await? != "0";
                let total = status(conn, WAITS_BEGUN).await?;
                if total != *begun {
                    (*begun, *last_began) = (total, Some(Instant::now()));
                }
                Ok(is_anybody_waiting && last_began.is_some_and(|at| at.elapsed() < SHORTEST_ROW_WAIT_ENDS))
            }
        }
    }
}

async fn status(conn: &mut Conn, sql: &str) -> Result<String, Error> {
    Ok(conn.query_first::<(String, String), _>(sql).await?.unwrap_or_default().1)
}
