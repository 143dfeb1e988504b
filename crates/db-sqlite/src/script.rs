//! The script of a transaction on an application's connection to SQLite (P240).

use handfast_db::script::{GTRID, Join, Script, ScriptFault, Step, send_row_digits, statements};
use handfast_db::{ReportedError, insert_marker};
use handfast_protocol::GlobalId;
use handfast_protocol::marker::{COMMITTED, OUTCOME_TABLE, RESOURCE_TABLE};
use rusqlite::ffi::{SQLITE_BUSY, SQLITE_CONSTRAINT, SQLITE_ERROR};

/// Takes the write lock at once, because a transaction that reads first may be unable to get it later (P15).
pub const BEGIN: &str = "BEGIN IMMEDIATE";

/// Flushes the drive's cache on systems where fsync does not, such as macOS.
pub const THROUGH_CACHES: [&str; 2] = ["PRAGMA fullfsync = ON", "PRAGMA checkpoint_fullfsync = ON"];

/// A checkpoint of SQLite before 3.51.3 can lose another connection's commit, so the server makes them all (P245).
pub const NO_CHECKPOINTS: &str = "PRAGMA wal_autocheckpoint = 0";

/// A violated foreign key, for which SQLite refuses a commit if it enforces them (P242).
pub const GUARD: [&str; 2] = [
    "CREATE TEMP TABLE IF NOT EXISTS handfast_guard \
     (id integer PRIMARY KEY, parent integer REFERENCES handfast_guard DEFERRABLE INITIALLY DEFERRED)",
    "INSERT INTO temp.handfast_guard (parent) VALUES (0)",
];
pub const UNGUARD: &str = "DELETE FROM temp.handfast_guard";

/// After a change of the schema, each `ROLLBACK TO` of that transaction aborts the program's open queries. This reloads
/// the schema, and so hides the creation of the guard's table, where that cannot precede the transaction.
pub const FORGET_CREATION: &str = "PRAGMA writable_schema = RESET";

/// The savepoint that identifies the transaction (P48).
const SAVEPOINT: &str = "handfast_begun";

/// In WAL mode, FULL flushes each commit. In the other modes, only EXTRA also flushes the directory (P13).
const IS_NOT_FLUSHED: &str = "\
    (SELECT * FROM pragma_synchronous) < CASE (SELECT * FROM pragma_journal_mode) WHEN 'wal' THEN 2 ELSE 3 END";

/// A commit over several files in WAL mode is not atomic.
const HAS_ATTACHED: &str = "EXISTS (SELECT 1 FROM pragma_database_list WHERE name NOT IN ('main', 'temp'))";

pub fn join(Join { resource, id, .. }: Join<'_>) -> Script {
    let key = format!("X'{GTRID}'");
    let lacks_mark =
        format!("NOT EXISTS (SELECT 1 FROM {OUTCOME_TABLE} WHERE gtrid = {key} AND outcome = '{COMMITTED}')");
    let check = fail_if(&[
        (HAS_ATTACHED, ScriptFault::AttachedFile),
        (&is_other_file(&resource.address), ScriptFault::OtherDatabase),
        (IS_NOT_FLUSHED, ScriptFault::NotFlushed),
    ]);
    Script {
        // SQLite refuses the first inside a transaction. Its default suffices in WAL mode.
        settings: statements([
            "PRAGMA synchronous = EXTRA",
            THROUGH_CACHES[0],
            THROUGH_CACHES[1],
            NO_CHECKPOINTS,
            GUARD[0],
        ]),
        begin: statements([BEGIN]),
        open: statements([&check, GUARD[0], GUARD[1], &format!("SAVEPOINT {SAVEPOINT}")]),
        mark: vec![insert_marker((OUTCOME_TABLE, RESOURCE_TABLE), resource, &key, "", None)],
        send: vec![insert_send_row(id)],
        find_mark: statements([&fail_if(&[(&lacks_mark, ScriptFault::RolledBack)]), FORGET_CREATION]),
        close: vec![format!("RELEASE {SAVEPOINT}"), fail_if(&[(IS_NOT_FLUSHED, ScriptFault::NotFlushed)])],
        // COMMIT would also succeed in a transaction that other code has begun since the release (P6).
        commit: statements([
            &fail_if(&[(&lacks_mark, ScriptFault::Unmarked)]),
            UNGUARD,
            "COMMIT",
            &fail_if(&[(&lacks_mark, ScriptFault::Ended)]),
        ]),
        // ROLLBACK fails outside of a transaction, and BEGIN inside one.
        undo: statements(["ROLLBACK"]),
        roll_back: statements(["BEGIN", "ROLLBACK"]),
        ..Script::default()
    }
}

/// It fails outside of the transaction that has the marker row (P250).
pub fn insert_send_row(id: GlobalId) -> String {
    format!(
        "INSERT INTO {OUTCOME_TABLE} (gtrid, outcome) VALUES (X'{}', \
         (SELECT outcome FROM {OUTCOME_TABLE} WHERE gtrid = X'{}' AND outcome = '{COMMITTED}'))",
        send_row_digits(id),
        id.to_gtrid()
    )
}

/// Recovery would not find the marker row in a copy. SQLite resolves symbolic links, and macOS ignores the case.
fn is_other_file(address: &str) -> String {
    let resolved = std::fs::canonicalize(address).unwrap_or_default();
    // A client would take a brace for a placeholder.
    let literal = |path: &str| format!("'{}'", path.replace('\'', "''").replace('{', "' || char(123) || '"));
    let (given, resolved) = (literal(address), literal(&resolved.to_string_lossy()));
    let collation = if cfg!(target_os = "linux") { "BINARY" } else { "NOCASE" };
    format!(
        "(SELECT file FROM pragma_database_list WHERE name = 'main') COLLATE {collation} NOT IN ({given}, {resolved})"
    )
}

/// Outside of a trigger, a malformed JSON path is the only way for a statement to raise a text.
fn fail_if(checks: &[(&str, ScriptFault)]) -> String {
    let cases = checks.iter().map(|(is_so, fault)| format!("WHEN {is_so} THEN '{}'", fault.word()));
    format!("SELECT json_extract('0', CASE {} END)", Vec::from_iter(cases).join(" "))
}

pub fn fault(ReportedError { number, message, .. }: ReportedError<'_>, step: Step) -> Option<ScriptFault> {
    Some(match (step, number? & 0xFF) {
        (Step::Work, SQLITE_BUSY) => ScriptFault::OwnLock,
        (Step::Work | Step::RollBack, _) => return None,
        (Step::Open, SQLITE_CONSTRAINT) => ScriptFault::OtherDatabase,
        (Step::Open, SQLITE_ERROR) if message.contains("no such table") => ScriptFault::OtherDatabase,
        (Step::Open, SQLITE_ERROR) if message.contains("within a transaction") => ScriptFault::InTransaction,
        (Step::Close, SQLITE_ERROR) if message.contains(SAVEPOINT) => ScriptFault::Ended,
        (Step::Close, SQLITE_BUSY) => ScriptFault::StillRunning,
        (_, SQLITE_ERROR) => ScriptFault::raised_in(message).unwrap_or(ScriptFault::Unmarked),
        _ => return None,
    })
}

/// After these errors the transaction is still open, or was gone before.
pub fn proves_rollback(number: i32) -> bool {
    [SQLITE_ERROR, SQLITE_BUSY, SQLITE_CONSTRAINT].contains(&(number & 0xFF))
}
