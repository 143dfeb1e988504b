//! The row that carries a transaction's sends (P261). Its content is in the column `outcome` of the marker table, so a
//! registered database needs no further table or privilege.

use base64::prelude::{BASE64_STANDARD, Engine};
use handfast_protocol::marker::{COMMITTED, send_row};
use handfast_protocol::{CARRIED_BYTES_MAX, CARRIED_ROW, GlobalId, Resource};
use tokio_postgres::types::{ToSql, Type};

use super::failure::Failure;
use super::session::{Session, expect_resource, read_resource_id};
use super::tables::Tables;

pub fn insert(resource: &Resource, id: GlobalId, content: &[u8]) -> String {
    let (key, content) = (send_row(id, CARRIED_ROW).to_gtrid(), BASE64_STANDARD.encode(content));
    format!("INSERT INTO {} (gtrid, outcome) VALUES (E'\\\\x{key}', '{content}')", Tables::of(resource).outcome)
}

/// One statement reads both rows, because the marker row is deleted first (P253). Anybody who may insert can have
/// written the content, so a malformed one counts as none.
pub(super) async fn read(session: &Session, resource: &Resource, id: GlobalId) -> Result<Option<Vec<u8>>, Failure> {
    let Tables { outcome, resource: identity, .. } = Tables::of(resource);
    let sql = format!(
        "SELECT EXISTS (SELECT FROM {outcome} WHERE gtrid = $1 AND outcome = '{COMMITTED}'), \
         (SELECT outcome FROM {outcome} WHERE gtrid = $2 AND octet_length(outcome) <= {}), \
         (SELECT resource_id::text FROM {identity})",
        2 * CARRIED_BYTES_MAX
    );
    let (marker, key) = (id.to_bytes(), send_row(id, CARRIED_ROW).to_bytes());
    let keys: [(&(dyn ToSql + Sync), Type); 2] = [(&marker.as_slice(), Type::BYTEA), (&key.as_slice(), Type::BYTEA)];
    let read = session.query_typed_one(&sql, &keys).await?;
    expect_resource(resource, read.try_get::<_, Option<&str>>(2)?.and_then(read_resource_id))?;
    let content = read.try_get::<_, Option<&str>>(1)?.and_then(|text| BASE64_STANDARD.decode(text).ok());
    Ok(read.try_get::<_, bool>(0)?.then(|| content.unwrap_or_default()))
}
