//! Early markers at PostgreSQL. An uncommitted row is invisible, so its insert takes an advisory lock, which the end of
//! the transaction or a rollback to an earlier savepoint releases (P125).

use std::collections::BTreeSet;

use handfast_db::{WithinSql, insert_marker, marker_states};
use handfast_protocol::{GlobalId, MarkerState, Resource};
use tokio_postgres::types::Type;

use super::failure::Failure;
use super::session::{Session, expect_resource, read_resource_id};
use super::tables::Tables;

/// The guard is a cursor `WITH HOLD`, which a commit must evaluate and cannot. Only the closing SQL removes it.
pub fn within_sql(resource: &Resource, id: GlobalId, number: u32) -> WithinSql {
    let tables = Tables::of(resource);
    let guard = format!(
        "DECLARE handfast_{number} CURSOR WITH HOLD FOR \
         SELECT pg_catalog.current_setting('commit before Handfast has prepared, commit only after within')"
    );
    let gtrid = format!("pg_catalog.decode('{}', 'hex')", id.to_gtrid());
    let lock = format!(" AND pg_catalog.pg_try_advisory_xact_lock_shared({})", lock_key(id));
    let insert = insert_marker((&tables.outcome, &tables.resource), resource, &gtrid, &lock);
    let closing = vec![format!("CLOSE handfast_{number}")];
    WithinSql { opening: vec![guard, insert], closing, probe: "UNLISTEN handfast_probe" }
}

/// FNV-1a, without the sign bit. A later version must derive the same key for the markers of this one.
fn lock_key(id: GlobalId) -> i64 {
    let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    (id.to_bytes().into_iter().fold(0xcbf2_9ce4_8422_2325, mix) >> 1).cast_signed()
}

pub async fn inspect(session: &Session, resource: &Resource, ids: &[GlobalId]) -> Result<Vec<MarkerState>, Failure> {
    let keys: Vec<i64> = ids.iter().copied().map(lock_key).collect();
    let locked = "SELECT ARRAY (SELECT key FROM unnest($1) AS key WHERE NOT pg_try_advisory_xact_lock(key))";
    let gtrids: Vec<Vec<u8>> = ids.iter().map(|id| id.to_bytes().to_vec()).collect();
    let locked = session.client.query_typed_one(locked, &[(&keys, Type::INT8_ARRAY)]).await?;
    let read = Tables::of(resource).select_stored();
    let read = session.client.query_typed_one(&read, &[(&gtrids, Type::BYTEA_ARRAY)]).await?;
    expect_resource(resource, read.try_get::<_, Option<&str>>(1)?.and_then(read_resource_id))?;
    let locked: BTreeSet<i64> = locked.try_get::<_, Vec<i64>>(0)?.into_iter().collect();
    let open = ids.iter().copied().filter(|id| locked.contains(&lock_key(*id))).collect();
    let stored = read.try_get::<_, Vec<&[u8]>>(0)?.into_iter().filter_map(GlobalId::from_bytes).collect();
    Ok(marker_states(ids, &open, &stored))
}
