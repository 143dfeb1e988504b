//! Early markers at PostgreSQL. An uncommitted row is invisible, so its insert takes an advisory lock, which the end of
//! the transaction or a rollback to an earlier savepoint releases (P125).

use std::collections::BTreeSet;
use std::time::Duration;

use handfast_db::script::{Guard, Script, send_row_digits};
use handfast_db::{AnchorSql, WithinCaller, WithinSql, copy_error, insert_marker, marker_states, presence_key};
use handfast_protocol::marker::COMMITTED;
use handfast_protocol::{GlobalId, MarkerState, Resource};
use tokio_postgres::types::Type;

use super::failure::Failure;
use super::session::{Session, expect_resource, read_resource_id};
use super::tables::Tables;
use crate::script::{abort, guard, time_limits};

const ANCHOR: &str = "handfast_anchor_";

/// The error of the guard, which only the closing SQL removes.
const REFUSAL: &str = "commit before Handfast has prepared, commit only after within";

/// An anchor serves as the guard (P137).
pub fn within_sql(resource: &Resource, id: GlobalId, number: u32, caller: WithinCaller) -> WithinSql {
    let (tables, anchor) = (Tables::of(resource), caller.anchor());
    let cursor = anchor.map_or_else(|| format!("handfast_{number}"), |anchor| format!("{ANCHOR}{}", anchor.slot));
    let gtrid = format!("pg_catalog.decode('{}', 'hex')", id.to_gtrid());
    let mut also = format!(" AND pg_catalog.pg_try_advisory_xact_lock_shared({})", lock_key(id));
    let find = format!("SELECT FROM pg_catalog.pg_cursors WHERE name = '{cursor}'");
    if anchor.is_none() {
        // Behind a rollback that has overtaken it, the insert would commit by itself, and look like stored work.
        also += &format!(" AND EXISTS ({find})");
    }
    if let Some(Guard { time_left, .. }) = caller.guard() {
        also += &format!(" AND {} IS NOT NULL", time_limits(&time_left.as_millis().to_string()));
    }
    let insert = insert_marker((&tables.outcome, &tables.resource), resource, &gtrid, &also, anchor.map(|_| &*find));
    let ends_session = caller.guard().is_some_and(|guard| guard.ends_session);
    let opening = if anchor.is_some() { vec![insert] } else { vec![guard(&cursor, REFUSAL, ends_session), insert] };
    let closing = if anchor.is_some() { close_if_open(&cursor) } else { format!("CLOSE {cursor}") };
    // The guard shows that the row is in the transaction that has the marker row (P250). An anchored call that a
    // rollback has overtaken must not abort the connection's next transaction, and its prepare fails anyway.
    let (key, outcome) = (send_row_digits(id), format!("'{COMMITTED}' WHERE EXISTS ({find})"));
    let outcome = if anchor.is_some() { outcome } else { format!("(SELECT {outcome})") };
    let send = vec![format!(
        "INSERT INTO {} (gtrid, outcome) SELECT pg_catalog.decode('{key}', 'hex'), {outcome}",
        tables.outcome
    )];
    let script = Script { send, abort: abort(), ..Script::default() };
    WithinSql { opening, closing: vec![closing], probe: probe(resource, id), needs_closing: false, script }
}

/// Inserts nothing, and fails unless the server has a session in this database (P161).
fn probe(resource: &Resource, id: GlobalId) -> String {
    let (high, low) = presence_lock(resource);
    format!(
        "INSERT INTO {} (outcome) SELECT pg_catalog.current_setting(pg_catalog.{}) WHERE NOT EXISTS (\
         SELECT FROM pg_catalog.pg_locks AS l JOIN pg_catalog.pg_database AS d ON d.oid = l.database \
         WHERE l.locktype = 'advisory' AND l.classid = {high} AND l.objid = {low} \
         AND d.datname = pg_catalog.current_database())",
        Tables::of(resource).outcome,
        copy_error(id)
    )
}

/// Like [`probe`], but it needs no privilege on a table or view.
pub fn join_probe(resource: &Resource, id: GlobalId) -> String {
    let ((high, low), error) = (presence_lock(resource), copy_error(id));
    format!(
        "SELECT pg_catalog.current_setting(pg_catalog.{error}) WHERE pg_catalog.pg_try_advisory_xact_lock({high}, {low})"
    )
}

