//! The script of a transaction on an application's connection to MariaDB or MySQL (P240). Their settings last for the
//! session, so the script keeps the old values in variables, and restores them at each end.

use handfast_db::limits::DATABASE_LIMIT_GRACE;
use handfast_db::script::{
    GTRID, ISOLATE, Instance, Join, Script, ScriptFault, Step, TIME_LEFT, send_row_digits, statements,
};
use handfast_db::{ReportedError, insert_marker};
use handfast_protocol::marker::{COMMITTED, COPY_ERROR};
use handfast_protocol::{GlobalId, Xid};

use crate::coordinator::{EXEMPTING_COMMENT, SYSTEM_DATABASES, failure_if};
use crate::limits::{ENGINES_TRUSTED_FOR, ENGINES_TRUSTED_FOR_SEARCHES};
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

/// The default database with which the session has begun its first guarded transaction.
const FIRST_DATABASE: &str = "@handfast_database";

pub fn join(Join { resource, id, probes, instance, allows_xa, .. }: Join<'_>) -> Script {
    let (tables, is_last) = (Tables::of(resource), resource.kind.is_last_resource());
    // XA refuses a program's COMMIT and ROLLBACK. Galera has no XA, and MySQL would refuse temporary tables in it.
    let is_xa = !is_last || (allows_xa && instance.is_mariadb && !instance.is_multi_primary);
    let (xid, key) = (xid_text(GTRID, &id.branch(resource.name.bqual())), format!("X'{GTRID}'"));
    let savepoint = if is_xa { XA_SAVEPOINT } else { PLAIN_SAVEPOINT };
    // MariaDB cannot set a savepoint after a read of an Aria table, so each later check gets one now.
    let [for_commit, for_close] = [1, 2].map(|number| format!("SAVEPOINT {savepoint}_{number}"));
    let (check, restore) = (check_server(is_last), restore(instance));
    let mark = insert_marker((&tables.outcome, &tables.resource), resource, &key, "", None);
    let guards = guards(TIME_LEFT, instance);
    let mut script = Script {
        open: vec![format!("SET {guards}, last_insert_id = 0, {check}")],
        send: vec![insert_send_row(&tables, id)],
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
    add_check_of_engines(&mut script.open, instance);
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

/// The application's user need not have the privilege to read the marker row, so this does not look for it (P250).
pub fn insert_send_row(tables: &Tables, id: GlobalId) -> String {
    format!("INSERT INTO {} (gtrid, outcome) VALUES (X'{}', '{COMMITTED}')", tables.outcome, send_row_digits(id))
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
    let saved = changed_settings(instance)
        .map(|name| format!("@handfast_{name} = COALESCE(@handfast_{name}, @@{name} + 0)"))
        .chain([format!("{FIRST_DATABASE} = COALESCE({FIRST_DATABASE}, DATABASE())")]);
    let mut all = format!(
        "{}, SESSION autocommit = 0, SESSION wait_timeout = CAST(LEAST(@@wait_timeout, {seconds}) AS UNSIGNED)",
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
    Vec::from_iter(checks.iter().map(|(holds, fault)| raise_unless(holds, *fault))).join(", ")
}

/// Adds [`check_engines`] to a list. MySQL must not run it in the statement that turns autocommit off, because later
/// statements would then commit by themselves.
pub fn add_check_of_engines(list: &mut Vec<String>, instance: Instance) {
    match list.iter_mut().find(|sql| instance.is_mariadb && sql.starts_with("SET ")) {
        Some(assignments) => *assignments += &format!(", {}", check_engines()),
        None => list.push(format!("SET {}", check_engines())),
    }
}

/// Assignments that fail, with its name, while the session's user can write to a table without transactions (P229). The
/// search opens each table, so a session that has passed it skips it for a while.
pub fn check_engines() -> String {
    // MariaDB would read all columns again for each table of a correlated query, and always for a join.
    let is_writable = format!(
        "(t.table_schema, t.table_name) IN (SELECT table_schema, table_name FROM information_schema.columns \
         WHERE table_schema NOT IN ({SYSTEM_DATABASES}) AND LOCATE('insert', privileges) + LOCATE('update', privileges))"
    );
    let find = format!(
        "SELECT CONCAT({}, ' ', t.table_schema, '.', t.table_name) FROM information_schema.tables AS t \
         WHERE t.table_schema NOT IN ({SYSTEM_DATABASES}) AND IF(t.engine <> 'InnoDB' \
         AND t.table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') AND LOCATE('{EXEMPTING_COMMENT}', t.table_comment) = 0 \
         AND 'NO' = (SELECT transactions FROM information_schema.engines AS e WHERE e.engine = t.engine), \
         {is_writable}, FALSE) LIMIT 1",
        word(ScriptFault::NoRollback)
    );
    let (until, is_due) = ("@handfast_checked_until", "COALESCE(@handfast_checked_until, 0) <= UNIX_TIMESTAMP()");
    let next = format!(
        "UNIX_TIMESTAMP() + {} + TIMESTAMPDIFF(MICROSECOND, NOW(6), SYSDATE(6)) * {ENGINES_TRUSTED_FOR_SEARCHES} DIV 1000000",
        ENGINES_TRUSTED_FOR.as_secs()
    );
    // No assignment of a statement takes effect if one of them fails.
    let check = failure_if(is_due, &format!("COALESCE(({find}), 'ON')"));
    with_variables(&format!("{check}, {until} = IF({is_due}, {next}, {until})"))
}

/// SQL for the error of a wrong default database: `otherwise`, unless the program has changed it.
pub fn error_of_use(otherwise: &str) -> String {
    let changed = format!("IF({FIRST_DATABASE} <> DATABASE(), {},", word(ScriptFault::ChangedDatabase));
    format!("{} {otherwise} {}", with_variables(&changed), with_variables(")"))
}

/// An assignment that fails unless the condition holds.
pub fn raise_unless(holds: &str, fault: ScriptFault) -> String {
    failure_if(&format!("NOT {holds}"), &word(fault))
}

/// SQL for the word of a fault. It has two parts, because an ORM quotes a statement in any of its errors.
fn word(fault: ScriptFault) -> String {
    format!("CONCAT('{}')", fault.word().replacen('_', "', '_", 1))
}

/// A statement that fails unless the query finds a row.
fn require(query: &str, fault: ScriptFault) -> String {
    format!("SET {}", raise_unless(&format!("EXISTS ({query} LOCK IN SHARE MODE)"), fault))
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
    let has_warned = with_variables(&format!("{INCOMPLETE_ROLLBACK} IN (@handfast_earlier, @handfast_warning) AND"));
    all.extend([read("CONDITION 1 @handfast_warning = MYSQL_ERRNO"), check_remains(&has_warned, instance.is_mariadb)]);
    all
}

/// A statement that fails after the warning of a rollback, unless that may mean a table whose rows may repeat (P229), or
/// a temporary one. The warning names no table. `has_warned` is empty, or a condition that ends with `AND`.
pub fn check_remains(has_warned: &str, is_mariadb: bool) -> String {
    let word = word(ScriptFault::RowsRemain);
    let remain = format!(
        "{has_warned} NOT EXISTS \
         (SELECT 1 FROM information_schema.tables WHERE LOCATE('{EXEMPTING_COMMENT}', table_comment) > 0)"
    );
    if is_mariadb {
        let temporary = "SELECT 1 FROM information_schema.session_status \
                         WHERE variable_name = 'COM_CREATE_TEMPORARY_TABLE' AND variable_value > 0";
        return format!("SET {}", failure_if(&format!("{remain} AND NOT EXISTS ({temporary})"), &word));
    }
    // MySQL counts temporary tables with the others, and only SHOW has that counter. The function raises its argument.
    format!(
        "SHOW SESSION STATUS WHERE Variable_name = 'Com_create_table' \
         AND UUID_TO_BIN(IF(Value = 0 AND {remain}, {word}, NULL))"
    )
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
        // An error that follows a procedure's first result reaches the next statement, but is the program's.
        (Step::Open, 1062) => ScriptFault::Unmarked,
        (_, 1048) if message.is_empty() || message.contains("'outcome'") => ScriptFault::Unmarked,
        (_, 2014) => ScriptFault::StillRunning,
        _ => return None,
    })
}

/// A failed check, a missing savepoint, or a conflict with another node of the cluster.
pub fn proves_rollback(number: i32) -> bool {
    [1020, 1213, 1231, 1305, 1399, 3101].contains(&number)
}
