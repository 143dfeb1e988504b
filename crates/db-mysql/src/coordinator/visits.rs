//! Reads and updates the coordinator's attachment record (P3).

use handfast_db::{Judgement, LastVisit, incarnation_text, last_visit};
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
) -> Result<Judgement, Failure> {
    // The connection was checked when it was opened. Since then a backup may have been restored.
    session.check_resource(resource).await?;
    visit(session, &Tables::of(resource), identity, |found| Judgement::of(found, identity, adopt)).await
}

/// Reads the row, and writes it if the judgement says so.
pub async fn visit(
    session: &mut Session,
    tables: &Tables,
    identity: Identity,
    judge: impl FnOnce(Option<LastVisit>) -> Judgement,
) -> Result<Judgement, Failure> {
    session.conn.query_drop("START TRANSACTION").await?;
    let judged = judge(read(session, tables, identity).await?);
    if judged == Judgement::Advance {
        let coordinator = identity.coordinator.0.to_string();
        let row = (coordinator, incarnation_text(identity.incarnation), identity.epoch);
        session.conn.exec_drop(tables.write_last_visit(), row).await?;
        session.conn.query_drop("COMMIT").await?;
    } else {
        session.conn.query_drop("ROLLBACK").await?;
    }
    Ok(judged)
}

pub async fn read(session: &mut Session, tables: &Tables, identity: Identity) -> Result<Option<LastVisit>, Failure> {
    let coordinator = (identity.coordinator.0.to_string(),);
    let row: Option<(String, String)> = session.conn.exec_first(tables.select_last_visit(), coordinator).await?;
    let Some((incarnation, epoch)) = row else { return Ok(None) };
    match last_visit(&incarnation, &epoch) {
        Some(visit) => Ok(Some(visit)),
        None => {
            let found = format!("incarnation {incarnation}, epoch {epoch}");
            Err(Failure::RowUnreadable { table: COORDINATOR_TABLE, found })
        }
    }
}
