//! Binds a message's values to a statement, and converts the rows of a result.

use std::ops::Range;

use handfast_db::sql::ParameterRole;
use handfast_db::{Bound, Field, NamedFields, Value, ValueKind};

use crate::codec::{ColumnKind, Execution, Parameter, Rows};
use crate::sql::Sql;

/// Numbers and NULL become literals, because drivers disagree on the types of such parameters. The error is a value that
/// cannot be bound.
pub fn bind(bound: &Bound<'_>, sql: &Sql) -> Result<Execution, String> {
    let (mut parameters, mut unfit) = (Vec::new(), None);
    let mut write = |value: &Value<'_>, is_bare: bool| {
        parameters.push(match (value.bytes(), value.kind()) {
            (Some(bytes), _) => Parameter::Bytes(bytes.to_vec()),
            (_, ValueKind::Null) => return "NULL".to_owned(),
            // PostgreSQL's booleans and the bits of other products both take these texts.
            (_, ValueKind::Bool) => return if value.source() == "true" { "'1'" } else { "'0'" }.to_owned(),
            (_, ValueKind::Number) if is_bare => return value.source().to_owned(),
            // Behind a minus, the sign would begin a comment.
            (_, ValueKind::Number) => return format!("({})", value.source()),
            _ if sql.dialect.national_text => Parameter::NationalText(value.text().to_owned()),
            _ => Parameter::Text(value.text().to_owned()),
        });
        "?".to_owned()
    };
    let text = bound.statement.with(|place| {
        let value = bound.values[place.parameter].as_expected(place.context.expected);
        let ParameterRole::List { is_negated } = place.role else {
            return write(&value, is_argument(&bound.statement.sql, &place.range));
        };
        let list = match value.kind() {
            ValueKind::Array => {
                value.elements().map(|all| all.iter().map(|it| write(it, true)).collect::<Vec<_>>().join(", "))
            }
            _ => Ok(write(&value, true)),
        };
        let list = list.map_err(|cause| unfit = Some(cause.to_string())).unwrap_or_default();
        let list = if list.is_empty() { sql.named("SELECT NULL FROM {resource} WHERE 1 = 0") } else { list };
        format!("{}in ({list})", if is_negated { "not " } else { "" })
    });
    // A driver would cut the text there.
    if parameters
        .iter()
        .any(|it| matches!(it, Parameter::Text(text) | Parameter::NationalText(text) if text.contains('\0')))
    {
        unfit = Some("a text has the character U+0000, which ODBC cannot pass".to_owned());
    }
    unfit.map_or(Ok(Execution { sql: text, parameters, ..Execution::default() }), Err)
}

/// Whether a number at this place may be the argument of a procedure, and needs no parentheses. `EXEC` refuses them,
/// and in `{call}` Microsoft's driver takes them for a text.
fn is_argument(sql: &str, place: &Range<usize>) -> bool {
    let (before, after) = (sql[..place.start].trim_end(), sql[place.end..].trim_start());
    let ends = after.is_empty() || [",", ")", ";", "--", "/*"].iter().any(|end| after.starts_with(end));
    // In a block of T-SQL, the next statement needs no semicolon.
    ends && !before.ends_with('-') || before.ends_with(['=', ',']) && after.starts_with(char::is_alphabetic)
}

pub fn fields(Rows { columns, rows, .. }: Rows) -> Vec<NamedFields> {
    let named = |((name, kind), value): (&(String, ColumnKind), _)| (name.clone(), field(*kind, value));
    rows.into_iter().map(|row| columns.iter().zip(row).map(named).collect()).collect()
}

fn field(kind: ColumnKind, value: Option<Vec<u8>>) -> Field {
    let Some(bytes) = value else { return Field::Null };
    if kind == ColumnKind::Bytes {
        return Field::Bytes(bytes);
    }
    match (kind, String::from_utf8(bytes)) {
        (_, Err(other)) => Field::Bytes(other.into_bytes()),
        (ColumnKind::Bool, Ok(text)) => Field::Bool(text == "1"),
        (ColumnKind::Number, Ok(text)) => Field::Number(text),
        (_, Ok(text)) => Field::Text(text),
    }
}

#[cfg(test)]
mod tests {
    use handfast_db::sql::{Dialect, Statement};
    use serde_json::value::RawValue;

    use super::*;
    use crate::sql::Setup;

    #[test]
    fn only_numbers_and_constants_enter_the_text_of_a_statement() {
        let setup = Setup { dialect: "generic".to_owned(), ..Setup::default() };
        let sql = Sql { dialect: setup.dialect().unwrap(), setup, resource_id: uuid::Uuid::nil() };
        let text = "update [a:b] set n = n -:n, t = :t, u = :t, f = :f where k in (:list)";
        let statement = Statement::parse(Dialect::Odbc, text).unwrap();
        let raw = ["-1.50", r#""x'; --""#, "true", r#"[1, "b", null]"#]
            .map(|json| serde_json::from_str::<&RawValue>(json).unwrap());
        let bound =
            bind(&Bound { statement: &statement, values: raw.map(|raw| Value::new(raw).unwrap()).to_vec() }, &sql)
                .unwrap();
        assert_eq!(bound.sql, "update [a:b] set n = n -(-1.50), t = ?, u = ?, f = '1' where k in (1, ?, NULL)");
        assert_eq!(bound.parameters, ["x'; --", "x'; --", "b"].map(|text| Parameter::Text(text.to_owned())));
        for (text, expected) in [
            ("{call book(:n, :n)}", "{call book(-1.50, -1.50)}"),
            ("exec book :n, @b = :n", "exec book -1.50, @b = -1.50"),
            ("select top :n a / :n * 2, :n::text", "select top (-1.50) a / (-1.50) * 2, (-1.50)::text"),
        ] {
            let statement = &Statement::parse(Dialect::Odbc, text).unwrap();
            assert_eq!(
                bind(&Bound { statement, values: vec![Value::new(raw[0]).unwrap()] }, &sql).unwrap().sql,
                expected
            );
        }
    }
}
