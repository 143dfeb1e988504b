//! The SQL that begins and ends a branch on a connection that Handfast has opened, or has borrowed whole.
//!
//! The commit is one query: the deferred constraints, [`OWN_USER`], the marker row and `COMMIT`. If a statement before
//! the last one fails, PostgreSQL skips the rest, and nothing is committed (P6).

use std::time::Duration;

use handfast_protocol::marker::COMMITTED;

use crate::script::IS_FLUSHED;

/// Only [`BEGIN`] then allows a transaction to write.
pub const READ_ONLY: &str = "SET default_transaction_read_only = on";

/// The setting is reset when the transaction ends, whoever ends it. Its value is constant, so that statistics by
/// statement have a single entry.
pub const BEGIN: &str = "BEGIN READ WRITE; SET LOCAL handfast.transaction = 'begun'";

/// [`BEGIN`], with a limit for each pause. No query follows, because that would fix the isolation level.
pub fn begin(idle_limit: Option<Duration>) -> String {
    let Some(limit) = idle_limit else { return BEGIN.to_owned() };
    format!("{BEGIN}; SET LOCAL idle_in_transaction_session_timeout = '{}s'", limit.as_secs())
}

pub const IS_BEGUN: &str = "(pg_catalog.current_setting('handfast.transaction', true) = 'begun')";

/// A role that a statement has assumed may lack access to the marker table.
pub const OWN_USER: &str = "RESET SESSION AUTHORIZATION; RESET ROLE";

/// Inserts the marker row (P11). In another transaction than that of [`BEGIN`], the outcome is null, and is refused.
pub fn mark(outcome: &str, gtrid: &str) -> String {
    format!(
        "INSERT INTO {outcome} (gtrid, outcome) \
         VALUES ({gtrid}::pg_catalog.bytea, CASE WHEN {IS_BEGUN} AND {IS_FLUSHED} THEN '{COMMITTED}' END)"
    )
}

/// Prepares [`mark`] in a session.
pub fn prepare_mark(outcome: &str) -> String {
    format!("PREPARE handfast_mark (pg_catalog.bytea) AS {}", mark(outcome, "$1"))
}

pub fn execute_mark(gtrid: &str) -> String {
    format!("EXECUTE handfast_mark ({gtrid})")
}
