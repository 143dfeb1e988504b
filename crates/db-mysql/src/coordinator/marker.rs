//! The coordinator's work on marker rows. At a last resource it learns an outcome with a fence, which also prevents an
//! undecided transaction from committing later (P12).

use handfast_db::CheckSql;
use handfast_db::limits::CLEAR_ROWS;
use handfast_protocol::marker::{COMMITTED, OUTCOME_TABLE, ROLLED_BACK};
use handfast_protocol::{GlobalId, MarkerCheck, MarkersFound, Outcome, Resource};
use mysql_async::prelude::Queryable;
use mysql_async::{Error, from_row_opt};
use uuid::Uuid;

use super::failure::{Failure, NULL};
use super::session::Session;
use crate::tables::Tables;

/// A session that fails here is closed, and the server rolls back.
pub async fn fence(session: &mut Session, resource: &Resource, id: GlobalId) -> Result<Outcome, Failure> {
    let fenced = session.run(&Tables::of(resource).fence(id)).await;
    match fenced.result {
        Ok(()) => {}
        Err(Error::Server(db_error)) if db_error.code == NULL => return Err(Failure::Unfit),
        Err(error) => return Err(error.into()),
    }
    let unreadable = |found| Failure::RowUnreadable { table: OUTCOME_TABLE, found };
    let row = fenced.row.ok_or_else(|| unreadable("no row".to_owned()))?;
    let (outcome, found) =
        from_row_opt::<(String, Option<String>)>(row).map_err(|error| unreadable(error.to_string()))?;
    let found = found.and_then(|text| Uuid::try_parse(&text).ok());
    if found != Some(resource.id) {
        return Err(Failure::WrongResource { found });
    }
    match outcome.as_str() {
        COMMITTED => Ok(Outcome::Committed),
        ROLLED_BACK => Ok(Outcome::RolledBack),
        _ => Err(unreadable(outcome)),
    }
}

/// Verifies commits (P111). The tables may have been replaced since the session was opened, and a replica may lack rows
/// that are not lost.
pub async fn check_markers(
    session: &mut Session,
    resource: &Resource,
    check: &MarkerCheck,
) -> Result<MarkersFound, Failure> {
    session.check_resource(resource).await?;
    session.check_writable().await?;
    let sql = CheckSql { check, table: &Tables::of(resource).outcome, binary: "X'" };
    if let Some(advance) = sql.advance() {
        session.conn.query_drop(advance).await?;
        if session.conn.affected_rows() > 0 {
            return Ok(check.advanced());
        }
    }
    // An explicit limit overrides the server's `sql_select_limit`.
    let keys: Vec<Vec<u8>> = session.conn.query(format!("{} LIMIT {}", sql.read(), u32::MAX)).await?;
    Ok(check.found(keys.iter().filter_map(|key| GlobalId::from_bytes(key)).collect()))
}

/// Deletes marker rows (P14) in bounded steps. Each step commits on its own, so a call that ran out of time finds less to do the next
/// time.
pub async fn clear_markers(
    session: &mut Session,
    resource: &Resource,
    from: GlobalId,
    through: GlobalId,
) -> Result<(), Failure> {
    let tables = Tables::of(resource);
    loop {
        let gtrids: Vec<String> = session.conn.query(tables.select_cleared(from, through, CLEAR_ROWS)).await?;
        if gtrids.is_empty() {
            return Ok(());
        }
        session.conn.query_drop(tables.delete(&gtrids)).await?;
    }
}
