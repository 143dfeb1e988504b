//! The SQL that begins and ends a branch on a connection that Handfast has opened, or has borrowed whole.

use std::time::Duration;

use handfast_protocol::Xid;

use crate::limits::WAIT_LONGER;
use crate::script::{COMMIT, IS_FLUSHED, TAKES_WRITES, xid_text};

/// Only [`begin`] then starts a transaction that can write (P48).
pub const READ_ONLY: &str =
    "SET SESSION autocommit = 1, SESSION completion_type = 'NO_CHAIN'; SET SESSION TRANSACTION READ ONLY";

/// Not for an application's connection. The server or its `init_connect` may have selected a character set that
/// corrupts text, or an SQL mode that truncates values.
pub const OWN_SETTINGS: &str = "\
    SET SESSION character_set_client = 'utf8mb4', SESSION character_set_results = 'utf8mb4', SESSION collation_connection = \
    IF(@@SESSION.character_set_connection = 'utf8mb4', @@SESSION.collation_connection, 'utf8mb4_general_ci'), \
    SESSION sql_mode = CONCAT_WS(',', NULLIF(@@SESSION.sql_mode, ''), 'STRICT_TRANS_TABLES', 'STRICT_ALL_TABLES')";

/// Begins a transaction with `left` remaining, which is an XA transaction if it has an `xid`. Without autocommit, no
/// statement after a deadlock commits by itself. MariaDB cannot set a savepoint after a read of an Aria table, so each
/// later [`check`] gets a spare one now.
pub fn begin(left: Duration, spares: usize, xid: Option<&str>) -> String {
    let seconds = (left + WAIT_LONGER).as_secs();
    let start = match xid {
        Some(xid) => &format!("SET TRANSACTION READ WRITE; XA START {xid}"),
        None => "START TRANSACTION READ WRITE",
    };
    let begin = format!(
        "SET SESSION wait_timeout = {seconds}, SESSION autocommit = 0, last_insert_id = 0; {start}; SAVEPOINT handfast_begun"
    );
    (1..=spares).fold(begin, |sql, spare| format!("{sql}; SAVEPOINT handfast_spare_{spare}"))
}

/// Fails if the open transaction is not the one that was begun.
pub fn check(spare: usize) -> String {
    format!("RELEASE SAVEPOINT handfast_spare_{spare}; SAVEPOINT handfast_spare_{spare}")
}

/// The last query, of four statements, or five with an `xid`. The server stops at the first error, so the number of
/// results identifies it.
pub fn commit(outcome: &str, gtrid: &str, xid: Option<&str>) -> String {
    let commit = xid.map_or(COMMIT.to_owned(), |xid| format!("XA END {xid}; XA COMMIT {xid} ONE PHASE"));
    format!("{}; {commit}", mark(outcome, gtrid))
}

/// The last query at a two-phase resource, of five statements.
pub fn prepare(outcome: &str, gtrid: &str, xid: &str) -> String {
    format!("{}; XA END {xid}; XA PREPARE {xid}", mark(outcome, gtrid))
}

/// Checks the transaction (P48) and the flush (P49), and inserts the marker row (P11), whose outcome must not be null.
/// With a variable, replicas get the value, and do not evaluate their own settings.
fn mark(outcome: &str, gtrid: &str) -> String {
    format!(
        "RELEASE SAVEPOINT handfast_begun; \
         SET @handfast_outcome = IF({IS_FLUSHED} AND {TAKES_WRITES}, 'committed', NULL); \
         INSERT INTO {outcome} (gtrid, outcome) VALUES (X'{gtrid}', @handfast_outcome)"
    )
}

/// The two queries that roll back an XA transaction. The first one fails if it has ended, or has met a deadlock.
pub fn roll_back_xa(xid: &str) -> [String; 2] {
    [format!("XA END {xid}"), format!("XA ROLLBACK {xid}")]
}

/// The xid as XA statements take it. Its format id must be Handfast's.
pub fn xid(xid: &Xid) -> String {
    xid_text(&xid.gtrid.to_string(), xid)
}

/// Fails while a branch holds its marker row (P50).
pub fn lock_outcome(outcome: &str, gtrid: &str) -> String {
    format!("SELECT outcome FROM {outcome} WHERE gtrid = X'{gtrid}' FOR SHARE NOWAIT")
}

pub fn read_outcome(outcome: &str, gtrid: &str) -> String {
    format!("SELECT outcome FROM {outcome} WHERE gtrid = X'{gtrid}' LOCK IN SHARE MODE")
}
