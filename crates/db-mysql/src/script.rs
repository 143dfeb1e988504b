//! The script of a transaction on an application's connection to MariaDB or MySQL (P240). Their settings last for the
//! session, so the script keeps the old values in variables, and restores them at each end.

use handfast_db::limits::DATABASE_LIMIT_GRACE;
use handfast_db::script::{GTRID, ISOLATE, Instance, Join, Script, ScriptFault, Step, TIME_LEFT, statements};
use handfast_db::{ReportedError, insert_marker};
use handfast_protocol::Xid;
use handfast_protocol::marker::COPY_ERROR;

use crate::coordinator::{EXEMPTING_COMMENT, failure_if};
use crate::tables::Tables;

/// The binary log must be flushed too, or crash recovery rolls back transactions that InnoDB has flushed (P49).
pub const IS_FLUSHED: &str = "\
    (@@GLOBAL.innodb_flush_log_at_trx_commit = 3 OR @@GLOBAL.innodb_flush_log_at_trx_commit = 1 \
    AND (@@GLOBAL.log_bin = 0 OR @@GLOBAL.sync_binlog = 1))";

/// `read_only` does not stop an administrator from writing. Aurora's readers have only `innodb_read_only`.
pub const TAKES_WRITES: &str = "(CAST(@@GLOBAL.read_only AS CHAR) IN ('0', 'OFF') AND @@GLOBAL.innodb_read_only = 0)";

/// Without this setting, the coordinator cannot end a prepared branch while the client stays connected.
pub const IS_DETACHED: &str = "(@@SESSION.xa_detach_on_prepare = 1)";

pub const COMMIT: &str = "COMMIT AND NO CHAIN NO RELEASE";
pub const ROLL_BACK: &str = "ROLLBACK AND NO CHAIN NO RELEASE";

/// Ends the session.
pub const ABORT: &str = "KILL CONNECTION_ID()";

/// The warning of a rollback that has left rows in a table without transactions.
pub const INCOMPLETE_ROLLBACK: u16 = 1196;

/// The savepoints that identify a transaction (P48) begin with one of these names, which their errors then quote.
const PLAIN_SAVEPOINT: &str = "handfast_begun";
const XA_SAVEPOINT: &str = "handfast_xa";

pub fn join(Join { resource, id, probes, instance, allows_xa }: Join<'_>) -> Script {
    let (tables, is_last) = (Tables::of(resource), resource.kind.is_last_resource());
    // XA refuses a program's COMMIT and ROLLBACK. Galera has no XA, and MySQL would refuse temporary tables in it.
    let is_xa = !is_last || (allows_xa && instance.is_mariadb && !instance.is_multi_primary);
    let (xid, key) = (xid_text(GTRID, &id.branch(resource.name.bqual())), format!("X'{GTRID}'"));
    let savepoint = if is_xa { XA_SAVEPOINT } else { PLAIN_SAVEPOINT };
    // MariaDB cannot set a savepoint after a read of an Aria table, so each later check gets one now.
    let [for_commit, for_close] = [1, 2].map(|number| format!("SAVEPOINT {savepoint}_{number}"));
    let (check, restore) = (check_server(is_last), restore(instance));
    let mark = insert_marker((&tables.outcome, &tables.resource), resource, &key, "", None);
    let mut script = Script {
        open: vec![format!("SET {}, last_insert_id = 0, {check}", guards(TIME_LEFT, instance))],
        close: vec![format!("RELEASE {for_close}"), format!("SET {check}")],
        undo: undo(is_xa.then_some(&xid), instance),
        roll_back: statements([ROLL_BACK, &restore]),
        abort: statements([ABORT]),
        require_idle: "SET TRANSACTION READ WRITE".to_owned(),
        is_xa,
        ..Script::default()
    };
    if is_xa {
        script.begin = statements([ISOLATE, &format!("XA START {xid}")]);
    } else {
        script.open.push(ISOLATE.to_owned());
    }
    if !is_last {
        // A locking read leaves the snapshot of REPEATABLE READ to the program's first query.
        let is_registered = format!("SELECT 1 FROM {} WHERE resource_id = '{}'", tables.resource, resource.id);
        script.open.extend([require(&is_registered, ScriptFault::OtherDatabase), for_close]);
        let prepare = [mark, format!("XA END {xid}"), format!("XA PREPARE {xid}"), restore];
        script.close.extend(probes.iter().cloned().chain(prepare));
        return script;
    }
    script.commit.push(format!("RELEASE {for_commit}"));
    script.commit.extend(match is_xa {
        true => vec![format!("XA END {xid}"), format!("XA COMMIT {xid} ONE PHASE"), restore],
        false => vec![COMMIT.to_owned(), restore],
    });
    script.open.extend([for_commit, for_close]);
    let find_mark = require(&format!("SELECT 1 FROM {} WHERE gtrid = {key}", tables.outcome), ScriptFault::RolledBack);
    Script { mark: vec![mark], find_mark: vec![find_mark], ..script }
}

