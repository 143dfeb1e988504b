//! Binds message values to the parameters of a trigger's statement in SQLite.
//!
//! An integer of up to 64 bits is bound as an integer. Any other number is bound as text if a column converts it, so a
//! TEXT column keeps `12.50` and a NUMERIC column stores the number. In an expression such a number is a REAL, like the
//! equivalent literal, unless it is compared with a TEXT column. Booleans become 0 or 1, and arrays and objects become
//! JSON text.

use std::borrow::Cow;

use handfast_db::sql::{ColumnSource, ColumnUse, Expected, ParameterRole, StatementParameter};
use handfast_db::{Bound, Value, ValueKind};
use rusqlite::types::{ToSqlOutput, Value as SqliteValue};

use crate::column_type::{ColumnType, ColumnTypes};

/// One parameter of a query.
#[derive(Debug)]
pub struct Binding<'v> {
    value: Cow<'v, Value<'v>>,
    /// The value is stored directly in a column or compared with a TEXT column, and the column converts it.
    is_converted: bool,
    is_for_blob: bool,
}

/// The columns whose types matter for these values. SQLite itself converts an integer for a TEXT column, but a REAL has
/// lost the digits that were written.
pub fn columns<'b>(bound: &'b Bound<'_>) -> impl Iterator<Item = &'b ColumnSource> {
    bound.statement.places.iter().filter_map(|place| {
        let (value, (used, column)) = (&bound.values[place.parameter], place.context.column.as_ref()?);
        let has_digits = match value.kind() {
            ValueKind::Number => matches!(integer(value.source()), SqliteValue::Text(_)),
            kind => kind == ValueKind::Array,
        };
        (value.is_untyped() || has_digits && *used == ColumnUse::Compared).then_some(column)
    })
}

/// The SQL, and its parameters in their order. `types` are those of the [`columns`].
pub fn query<'v>(bound: &'v Bound<'_>, types: &ColumnTypes) -> (String, Vec<Binding<'v>>) {
    let mut given = Vec::with_capacity(bound.values.len());
    let sql = bound.statement.with(|place: &StatementParameter| {
        let column = place.context.column.as_ref().and_then(|(used, column)| Some((*used, (*types.get(column)?)?)));
        let expected = match (place.context.expected, column) {
            (Expected::Any, Some((_, ColumnType::Text))) => Expected::Text,
            (Expected::Any, Some((_, ColumnType::Number))) => Expected::Number,
            (expected, _) => expected,
        };
        let value: &'v Value<'v> = &bound.values[place.parameter];
        let (mut value, number) = (value.as_expected(expected), given.len() + 1);
        let is_text = place.context.is_pattern || column == Some((ColumnUse::Compared, ColumnType::Text));
        let is_for_blob = matches!(column, Some((_, ColumnType::Blob)));
        let written = match place.role {
            ParameterRole::List { is_negated } => {
                let not = if is_negated { "not " } else { "" };
                if is_text && let Some(list) = with_numbers_as_texts(&value) {
                    value = Cow::Owned(Value::string(&list));
                }
                match bound.values[place.parameter].kind() {
                    ValueKind::Array => format!("{not}in (select value from json_each(?{number}))"),
                    _ => format!("{not}in (?{number})"),
                }
            }
            ParameterRole::Column | ParameterRole::Expression => format!("?{number}"),
        };
        given.push(Binding { value, is_converted: is_text || place.role == ParameterRole::Column, is_for_blob });
        written
    });
    (sql, given)
}

/// The JSON of a list as a TEXT column would store its elements. SQLite does not convert the rows of `json_each` for a comparison.
fn with_numbers_as_texts(list: &Value<'_>) -> Option<String> {
    let json = |element: &Value<'_>| match element.kind() {
        ValueKind::Number => format!("\"{}\"", element.source()),
        ValueKind::Bool => format!("\"{}\"", u8::from(element.source() == "true")),
        _ => element.source().to_owned(),
    };
    Some(format!("[{}]", list.elements().ok()?.iter().map(json).collect::<Vec<_>>().join(",")))
}

