//! Early markers at MariaDB and MySQL. A marker is open if only READ UNCOMMITTED sees it (P125).

use std::collections::BTreeSet;

use handfast_db::script::{Guard, ScriptFault, statements};
use handfast_db::{AnchorSql, WithinCaller, WithinSql, copy_error, insert_marker, marker_states, presence_key};
use handfast_protocol::{GlobalId, MarkerState, Resource, SendRows};
use mysql_async::prelude::Queryable;

use super::failure::Failure;
use super::session::Session;
use crate::script;
use crate::tables::Tables;

/// The marker is not inserted outside of a transaction. An anchored call has no checks: it receives no message that
/// could repeat, and may run beside other code of the application, whose later savepoints a release would drop.
pub fn within_sql(resource: &Resource, id: GlobalId, caller: WithinCaller) -> WithinSql {
    let tables = Tables::of(resource);
    let gtrid = format!("X'{}'", id.to_gtrid());
    let mut sql = WithinSql { probe: probe(resource, id), ..WithinSql::default() };
    if let WithinCaller::Program(instance) | WithinCaller::Worker(Guard { instance, .. }) = caller {
        let mut assignments = Vec::new();
        if instance.is_mariadb {
            assignments
                .push(script::raise_unless("(@@in_transaction OR NOT @@autocommit)", ScriptFault::NoTransaction));
        } else {
            // MySQL has no such variable. Outside of a transaction, the savepoint is gone before its release.
            sql.opening = statements(["SAVEPOINT handfast", "RELEASE SAVEPOINT handfast"]);
        }
        if let Some(Guard { time_left, .. }) = caller.guard() {
            assignments.push(script::guards(&time_left.as_millis().to_string(), instance));
            sql.script = script::within(instance);
        }
        sql.opening.extend((!assignments.is_empty()).then(|| format!("SET {}", assignments.join(", "))));
        script::add_check_of_engines(&mut sql.opening, instance);
    }
    sql.script.send = vec![script::insert_send_row(&tables, id)];
    sql.script.abort = statements([script::ABORT]);
    sql.opening.push(insert_marker((&tables.outcome, &tables.resource), resource, &gtrid, "", None));
    sql
}

/// Fails unless the server has a session at this instance (P161).
pub fn probe(resource: &Resource, id: GlobalId) -> String {
    fail_if(&lacks_server(resource), &copy_error(id))
}

pub fn lacks_server(resource: &Resource) -> String {
    format!("IS_USED_LOCK('{}') IS NULL", presence_lock(resource))
}

pub fn fail_if(condition: &str, error: &str) -> String {
    format!("SET {}", failure_if(condition, error))
}

/// An assignment for a `SET`. An invalid value is the only way for one statement to raise a text, and `ON` is the
/// default of this setting, which only affects `SHOW CREATE`.
pub fn failure_if(condition: &str, error: &str) -> String {
    format!("SESSION sql_quote_show_create = IF({condition}, {error}, 'ON')")
}

fn presence_lock(resource: &Resource) -> String {
    format!("handfast {:016x}", presence_key(resource))
}

/// Takes the lock that [`probe`] looks for, unless another of the server's sessions has it.
pub async fn show_presence(session: &mut Session, resource: &Resource) -> Result<(), Failure> {
    let lock = presence_lock(resource);
    Ok(session.conn.query_drop(format!("DO IF(IS_FREE_LOCK('{lock}'), GET_LOCK('{lock}', 0), 0)")).await?)
}

/// Only the coordinator looks for this row, because an application's role need not have the privilege to read it.
pub fn anchor_sql(resource: &Resource) -> AnchorSql {
    let tables = Tables::of(resource);
    AnchorSql::row((&tables.outcome, &tables.resource), resource)
}

pub async fn inspect(
    session: &mut Session,
    resource: &Resource,
    ids: &[GlobalId],
) -> Result<Vec<MarkerState>, Failure> {
    let select = Tables::of(resource).select_stored(ids);
    let open = read_uncommitted(session, &select).await?;
    let stored = read(session, &select).await?;
    let states = marker_states(ids, &open, &stored);
    // A replica or another database would lack the rows as well.
    if states.contains(&MarkerState::Absent) {
        session.check_resource(resource).await?;
        session.check_writable().await?;
        show_presence(session, resource).await?;
    }
    Ok(states)
}

/// The rows of a prepared branch are uncommitted (P251).
pub async fn read_send_rows(
    session: &mut Session,
    resource: &Resource,
    rows: &[SendRows],
) -> Result<Vec<GlobalId>, Failure> {
    let select = Tables::of(resource).select_stored(&SendRows::keys(rows));
    let found = match resource.kind.is_last_resource() {
        true => read(session, &select).await?,
        false => read_uncommitted(session, &select).await?,
    };
    Ok(found.into_iter().collect())
}

async fn read_uncommitted(session: &mut Session, select: &str) -> Result<BTreeSet<GlobalId>, Failure> {
    // The level lasts for the next statement.
    session.conn.query_drop("SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED").await?;
    read(session, select).await
}

async fn read(session: &mut Session, select: &str) -> Result<BTreeSet<GlobalId>, Failure> {
    let gtrids: Vec<Vec<u8>> = session.conn.query(select).await?;
    Ok(gtrids.iter().filter_map(|gtrid| GlobalId::from_bytes(gtrid)).collect())
}