/// What ends a worker's transaction under `within`, whose opening SQL has set [`guards`].
pub fn within(instance: Instance) -> Script {
    let restore = restore(instance);
    Script {
        undo: undo(None, instance),
        roll_back: statements([ROLL_BACK, &restore]),
        commit: vec![restore],
        ..Script::default()
    }
}

/// The xid as XA statements take it, with `gtrid` in place of its own.
pub fn xid_text(gtrid: &str, xid: &Xid) -> String {
    format!("X'{gtrid}',X'{}',{}", xid.bqual, Xid::FORMAT_HANDFAST)
}

/// Assignments that keep a statement after a deadlock from committing by itself (P242), and limit each pause, and at
/// MariaDB each statement, unless the session has a lower limit (P243).
pub fn guards(milliseconds_left: &str, instance: Instance) -> String {
    let seconds = format!("({milliseconds_left} + {}) DIV 1000 + 1", DATABASE_LIMIT_GRACE.as_millis());
    // A pool may have taken the connection back before the last restore. Without the sum, a switch would be a text.
    let saved =
        changed_settings(instance).map(|name| format!("@handfast_{name} = COALESCE(@handfast_{name}, @@{name} + 0)"));
    let mut all = format!(
        "{}, SESSION autocommit = 0, SESSION wait_timeout = LEAST(@@wait_timeout, {seconds})",
        with_variables(&Vec::from_iter(saved).join(", "))
    );
    if instance.is_mariadb {
        let own = format!("IF(@@max_statement_time > 0, @@max_statement_time, {seconds})");
        all += &format!(", SESSION max_statement_time = LEAST({own}, {seconds})");
    }
    all
}

fn changed_settings(instance: Instance) -> impl Iterator<Item = &'static str> {
    ["autocommit", "wait_timeout"].into_iter().chain(instance.is_mariadb.then_some("max_statement_time"))
}

/// Undoes [`guards`], if they are set. Turning autocommit on commits an open transaction.
fn restore(instance: Instance) -> String {
    let restored = changed_settings(instance).map(|name| {
        let kind = if name == "max_statement_time" { "DECIMAL(20, 6)" } else { "UNSIGNED" };
        format!("SESSION {name} = CAST(COALESCE(@handfast_{name}, @@{name} + 0) AS {kind})")
    });
    let cleared =
        changed_settings(instance).chain(["earlier", "warning"]).map(|name| format!("@handfast_{name} = NULL"));
    format!("SET {}", with_variables(&Vec::from_iter(restored.chain(cleared)).join(", ")))
}

/// The database runs this kind of comment. A driver that would take a variable for a parameter skips it.
fn with_variables(sql: &str) -> String {
    format!("/*! {sql} */")
}

/// An assignment that fails unless a commit at this server would be durable (P49).
fn check_server(is_last: bool) -> String {
    let mut checks = vec![(TAKES_WRITES, ScriptFault::ReadOnly), (IS_FLUSHED, ScriptFault::NotFlushed)];
    checks.extend((!is_last).then_some((IS_DETACHED, ScriptFault::NotDetached)));
    let failures =
        checks.iter().map(|(holds, fault)| failure_if(&format!("NOT {holds}"), &format!("'{}'", fault.word())));
    Vec::from_iter(failures).join(", ")
}