impl rusqlite::ToSql for Binding<'_> {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        let Binding { value, is_converted, is_for_blob } = self;
        if let Some(bytes) = value.bytes() {
            return Ok(bytes.into());
        } else if *is_for_blob {
            value.check_encoding().map_err(|cause| rusqlite::Error::ToSqlConversionFailure(cause.into()))?;
        }
        Ok(ToSqlOutput::Owned(match value.kind() {
            ValueKind::Null => SqliteValue::Null,
            ValueKind::Bool => SqliteValue::Integer(i64::from(value.source() == "true")),
            ValueKind::Number if *is_converted => integer(value.source()),
            ValueKind::Number => number(value.source())?,
            ValueKind::String | ValueKind::Array | ValueKind::Object => SqliteValue::Text(value.text().to_owned()),
        }))
    }
}

/// Returns an integer if the conversion preserves every character, and otherwise the text.
fn integer(text: &str) -> SqliteValue {
    match text.parse::<i64>() {
        Ok(number) if number.to_string() == text => SqliteValue::Integer(number),
        Ok(_) | Err(_) => SqliteValue::Text(text.to_owned()),
    }
}

/// The number as SQLite reads the literal. An integer that SQLite would round is refused.
fn number(text: &str) -> rusqlite::Result<SqliteValue> {
    if let Ok(number) = text.parse() {
        return Ok(SqliteValue::Integer(number));
    }
    let is_integer = text.trim_start_matches('-').bytes().all(|byte| byte.is_ascii_digit());
    match text.parse() {
        Ok(number) if !is_integer => Ok(SqliteValue::Real(number)),
        _ => Err(rusqlite::Error::ToSqlConversionFailure(TooLong(text.to_owned()).into())),
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{0} has more than 64 bits, and SQLite would round it; send it as text")]
struct TooLong(String);

#[cfg(test)]
mod tests {
    use handfast_db::sql::{Dialect, Statement};
    use rusqlite::ToSql;
    use serde_json::value::RawValue;

    use super::*;

    fn sent(json: &str, is_converted: bool) -> Result<SqliteValue, String> {
        let raw: &RawValue = serde_json::from_str(json).unwrap();
        let value = Value::new(raw).unwrap();
        match (Binding { value: Cow::Borrowed(&value), is_converted, is_for_blob: false }).to_sql() {
            Ok(ToSqlOutput::Owned(value)) => Ok(value),
            Ok(_) => panic!("values are owned"),
            Err(refused) => Err(refused.to_string()),
        }
    }

    #[test]
    fn a_value_arrives_as_it_was_written() {
        let text = |text: &str| SqliteValue::Text(text.to_owned());
        let table = [
            ("7", SqliteValue::Integer(7)),
            ("-9223372036854775808", SqliteValue::Integer(i64::MIN)),
            ("12345678901234567890", text("12345678901234567890")),
            ("12.50", text("12.50")),
            ("-0", text("-0")),
            ("true", SqliteValue::Integer(1)),
            ("null", SqliteValue::Null),
            ("\"it's\"", text("it's")),
            ("{\"b\": [1, 2.50]}", text("{\"b\": [1, 2.50]}")),
        ];
        for (json, expected) in table {
            assert_eq!(sent(json, true), Ok(expected), "{json}");
        }
    }

    #[test]
    fn in_an_expression_a_value_is_its_literal() {
        assert_eq!(sent("9.50", false), Ok(SqliteValue::Real(9.5)));
        assert_eq!(sent("7", false), Ok(SqliteValue::Integer(7)));
        assert!(
            sent("12345678901234567890", false).unwrap_err().starts_with("12345678901234567890 has more than 64 bits")
        );
    }

    #[test]
    fn each_place_is_a_parameter_and_a_list_is_one_in_parentheses_too() {
        let sql = |text: &str, json: &[&str]| {
            let statement = Statement::parse(Dialect::Sqlite, text).unwrap();
            let raw: Vec<&RawValue> = json.iter().map(|json| serde_json::from_str(json).unwrap()).collect();
            let values = raw.into_iter().map(|raw| Value::new(raw).unwrap()).collect();
            query(&Bound { statement: &statement, values }, &ColumnTypes::new()).0
        };
        let text = "insert into t values (:a, :a * 2, :b || 'x', :b, f(:a))";
        assert_eq!(sql(text, &["9.5", "\"x\""]), "insert into t values (?1, ?2 * 2, ?3 || 'x', ?4, f(?5))");
        let text = "delete from t where a in (:a) and b not in (:a)";
        let elements = |number| format!("(select value from json_each(?{number}))");
        let expected = format!("delete from t where a in {} and b not in {}", elements(1), elements(2));
        assert_eq!(sql(text, &["[1]"]), expected);
        assert_eq!(sql(text, &["1"]), "delete from t where a in (?1) and b not in (?2)");
    }
}
