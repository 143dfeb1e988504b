//! The script of a transaction on an application's connection to PostgreSQL (P240).

use handfast_db::ReportedError;
use handfast_db::limits::DATABASE_LIMIT_GRACE;
use handfast_db::script::{GTRID, ISOLATE, Join, ROW, Script, ScriptFault, Step, TIME_LEFT, statements};
use handfast_protocol::marker::{COMMITTED, COPY_ERROR, OUTCOME_TABLE, RESOURCE_TABLE};
use handfast_protocol::{PreparedName, Resource};

use crate::coordinator::{PostgresAddress, send_locks};

/// The cursor of the [`guard`]. It also identifies the transaction, because each end removes it.
const GUARD: &str = "handfast_guard";

/// Makes the commit wait for the WAL flush (P13). Only `off` skips that wait. The other values select which standbys to
/// wait for, and are left as the administrator configured them.
pub const IS_FLUSHED: &str = "\
    (CASE pg_catalog.current_setting('synchronous_commit') \
    WHEN 'off' THEN pg_catalog.set_config('synchronous_commit', 'on', true) = 'on' ELSE true END)";

/// Runs the deferred constraints and triggers, which must precede the marker row (P13).
pub const DEFERRED: &str = "SET CONSTRAINTS ALL IMMEDIATE";

const NOTE_USER: &str = "\
    pg_catalog.set_config('handfast.user', session_user, true), \
    pg_catalog.set_config('handfast.role', pg_catalog.current_setting('role'), true)";

/// A role that the program has assumed may lack access to the marker table. `RESET ALL` has done this already.
const RESTORE_USER: &str = "\
    SELECT CASE WHEN session_user <> pg_catalog.current_setting('handfast.user') \
    THEN pg_catalog.set_config('session_authorization', pg_catalog.current_setting('handfast.user'), true) END, \
    pg_catalog.set_config('role', pg_catalog.current_setting('handfast.role'), true) \
    WHERE pg_catalog.current_setting('handfast.role') <> ''";

/// These enclose the insert of a send row, for the same reason.
const LEAVE_ROLE: &str = "\
    SELECT pg_catalog.set_config('handfast.assumed', pg_catalog.current_setting('role'), true), \
    pg_catalog.set_config('role', NULLIF(pg_catalog.current_setting('handfast.role'), ''), true)";
const RESUME_ROLE: &str = "SELECT pg_catalog.set_config('role', pg_catalog.current_setting('handfast.assumed'), true)";

/// At REPEATABLE READ, `LOCK TABLE` protects reads only if it precedes the snapshot. DDL takes such locks too, on a table
/// whose row in the catalog it writes.
const HAS_LATE_LOCK: &str = "\
    pg_catalog.current_setting('transaction_isolation') = 'repeatable read' AND EXISTS (\
    SELECT FROM pg_catalog.pg_lock_status() AS l JOIN pg_catalog.pg_class AS c ON c.oid = l.relation \
    WHERE l.pid = pg_catalog.pg_backend_pid() AND c.relkind IN ('r', 'p') AND c.relpersistence <> 't' \
    AND l.mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock') \
    AND pg_catalog.age(c.xmin) > 0)";

pub fn join(Join { resource, id, probes, ends_session, .. }: Join<'_>) -> Script {
    let word = ScriptFault::OwnCommit.word();
    let refusal = format!("{word}, only Handfast commits after join: use within for a framework that commits");
    let guard = guard(GUARD, &refusal, ends_session);
    let mut check = format!("SELECT {}, {NOTE_USER}, {}", check_database(resource), time_limits(TIME_LEFT));
    let mark = format!(
        "INSERT INTO {} (gtrid, outcome) \
         VALUES (pg_catalog.decode('{GTRID}', 'hex'), \
         CASE WHEN {HAS_LATE_LOCK} THEN pg_catalog.current_setting('{}') WHEN {IS_FLUSHED} THEN '{COMMITTED}' END)",
        resource.table(OUTCOME_TABLE),
        ScriptFault::LateLock.word()
    );
    let mut close = statements([&format!("MOVE FORWARD 0 IN {GUARD}"), DEFERRED, RESTORE_USER]);
    close.extend(probes.iter().cloned().chain([mark]));
    let (unguard, mut commit) = (format!("CLOSE {GUARD}"), Vec::new());
    let send;
    if resource.kind.is_last_resource() {
        commit = statements([&unguard, "COMMIT"]);
        send = statements([LEAVE_ROLE, &insert_send_row(resource), RESUME_ROLE]);
    } else {
        check += &format!(", {}", send_locks::BEGIN);
        send = vec![send_locks::send(id, &resource.name)];
        let name = PreparedName { id, resource: resource.name.clone() };
        close.extend([send_locks::close(id, &resource.name), unguard, prepare(&name)]);
    }
    let (begin, open, roll_back) =
        (statements(["BEGIN"]), statements([ISOLATE, &guard, &check]), statements(["ROLLBACK"]));
    Script { begin, open, send, close, commit, roll_back, abort: abort(), ..Script::default() }
}

/// A client keeps this statement for later transactions, so it derives the key of [`send_row`] from the id (P250).
///
/// [`send_row`]: handfast_protocol::marker::send_row
fn insert_send_row(resource: &Resource) -> String {
    format!(
        "INSERT INTO {} (gtrid, outcome) VALUES \
         (pg_catalog.decode(pg_catalog.concat('0000000000000001', pg_catalog.substr('{GTRID}', 33), '00000000{ROW}'), 'hex'), '{COMMITTED}')",
        resource.table(OUTCOME_TABLE)
    )
}

