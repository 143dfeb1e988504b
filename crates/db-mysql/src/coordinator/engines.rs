//! Finds tables whose storage engine cannot roll back, such as MyISAM and Aria (P229). A statement can name any database
//! of the instance, so all that the user sees are searched.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use mysql_async::prelude::Queryable;
use tokio::time::Instant;

use super::failure::Failure;
use super::session::Session;
use crate::limits::TABLES_NAMED_MAX;
use crate::tables::quoted;

/// The comment of a table that transactions only read, or whose rows may repeat.
pub const EXEMPTING_COMMENT: &str = "needs no rollback";

pub const SYSTEM_DATABASES: &str = "'mysql', 'sys', 'information_schema', 'performance_schema'";

/// The explicit limits override the server's `sql_select_limit`.
const NONTRANSACTIONAL: &str = "\
    SELECT table_name, table_comment FROM information_schema.tables \
    WHERE table_schema = ? AND table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') \
    AND engine IN (SELECT engine FROM information_schema.engines WHERE transactions = 'NO') LIMIT 4294967295";

/// Only this catalog has the privileges that roles and patterns give.
const WRITABLE: &str = "\
    SELECT DISTINCT table_name FROM information_schema.columns \
    WHERE table_schema = ? AND (privileges LIKE '%insert%' OR privileges LIKE '%update%') LIMIT 4294967295";

#[derive(Debug, Default)]
pub struct Engines {
    /// The database at which the last check has failed or run out of time. The next one goes on there.
    resumes_at: Mutex<String>,
}

impl Engines {
    /// Searches the session's own database, and as many others as there is time for.
    pub async fn check(&self, session: &mut Session, within: Duration) -> Result<(), Failure> {
        let own: Option<String> = session.conn.query_first("SELECT COALESCE(DATABASE(), '')").await?;
        check_database(session, &own.unwrap_or_default()).await?;
        let others = format!(
            "SELECT schema_name FROM information_schema.schemata \
             WHERE schema_name NOT IN (DATABASE(), {SYSTEM_DATABASES}) LIMIT 4294967295"
        );
        let mut others: Vec<String> = session.conn.query(others).await?;
        others.sort_unstable();
        let resumes_at = || self.resumes_at.lock().unwrap_or_else(PoisonError::into_inner);
        let searched = others.partition_point(|database| *database < *resumes_at());
        others.rotate_left(searched);
        let began = Instant::now();
        for database in others {
            resumes_at().clone_from(&database);
            if began.elapsed() >= within {
                break;
            }
            check_database(session, &database).await?;
        }
        Ok(())
    }
}

async fn check_database(session: &mut Session, database: &str) -> Result<(), Failure> {
    let mut tables: Vec<(String, Option<String>)> = session.conn.exec(NONTRANSACTIONAL, (database,)).await?;
    tables.retain(|(_, comment)| !comment.as_ref().is_some_and(|comment| comment.contains(EXEMPTING_COMMENT)));
    if tables.is_empty() {
        return Ok(());
    }
    let mut writable: Vec<String> = session.conn.exec(WRITABLE, (database,)).await?;
    writable.retain(|name| tables.iter().any(|(table, _)| table == name));
    writable.sort_unstable();
    let named = writable.iter().take(TABLES_NAMED_MAX).map(|table| format!("{}.{}", quoted(database), quoted(table)));
    let more = (writable.len() > TABLES_NAMED_MAX).then(|| format!("and {} more", writable.len() - TABLES_NAMED_MAX));
    let tables = Vec::from_iter(named.chain(more)).join(", ");
    if tables.is_empty() { Ok(()) } else { Err(Failure::NoRollback { tables }) }
}
