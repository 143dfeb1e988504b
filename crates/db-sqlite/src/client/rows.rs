//! Converts the rows of a query to fields. A value has its own type in SQLite, so the column matters only if it is
//! declared as JSON.

use handfast_db::{Field, JsonRows, NamedFields};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Row, params_from_iter};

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
            rows.push(fields(row, field)?);
        }
    }
    Ok(rows)
}

/// Returns all rows. SQLite stores any bytes as text, so a text that is not UTF-8 is returned as bytes.
pub fn select(connection: &Connection, sql: &str) -> rusqlite::Result<Vec<NamedFields>> {
    let exact = |value: ValueRef<'_>, is_json| match value {
        ValueRef::Text(text) if str::from_utf8(text).is_err() => Field::Bytes(text.to_vec()),
        value => field(value, is_json),
    };
    connection.prepare_cached(sql)?.query_map([], |row| fields(row, exact))?.collect()
}

fn fields(row: &Row<'_>, convert: impl Fn(ValueRef<'_>, bool) -> Field) -> rusqlite::Result<NamedFields> {
    let fields = row.as_ref().columns().enumerate().map(|(index, column)| {
        let is_json = column.decl_type().is_some_and(|declared| declared.eq_ignore_ascii_case("json"));
        Ok((column.name().to_owned(), convert(row.get_ref(index)?, is_json)))
    });
    fields.collect()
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
