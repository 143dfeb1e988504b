//! Early markers at SQLite. An invisible marker may be open for as long as the same writer holds the write lock (P125).

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use handfast_db::script::{Script, statements};
use handfast_db::{AnchorSql, WithinCaller, WithinSql, insert_marker, marker_states};
use handfast_protocol::marker::{Anchor, COMMITTED, OUTCOME_TABLE, RESOURCE_TABLE, absence_row};
use handfast_protocol::{GlobalId, MarkerState, Resource};
use rusqlite::{Connection, ErrorCode, OptionalExtension, TransactionBehavior};

use super::database_file::DatabaseFile;
use super::failure::Failure;
use super::tables::SELECT_OUTCOME;
use crate::limits::{WRITER_AWAITED_FOR, WRITER_POLLED_EVERY};
use crate::script::{FORGET_CREATION, GUARD, NO_CHECKPOINTS, UNGUARD, insert_send_row};

/// The prepare cannot tell whose write lock it meets, so the closing SQL fails if the marker is gone.
pub fn within_sql(resource: &Resource, id: GlobalId, caller: WithinCaller) -> WithinSql {
    let gtrid = format!("X'{}'", id.to_gtrid());
    let row = caller.anchor().map(|anchor| Anchor::row(anchor.token).to_gtrid());
    let find = row.map(|row| format!("SELECT 1 FROM {OUTCOME_TABLE} WHERE gtrid = X'{row}'"));
    let mut opening = vec![insert_marker((OUTCOME_TABLE, RESOURCE_TABLE), resource, &gtrid, "", find.as_deref())];
    let mut script =
        Script { settings: statements([NO_CHECKPOINTS]), send: vec![insert_send_row(id)], ..Script::default() };
    if caller.guard().is_some() {
        script.settings.extend(statements([GUARD[0], FORGET_CREATION]));
        opening.extend(statements(GUARD));
        script.commit = statements([UNGUARD]);
    }
    // SQLite ignores a pragma that it does not know.
    let probe = "PRAGMA handfast_probe".to_owned();
    WithinSql { opening, closing: vec![require_row(id, COMMITTED)], probe, needs_closing: true, script }
}

/// Fails unless the transaction has a row with this outcome.
pub fn require_row(id: GlobalId, outcome: &str) -> String {
    let gtrid = id.to_gtrid();
    format!(
        "INSERT INTO {OUTCOME_TABLE} (gtrid, outcome) SELECT X'{gtrid}', NULL WHERE NOT EXISTS \
         (SELECT 1 FROM {OUTCOME_TABLE} WHERE gtrid = X'{gtrid}' AND outcome = '{outcome}')"
    )
}

pub fn absence_sql(id: GlobalId) -> String {
    let (marker, row) = (id.to_gtrid(), absence_row(id).to_gtrid());
    format!(
        "INSERT INTO {OUTCOME_TABLE} (gtrid, outcome) SELECT X'{row}', '{COMMITTED}' WHERE NOT EXISTS \
         (SELECT 1 FROM {OUTCOME_TABLE} WHERE gtrid = X'{marker}' AND outcome = '{COMMITTED}')"
    )
}

pub fn anchor_sql(resource: &Resource) -> AnchorSql {
    AnchorSql::row((OUTCOME_TABLE, RESOURCE_TABLE), resource)
}

/// Unless it `is_prompt`, it watches the lock for a moment. On a busy database, every absent marker would look open.
pub fn inspect(
    file: &mut DatabaseFile,
    resource: &Resource,
    ids: &[GlobalId],
    is_prompt: bool,
) -> Result<Vec<MarkerState>, Failure> {
    file.check_resource(resource)?;
    let connection = &mut file.connection;
    let stored = read_stored(connection, ids)?;
    if ids.iter().all(|id| stored.contains(id)) {
        return Ok(vec![MarkerState::Stored; ids.len()]);
    }
    // Markers that are already stored do not wait for the writer of the others.
    let wait = if is_prompt || !stored.is_empty() { Duration::ZERO } else { WRITER_AWAITED_FOR };
    let open = if has_writer_ended(connection, wait)? { BTreeSet::new() } else { ids.iter().copied().collect() };
    Ok(marker_states(ids, &open, &read_stored(connection, ids)?))
}

/// Whether the write lock has been free, or someone has committed, since this call began.
fn has_writer_ended(connection: &mut Connection, wait: Duration) -> Result<bool, Failure> {
    let version = |connection: &Connection| connection.query_row("PRAGMA data_version", [], |row| row.get::<_, i64>(0));
    let (first, began) = (version(connection)?, Instant::now());
    while is_locked(connection)? && version(connection)? == first {
        if began.elapsed() >= wait {
            return Ok(false);
        }
        std::thread::sleep(WRITER_POLLED_EVERY);
    }
    Ok(true)
}

fn is_locked(connection: &mut Connection) -> Result<bool, Failure> {
    connection.busy_timeout(Duration::ZERO)?;
    let taken = connection.transaction_with_behavior(TransactionBehavior::Immediate).map(drop);
    connection.busy_timeout(handfast_db::limits::LOCK_TIMEOUT)?;
    match taken {
        Ok(()) => Ok(false),
        Err(error) if error.sqlite_error_code() == Some(ErrorCode::DatabaseBusy) => Ok(true),
        Err(error) => Err(error.into()),
    }
}

/// Reads all rows in one snapshot.
pub fn read_stored(connection: &mut Connection, ids: &[GlobalId]) -> Result<BTreeSet<GlobalId>, Failure> {
    let snapshot = connection.transaction()?;
    let mut select = snapshot.prepare_cached(SELECT_OUTCOME)?;
    let mut stored = BTreeSet::new();
    for id in ids {
        let outcome: Option<String> = select.query_row([id.to_bytes().as_slice()], |row| row.get(0)).optional()?;
        stored.extend((outcome.as_deref() == Some(COMMITTED)).then_some(*id));
    }
    Ok(stored)
}
