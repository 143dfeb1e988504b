//! The operations that both PostgreSQL drivers share: attaching and deleting marker rows.

use handfast_db::limits::CLEAR_ROWS;
use handfast_db::{AttachVerdict, AttachmentRecord, attachment_record, incarnation_text};
use handfast_protocol::marker::COORDINATOR_TABLE;
use handfast_protocol::{GlobalId, Identity, Resource};
use tokio_postgres::Transaction;
use tokio_postgres::types::{ToSql, Type};

use super::failure::Failure;
use super::session::Session;
use super::tables::Tables;

/// Compares and advances the coordinator's row in one transaction that locks it (P3).
pub async fn attach(
    session: &mut Session,
    resource: &Resource,
    identity: Identity,
    adopt: bool,
) -> Result<AttachVerdict, Failure> {
    // The connection was checked when it was opened. Since then a backup may have been restored.
    session.check_resource(resource).await?;
    let tables = Tables::of(resource);
    let transaction = session.client.transaction().await?;
    let found = read_attachment(&transaction, &tables, identity).await?;
    let verdict = AttachVerdict::of(found, identity, adopt);
    match verdict {
        AttachVerdict::Advance => {
            write_attachment(&transaction, &tables, identity).await?;
            transaction.commit().await?;
        }
        AttachVerdict::Ahead(_) | AttachVerdict::Unknown => transaction.rollback().await?,
    }
    Ok(verdict)
}

pub async fn read_attachment(
    transaction: &Transaction<'_>,
    tables: &Tables,
    identity: Identity,
) -> Result<Option<AttachmentRecord>, Failure> {
    let coordinator = identity.coordinator.0.to_string();
    let row = transaction.query_typed_opt(&tables.select_attachment(), &[(&coordinator, Type::TEXT)]).await?;
    let Some(row) = row else { return Ok(None) };
    let (incarnation, epoch): (&str, &str) = (row.try_get(0)?, row.try_get(1)?);
    match attachment_record(incarnation, epoch) {
        Some(record) => Ok(Some(record)),
        None => {
            let found = format!("incarnation {incarnation}, epoch {epoch}");
            Err(Failure::RowUnreadable { table: COORDINATOR_TABLE, found })
        }
    }
}

pub async fn write_attachment(
    transaction: &Transaction<'_>,
    tables: &Tables,
    identity: Identity,
) -> Result<(), Failure> {
    let coordinator = identity.coordinator.0.to_string();
    let (incarnation, epoch) = (incarnation_text(identity.incarnation), identity.epoch.to_string());
    let row: [(&(dyn ToSql + Sync), Type); 3] =
        [(&coordinator, Type::TEXT), (&incarnation, Type::TEXT), (&epoch, Type::TEXT)];
    transaction.execute_typed(&tables.write_attachment(), &row).await?;
    Ok(())
}

/// Deletes marker rows (P14) in bounded steps. Each step commits on its own, so a call that ran out of time finds less to do the
/// next time.
pub async fn clear_markers(
    session: &Session,
    resource: &Resource,
    from: GlobalId,
    through: GlobalId,
) -> Result<(), Failure> {
    let clear = Tables::of(resource).clear();
    let (first, last) = (from.to_bytes(), through.to_bytes());
    let most = i64::from(CLEAR_ROWS);
    loop {
        let range: [(&(dyn ToSql + Sync), Type); 3] =
            [(&first.as_slice(), Type::BYTEA), (&last.as_slice(), Type::BYTEA), (&most, Type::INT8)];
        // If another transaction changes a row meanwhile, the row moves and a step misses it. So only a step that deletes nothing
        // is the last.
        if session.client.execute_typed(&clear, &range).await? == 0 {
            return Ok(());
        }
    }
}