/// The two keys of the advisory lock that the server's sessions share.
pub fn presence_lock(resource: &Resource) -> (u32, u32) {
    let key = presence_key(resource);
    ((key >> 33) as u32, key as u32 >> 1)
}

pub fn anchor_sql() -> AnchorSql {
    let cursor = format!("{ANCHOR}{{slot}}");
    AnchorSql { set: guard(&cursor, REFUSAL, false), unset: close_if_open(&cursor) }
}

/// A plain CLOSE would abort the connection's next transaction, if the anchor's own has ended meanwhile. The escape
/// stands for a semicolon, at which frameworks would split the statement.
fn close_if_open(cursor: &str) -> String {
    format!("DO U&'BEGIN EXECUTE ''CLOSE {cursor}''!003B EXCEPTION WHEN invalid_cursor_name THEN END' UESCAPE '!'")
}

/// Whether every role can run [`close_if_open`]. An administrator may have revoked or dropped its language.
pub async fn allows_anchors(session: &Session) -> Result<bool, Failure> {
    let allows = "SELECT current_setting('standard_conforming_strings') = 'on' AND EXISTS (SELECT FROM \
                  pg_catalog.pg_language WHERE lanname = 'plpgsql' AND has_language_privilege('public', oid, 'USAGE'))";
    Ok(session.query_typed_one(allows, &[]).await?.try_get(0)?)
}

/// A crash recovery keeps the postmaster, and resets the statistics. After an administrator's reset, older sessions remain.
pub async fn uptime(session: &Session) -> Result<Option<Duration>, Failure> {
    let uptime = "SELECT date_part('epoch', clock_timestamp() - since) \
                  FROM (SELECT greatest(pg_postmaster_start_time(), stats_reset) AS since FROM pg_stat_bgwriter) AS up \
                  WHERE NOT EXISTS (SELECT FROM pg_stat_activity WHERE datid IS NOT NULL AND backend_start < since)";
    let seconds = session.query_typed_opt(uptime, &[]).await?.map(|row| row.try_get(0)).transpose()?;
    Ok(seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()))
}

/// FNV-1a, without the sign bit. A later version must derive the same key for the markers of this one.
pub fn lock_key(id: GlobalId) -> i64 {
    key_of(id.to_bytes())
}

pub(super) fn key_of(bytes: impl IntoIterator<Item = u8>) -> i64 {
    let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    (bytes.into_iter().fold(0xcbf2_9ce4_8422_2325, mix) >> 1).cast_signed()
}

/// Returns the markers that are open. It reads no table, because `VACUUM FULL` or a migration may wait for the markers,
/// whose clients wait for this check.
pub async fn find_open(session: &mut Session, ids: &[GlobalId]) -> Result<BTreeSet<GlobalId>, Failure> {
    let keys: Vec<i64> = ids.iter().copied().map(lock_key).collect();
    let locked = "SELECT key FROM unnest($1) AS key WHERE NOT pg_try_advisory_xact_lock(key)";
    let rows = session.query_often(locked, &keys, Type::INT8_ARRAY).await?;
    let locked: BTreeSet<i64> = rows.iter().map(|row| row.try_get(0)).collect::<Result<_, _>>()?;
    Ok(ids.iter().copied().filter(|id| locked.contains(&lock_key(*id))).collect())
}

pub async fn inspect(
    session: &mut Session,
    resource: &Resource,
    ids: &[GlobalId],
) -> Result<Vec<MarkerState>, Failure> {
    let open = find_open(session, ids).await?;
    Ok(marker_states(ids, &open, &read_stored(session, resource, ids).await?))
}

pub async fn read_stored(
    session: &Session,
    resource: &Resource,
    ids: &[GlobalId],
) -> Result<BTreeSet<GlobalId>, Failure> {
    let gtrids: Vec<Vec<u8>> = ids.iter().map(|id| id.to_bytes().to_vec()).collect();
    // A prepared plan from a time when the table was empty would scan all of it.
    let read = Tables::of(resource).select_stored();
    let read = session.query_typed_one(&read, &[(&gtrids, Type::BYTEA_ARRAY)]).await?;
    expect_resource(resource, read.try_get::<_, Option<&str>>(1)?.and_then(read_resource_id))?;
    Ok(read.try_get::<_, Vec<&[u8]>>(0)?.into_iter().filter_map(GlobalId::from_bytes).collect())
}
