//! Phase two and recovery at MySQL. The client runs `XA PREPARE` on its own connection, with a marker row that later
//! reveals the outcome of a branch that is no longer prepared (P7, P50).

use handfast_db::limits::SCAN_BRANCHES;
use handfast_protocol::marker::COMMITTED;
use handfast_protocol::{CoordinatorId, GlobalId, Heuristic, Outcome, PreparedName, Resource, ResourceResponse, Xid};
use mysql_async::Error;
use mysql_async::prelude::Queryable;

use super::failure::Failure;
use super::session::Session;
use crate::tables::Tables;
use crate::xa;
use crate::{codes, own_sql};

/// Lists the resource's prepared branches that have the coordinator's id, oldest first (D9).
pub async fn scan(session: &mut Session, resource: &Resource, coordinator: CoordinatorId) -> Result<Vec<Xid>, Failure> {
    let mut names = xa::prepared(&mut session.conn).await.map_err(|error| match xa::is_recover_denied(&error) {
        true => Failure::MayNotRecover,
        false => error.into(),
    })?;
    names.retain(|name| name.id.coordinator == coordinator && name.resource == resource.name);
    names.sort_by_key(|name| (name.id.epoch, name.id.sequence));
    Ok(names.iter().take(SCAN_BRANCHES).map(PreparedName::xid).collect())
}

pub async fn finish(
    session: &mut Session,
    resource: &Resource,
    xid: Xid,
    outcome: Outcome,
) -> Result<ResourceResponse, Failure> {
    let Some(PreparedName { id, .. }) = PreparedName::of(&xid) else { return Err(Failure::ForeignBranch { xid }) };
    let verb = match outcome {
        Outcome::Committed => "COMMIT",
        Outcome::RolledBack => "ROLLBACK",
    };
    match session.conn.query_drop(format!("XA {verb} {}", own_sql::xid(&xid))).await {
        Ok(()) => Ok(ResourceResponse::Done),
        Err(Error::Server(db_error)) if codes::NO_BRANCH.contains(&db_error.code) => {
            Ok(match (outcome, has_committed(session, resource, id).await?) {
                (Outcome::Committed, true) | (Outcome::RolledBack, false) => ResourceResponse::Done,
                (Outcome::Committed, false) => ResourceResponse::Heuristic(Heuristic::Hazard),
                (Outcome::RolledBack, true) => ResourceResponse::Heuristic(Heuristic::Commit),
            })
        }
        Err(error) => Err(error.into()),
    }
}

/// Reads the marker row of a branch that the database does not know as prepared. A locked row is no answer (P50).
async fn has_committed(session: &mut Session, resource: &Resource, id: GlobalId) -> Result<bool, Failure> {
    // A replica may lack both the branch and its row.
    session.check_writable().await?;
    let tables = Tables::of(resource);
    let lock = own_sql::lock_outcome(&tables.outcome, &id.to_gtrid().to_string());
    let has_committed = match session.conn.query_first::<String, _>(lock).await {
        Ok(outcome) => outcome.as_deref() == Some(COMMITTED),
        Err(Error::Server(db_error)) if codes::LOCKED.contains(&db_error.code) => {
            return Err(Failure::Held { id });
        }
        Err(error) => return Err(error.into()),
    };
    if has_committed {
        session.conn.query_drop(tables.flush_outcome(id)).await?;
    }
    Ok(has_committed)
}