/// A statement that fails unless the query finds a row.
fn require(query: &str, fault: ScriptFault) -> String {
    format!("SET {}", failure_if(&format!("NOT EXISTS ({query} LOCK IN SHARE MODE)"), &format!("'{}'", fault.word())))
}

/// Rolls back, and fails if rows remain (P244). After a deadlock, the warning is the last one of the failed statement.
fn undo(xid: Option<&str>, instance: Instance) -> Vec<String> {
    let read = |what| format!("GET DIAGNOSTICS {}", with_variables(what));
    let last_warning = "CONDITION @handfast_conditions @handfast_earlier = MYSQL_ERRNO";
    let mut all = vec![read("@handfast_conditions = NUMBER"), read(last_warning)];
    all.extend(match xid {
        Some(xid) => vec![format!("XA END {xid}"), format!("XA ROLLBACK {xid}")],
        None => statements([ROLL_BACK]),
    });
    let remain = format!(
        "{INCOMPLETE_ROLLBACK} IN (@handfast_earlier, @handfast_warning) AND NOT {}",
        may_repeat_rows(instance.is_mariadb)
    );
    // The word has two parts, because an ORM quotes a statement in any of its errors.
    let check = failure_if(&remain, &format!("CONCAT('{}')", ScriptFault::RowsRemain.word().replacen('_', "', '_", 1)));
    all.extend([read("CONDITION 1 @handfast_warning = MYSQL_ERRNO"), format!("SET {}", with_variables(&check))]);
    all
}

/// The warning of a rollback names no table. It may mean one whose rows may repeat (P229), or a temporary one, which
/// only MariaDB counts.
pub fn may_repeat_rows(is_mariadb: bool) -> String {
    let exempt =
        format!("SELECT 1 FROM information_schema.tables WHERE LOCATE('{EXEMPTING_COMMENT}', table_comment) > 0");
    let temporary = " UNION ALL SELECT 1 FROM information_schema.session_status \
                     WHERE variable_name = 'COM_CREATE_TEMPORARY_TABLE' AND variable_value > 0";
    format!("EXISTS ({exempt}{})", if is_mariadb { temporary } else { "" })
}

pub fn fault(ReportedError { number, message, .. }: ReportedError<'_>, step: Step) -> Option<ScriptFault> {
    if step == Step::RollBack {
        return ScriptFault::raised_in(message);
    }
    Some(match (step, number?) {
        (Step::Work, 1399) if message.contains("ACTIVE") => ScriptFault::OwnCommit,
        (Step::Work, 1568) => ScriptFault::LateIsolation,
        (Step::Work, _) => return None,
        (_, 1231) if message.contains(COPY_ERROR) => ScriptFault::Copy,
        (_, 1231) => ScriptFault::raised_in(message).unwrap_or(ScriptFault::Unmarked),
        (Step::Open, 1048 | 1049 | 1146) => ScriptFault::OtherDatabase,
        (_, 1044 | 1142 | 1143) => ScriptFault::NoPrivilege,
        (Step::Open, 1792) => ScriptFault::ReadOnly,
        (Step::Open, 1399 | 1400 | 1568) => ScriptFault::InTransaction,
        (Step::Open, 1305) => ScriptFault::NoTransaction,
        // Only a deadlock ends an XA transaction, and the database refuses all writes after it.
        (_, 1305) if message.contains(XA_SAVEPOINT) => ScriptFault::RolledBack,
        (_, 1399) => ScriptFault::RolledBack,
        (_, 1305) if message.contains(PLAIN_SAVEPOINT) => ScriptFault::Ended,
        (_, 1048 | 1062) => ScriptFault::Unmarked,
        (_, 2014) => ScriptFault::StillRunning,
        _ => return None,
    })
}

/// A failed check, a missing savepoint, or a conflict with another node of the cluster.
pub fn proves_rollback(number: i32) -> bool {
    [1020, 1213, 1231, 1305, 1399, 3101].contains(&number)
}
