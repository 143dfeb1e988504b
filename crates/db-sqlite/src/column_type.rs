//! Looks up the declared type of a column that a trigger's value is stored in or compared with.

use std::collections::BTreeMap;

use handfast_db::sql::ColumnSource;
use rusqlite::Connection;

/// Like an `INSERT` without a list of columns, `table_info` leaves out generated columns.
const OF_TABLE: &str = "SELECT type FROM pragma_table_info(?1) WHERE name = ?2 COLLATE NOCASE OR cid = ?3";

pub type ColumnTypes = BTreeMap<ColumnSource, Option<ColumnType>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnType {
    Text,
    Blob,
    Number,
}

impl ColumnType {
    /// Follows SQLite's rules for affinity. Returns `None` for a column that has no type, or does not exist.
    pub fn look_up(connection: &Connection, source: &ColumnSource) -> Option<ColumnType> {
        let declared = declared(connection, source).filter(|declared| !declared.is_empty())?.to_ascii_uppercase();
        let has = |names: &[&str]| !declared.contains("INT") && names.iter().any(|name| declared.contains(name));
        Some(if has(&["CHAR", "CLOB", "TEXT"]) {
            ColumnType::Text
        } else if has(&["BLOB", "BINARY"]) {
            ColumnType::Blob
        } else {
            ColumnType::Number
        })
    }
}

fn declared(connection: &Connection, source: &ColumnSource) -> Option<String> {
    let (table, name, position) = match source {
        ColumnSource::Query(query) => {
            let prepared = connection.prepare(query).ok()?;
            return prepared.columns().next()?.decl_type().map(str::to_owned);
        }
        ColumnSource::Named { table, column } => (table, Some(column.trim_matches(['[', ']'])), None),
        ColumnSource::Numbered { table, position } => (table, None, i64::try_from(*position).ok()),
        ColumnSource::Argument { .. } => return None,
    };
    // The last name, without a schema and quotes.
    let table = match table.strip_suffix(['"', '`', ']']) {
        Some(quoted) => quoted.rsplit(['"', '`', '[']).next(),
        None => table.rsplit('.').next(),
    };
    connection.prepare_cached(OF_TABLE).ok()?.query_row((table, name, position), |row| row.get(0)).ok()
}