/// Declares a cursor `WITH HOLD`, which a commit must evaluate and cannot (P242). The failed commit is a rollback, after
/// which later statements commit by themselves, unless the guard `ends_session`.
pub fn guard(cursor: &str, refusal: &str, ends_session: bool) -> String {
    // A role that the program has assumed may not signal the session.
    let end = " || pg_catalog.left(pg_catalog.concat(pg_catalog.set_config('role', 'none', true), \
               pg_catalog.pg_terminate_backend(pg_catalog.pg_backend_pid())), 0)";
    let end = if ends_session { end } else { "" };
    format!("DECLARE {cursor} CURSOR WITH HOLD FOR SELECT pg_catalog.current_setting('{refusal}'{end})")
}

/// The name has only digits, letters, `-`, `:` and `_`, so nothing in it needs quoting.
pub fn prepare(name: &PreparedName) -> String {
    format!("PREPARE TRANSACTION '{name}'")
}

/// Ends the session. An aborted transaction runs no function, and after a plain `ROLLBACK` a waiting
/// statement of the handler would commit by itself.
pub fn abort() -> Vec<String> {
    let terminate = "SELECT pg_catalog.pg_terminate_backend(pg_catalog.pg_backend_pid())";
    statements(["ROLLBACK AND CHAIN", "SET LOCAL ROLE NONE", terminate])
}

/// An expression that fails unless this is the registered database (P3), and the transaction can commit there.
fn check_database(resource: &Resource) -> String {
    let identity = resource.table(RESOURCE_TABLE);
    let is_other = format!("NOT EXISTS (SELECT FROM {identity} WHERE resource_id = '{}')", resource.id);
    let is_read_only = "pg_catalog.current_setting('transaction_read_only') = 'on'".to_owned();
    let mut checks = vec![(is_other, ScriptFault::OtherDatabase), (is_read_only, ScriptFault::ReadOnly)];
    // Only the user that has prepared a branch can commit it, and the coordinator has to do that.
    if !resource.kind.is_last_resource()
        && let Ok(address) = resource.address.parse::<PostgresAddress>()
        && let Some(user) = address.user()
    {
        let is_other = format!(
            "EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = pg_catalog.convert_from(\
             pg_catalog.decode('{}', 'hex'), 'UTF8') AND NOT pg_catalog.pg_has_role(oid, current_user, 'MEMBER'))",
            user.bytes().fold(String::new(), |all, byte| all + &format!("{byte:02x}"))
        );
        checks.push((is_other, ScriptFault::OtherRole));
    }
    let cases =
        checks.iter().map(|(is_so, fault)| format!("WHEN {is_so} THEN pg_catalog.current_setting('{}')", fault.word()));
    format!("CASE {} END", Vec::from_iter(cases).join(" "))
}

/// An expression that limits each statement and each pause of the transaction, unless the session has a lower limit
/// (P243). A running statement also looks for a closed socket, where the platform allows that.
pub fn time_limits(milliseconds_left: &str) -> String {
    let limit = format!("({milliseconds_left} + {})", DATABASE_LIMIT_GRACE.as_millis());
    let [idle, statement] = ["idle_in_transaction_session_timeout", "statement_timeout"].map(|name| {
        format!(
            "CASE WHEN CAST(pg_catalog.current_setting('{name}') AS interval) \
             NOT BETWEEN '1 ms' AND {limit} * interval '1 ms' \
             THEN pg_catalog.set_config('{name}', CAST({limit} AS text), true) END"
        )
    });
    format!(
        "pg_catalog.concat({idle}, {statement}, \
         CASE WHEN pg_catalog.current_setting('client_connection_check_interval', true) = '0' \
         AND pg_catalog.strpos(pg_catalog.version(), 'linux') > 0 \
         THEN pg_catalog.set_config('client_connection_check_interval', '500', true) END)"
    )
}

pub fn fault(ReportedError { sqlstate, message, .. }: ReportedError<'_>, step: Step) -> Option<ScriptFault> {
    let raised = ScriptFault::raised_in(message);
    Some(match (step, sqlstate) {
        (Step::Work, "42704") => raised.filter(|fault| *fault == ScriptFault::OwnCommit)?,
        (Step::Work, "25001") if message.contains("ISOLATION LEVEL") => ScriptFault::LateIsolation,
        (Step::Work | Step::Close, "25006") => ScriptFault::MadeReadOnly,
        (Step::Work | Step::RollBack, _) => return None,
        (_, "42704") if message.contains(COPY_ERROR) => ScriptFault::Copy,
        (Step::Open, "42704") => raised.unwrap_or(ScriptFault::NoTransaction),
        (Step::Open, "42P01" | "3F000" | "23502") => ScriptFault::OtherDatabase,
        (Step::Open, "42501") => ScriptFault::NoPrivilege,
        (Step::Open, "25001" | "25P02" | "42P03") => ScriptFault::InTransaction,
        (Step::Close, "34000") if message.contains(GUARD) => ScriptFault::Ended,
        (Step::Close, "42704") if raised == Some(ScriptFault::LateLock) => ScriptFault::LateLock,
        (Step::Close, "25P02") => ScriptFault::Aborted,
        (Step::Close, "42501") if message.contains(OUTCOME_TABLE) => ScriptFault::NoPrivilege,
        (Step::Close, _) if message.contains(OUTCOME_TABLE) => ScriptFault::Unmarked,
        _ => return None,
    })
}

/// Only errors that abort a transaction before its commit record. Any other may come from a pooler, or from the wait for
/// a standby.
pub fn proves_rollback(sqlstate: &str) -> bool {
    ["22", "23", "25P02", "40001", "40P01", "42", "P0"].iter().any(|class| sqlstate.starts_with(class))
}
