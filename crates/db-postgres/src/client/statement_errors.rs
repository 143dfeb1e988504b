//! Detects errors in a trigger's statement that appear only at execution (P22). The database has parsed the statement,
//! so the error code alone would be misclassified.

use std::sync::Arc;

use handfast_db::sql::{Dialect, Nature, Statement, check};
use handfast_protocol::Resource;
use tokio_postgres::error::{DbError, ErrorPosition, SqlState};
use tokio_postgres::types::Type;

use super::connection::PostgresConnection;
use super::fault::{Refusal, is_of_schema};
use crate::values::Query;

/// Selects the table and position of a column that only the statement can fill, because it has no default and no BEFORE
/// INSERT trigger. A partition is resolved to its whole table.
const UNFILLED_COLUMN: &str = "\
    select relname::text, (select count(*)::int4 from pg_catalog.pg_attribute \
                           where attrelid = c.oid and attnum between 1 and a.attnum and not attisdropped) \
    from pg_catalog.to_regclass(pg_catalog.format('%I.%I', $1, $2)) as refusing \
    join pg_catalog.pg_class c on c.oid = coalesce(pg_catalog.pg_partition_root(refusing), refusing) \
    join pg_catalog.pg_attribute a on attrelid = c.oid and attname = $3 and not atthasdef \
    join pg_catalog.pg_type t on t.oid = atttypid and typdefault is null \
    where not exists (select from pg_catalog.pg_trigger where tgrelid = refusing and tgtype & 7 = 7)";

/// Whether PostgreSQL would return this error for every message.
pub(super) async fn is_statement_error(
    resource: &Arc<Resource>,
    statement: &Statement,
    query: &Query,
    db_error: &DbError,
) -> bool {
    if is_wrong_command(statement, db_error) || is_wrong_function(db_error) {
        true
    } else if *db_error.code() == SqlState::NOT_NULL_VIOLATION && db_error.where_().is_none() {
        leaves_column_out(resource, statement, db_error).await.unwrap_or(false)
    } else {
        Refusal::from(db_error).may_come_from_planning() && is_never_planned(resource, query, db_error.code()).await
    }
}

/// Whether the text of a function or a procedure names something that is missing. EXECUTE may make its text of a
/// message's values.
fn is_wrong_function(db_error: &DbError) -> bool {
    is_of_schema(db_error)
        && matches!(db_error.position(), Some(ErrorPosition::Internal { .. }))
        && db_error.where_().is_some_and(|context| !context.contains("EXECUTE"))
}

/// PostgreSQL looks up the names in commands such as COPY, REFRESH and DO only when it runs them.
fn is_wrong_command(statement: &Statement, db_error: &DbError) -> bool {
    if !statement.parameters.is_empty() || check(Dialect::Postgres, &statement.sql) == Ok(Nature::Rows) {
        return false;
    }
    match (statement.words.first(), db_error.where_()) {
        ("DO", Some(context)) => is_wrong_block(statement, db_error, context),
        // From other statements this code means that a pooler has lost the session.
        ("EXECUTE" | "DEALLOCATE", None) => *db_error.code() == SqlState::INVALID_SQL_STATEMENT_NAME,
        // A query can read values that an earlier statement has left.
        (_, context) => context.is_none() && !statement.words.has("SELECT") && Refusal::from(db_error).is_of_command(),
    }
}

/// Whether a statement of the DO block itself has a wrong name or wrong SQL. EXECUTE may make its text of a message's values.
fn is_wrong_block(block: &Statement, db_error: &DbError, context: &str) -> bool {
    let context = context.to_ascii_uppercase();
    let is_unreadable =
        context.lines().count() == 1 && matches!(db_error.position(), Some(ErrorPosition::Internal { .. }));
    let inner = context.strip_prefix("SQL STATEMENT \"").filter(|_| context.matches("PL/PGSQL").count() == 1);
    let is_of_command = matches!(
        inner.and_then(|sql| sql.split_whitespace().next()),
        Some("ALTER" | "DROP" | "LOCK" | "REFRESH" | "TRUNCATE")
    );
    db_error.code().code().starts_with("42")
        && (is_unreadable || is_of_command)
        && !block.sql.to_ascii_uppercase().contains("EXECUTE")
}

async fn leaves_column_out(resource: &Arc<Resource>, statement: &Statement, db_error: &DbError) -> Option<bool> {
    let (schema, table, column) = (db_error.schema()?, db_error.table()?, db_error.column()?);
    // Most statements name the column, which makes the catalog query unnecessary.
    if statement.words.inserts_without(column, usize::MAX).is_empty() {
        return Some(false);
    }
    let connection = PostgresConnection::connect(resource).await.ok()?;
    let names = [(&schema as _, Type::TEXT), (&table as _, Type::TEXT), (&column as _, Type::TEXT)];
    let row = connection.client().query_typed_one(UNFILLED_COLUMN, &names).await.ok()?;
    let (table, position): (&str, i32) = (row.get(0), row.get(1));
    let tables = statement.words.inserts_without(column, position.try_into().ok()?);
    Some(tables.iter().any(|found| found.eq_ignore_ascii_case(table)))
}

/// Whether PostgreSQL refuses to plan it with the same code if all values are null, such as an `on conflict` without its unique index.
/// Nothing is carried out. It has read the query before, so that is a single statement.
async fn is_never_planned(resource: &Arc<Resource>, query: &Query, code: &SqlState) -> bool {
    let Ok(connection) = PostgresConnection::connect(resource).await else { return false };
    let values = vec!["null"; query.parameters()].join(", ");
    let given = if values.is_empty() { values } else { format!("({values})") };
    let client = connection.client();
    let planned = async {
        client.batch_execute(&format!("prepare handfast_plan as {}", query.sql)).await?;
        client.batch_execute(&format!("explain execute handfast_plan{given}")).await
    };
    planned.await.is_err_and(|error| error.code() == Some(code))
}
