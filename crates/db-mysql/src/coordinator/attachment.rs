//! Reads and updates the coordinator's attachment record (P3).

use handfast_db::{AttachVerdict, AttachmentRecord, attachment_record, incarnation_text};
use handfast_protocol::Identity;
use handfast_protocol::marker::COORDINATOR_TABLE;
use mysql_async::prelude::Queryable;

use super::failure::Failure;
use super::session::Session;
use crate::tables::Tables;

/// Compares and advances the coordinator's row. One statement does both, so a leader that stalls meanwhile holds no row
/// lock for which its successor would wait (P81).
pub async fn attach(
    session: &mut Session,
    tables: &Tables,
    identity: Identity,
    adopt: bool,
) -> Result<AttachVerdict, Failure> {
    let Identity { coordinator, incarnation, epoch } = identity;
    let (coordinator, incarnation) = (coordinator.0.to_string(), incarnation_text(incarnation));
    match adopt {
        true => session.conn.exec_drop(tables.write_attachment(), (coordinator, incarnation, epoch)).await?,
        false => session.conn.exec_drop(tables.advance_attachment(), (epoch, coordinator, incarnation, epoch)).await?,
    }
    Ok(AttachVerdict::of(read(session, tables, identity).await?, identity, false))
}

pub async fn read(
    session: &mut Session,
    tables: &Tables,
    identity: Identity,
) -> Result<Option<AttachmentRecord>, Failure> {
    let coordinator = (identity.coordinator.0.to_string(),);
    let row: Option<(String, String)> = session.conn.exec_first(tables.select_attachment(), coordinator).await?;
    let Some((incarnation, epoch)) = row else { return Ok(None) };
    match attachment_record(&incarnation, &epoch) {
        Some(record) => Ok(Some(record)),
        None => {
            let found = format!("incarnation {incarnation}, epoch {epoch}");
            Err(Failure::RowUnreadable { table: COORDINATOR_TABLE, found })
        }
    }
}
