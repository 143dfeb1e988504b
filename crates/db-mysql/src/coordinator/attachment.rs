//! Reads and updates the coordinator's attachment record (P3).

use handfast_db::{AttachVerdict, AttachmentRecord, attachment_record, incarnation_text};
use handfast_protocol::marker::COORDINATOR_TABLE;
use handfast_protocol::{Identity, Resource};
use mysql_async::prelude::Queryable;

use super::failure::Failure;
use super::session::Session;
use crate::tables::Tables;

/// Compares and advances the coordinator's row in one transaction that locks it.
pub async fn attach(
    session: &mut Session,
    resource: &Resource,
    identity: Identity,
    adopt: bool,
) -> Result<AttachVerdict, Failure> {
    // The connection was checked when it was opened. Since then a backup may have been restored.
    session.check_resource(resource).await?;
    update_attachment(session, &Tables::of(resource), identity, |found| AttachVerdict::of(found, identity, adopt)).await
}

/// Reads the attachment record, and updates it if the verdict of `decide` requires that.
pub async fn update_attachment(
    session: &mut Session,
    tables: &Tables,
    identity: Identity,
    decide: impl FnOnce(Option<AttachmentRecord>) -> AttachVerdict,
) -> Result<AttachVerdict, Failure> {
    session.conn.query_drop("START TRANSACTION").await?;
    let verdict = decide(read(session, tables, identity).await?);
    if verdict == AttachVerdict::Advance {
        let coordinator = identity.coordinator.0.to_string();
        let row = (coordinator, incarnation_text(identity.incarnation), identity.epoch);
        session.conn.exec_drop(tables.write_attachment(), row).await?;
        session.conn.query_drop("COMMIT").await?;
    } else {
        session.conn.query_drop("ROLLBACK").await?;
    }
    Ok(verdict)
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
