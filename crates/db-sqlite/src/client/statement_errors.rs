//! Detects errors in a trigger's statement that appear only at execution (P22). The database has parsed the statement,
//! so the error code alone would be misclassified.

use handfast_db::sql::Statement;
use rusqlite::types::Value;

use super::connection::SqliteConnection;
use super::thread::Command;

/// Returns a row if only the statement can fill the column, because it has no default and is not generated.
const UNFILLED_COLUMN: &str =
    "select 1 from pragma_table_xinfo(?1) where name = ?2 and dflt_value is null and hidden = 0";

/// Whether SQLite refuses the statement with these words whatever the message.
pub(super) async fn is_statement_error(connection: &mut SqliteConnection, statement: &Statement, error: &str) -> bool {
    if statement.words.first() == "PRAGMA" {
        return true;
    }
    let null_in = error.strip_prefix("NOT NULL constraint failed: ").and_then(|name| name.split_once('.'));
    let Some((table, column)) = null_in else { return false };
    // Without a list of columns SQLite demands a value for each, so the position does not matter.
    if !statement.words.inserts_without(column, 1).iter().any(|found| found.eq_ignore_ascii_case(table)) {
        return false;
    }
    let (sql, params) = (UNFILLED_COLUMN.to_owned(), [table, column].map(|name| Value::Text(name.to_owned())).into());
    matches!(connection.call(|reply| Command::Query { sql, params, reply }).await, Some(Ok(found)) if !found.rows.is_empty())
}
