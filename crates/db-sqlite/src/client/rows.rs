//! Converts the rows of a query to JSON. A value has its own type in SQLite, so the column matters only if it is
//! declared as JSON.

use handfast_db::{Field, JsonRows};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, params_from_iter};

/// Runs the statement to its end, whether or not more rows are wanted.
pub fn collect(
    connection: &Connection,
    sql: &str,
    params: Vec<Value>,
    mut rows: JsonRows,
) -> rusqlite::Result<JsonRows> {
    let mut statement = connection.prepare_cached(sql)?;
    let mut found = statement.query(params_from_iter(params))?;
    while let Some(row) = found.next()? {
        if rows.wants_more() {
            let columns = row.as_ref().columns();
            let fields = columns.iter().enumerate().map(|(index, column)| {
                let is_json = column.decl_type().is_some_and(|declared| declared.eq_ignore_ascii_case("json"));
                Ok((column.name(), field(row.get_ref(index)?, is_json)))
            });
            rows.push(fields.collect::<rusqlite::Result<Vec<_>>>()?);
        }
    }
    Ok(rows)
}

fn field(value: ValueRef<'_>, is_json: bool) -> Field {
    match value {
        ValueRef::Null => Field::Null,
        ValueRef::Integer(number) => Field::Number(number.to_string()),
        ValueRef::Real(number) => Field::Number(format!("{number:?}")),
        ValueRef::Text(text) if is_json => Field::Json(String::from_utf8_lossy(text).into_owned()),
        ValueRef::Text(text) => Field::Text(String::from_utf8_lossy(text).into_owned()),
        ValueRef::Blob(bytes) => Field::Bytes(bytes.to_vec()),
    }
}
