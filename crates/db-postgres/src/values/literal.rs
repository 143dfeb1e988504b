//! Maps JSON values to the types that PostgreSQL gives the equivalent literals.

use handfast_db::sql::{ColumnUse, Expected, TypeContext};
use handfast_db::{Value, ValueKind};

/// The kind of literal that a JSON value becomes. The kinds at all places together choose the SQL of a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Literal {
    Int4,
    Int8,
    Numeric,
    /// An untyped value such as `12E3`, which `numeric` would write differently. It is a text if the statement allows.
    NumericOrText,
    Boolean,
    Bytes,
    /// A string, an object or null. PostgreSQL infers the type of a quoted literal from its context.
    Quoted,
    List,
}

impl Literal {
    pub fn of(value: &Value<'_>, context: &TypeContext) -> Literal {
        let may_be_text = value.kind() == ValueKind::String
            || matches!(context.column, Some((ColumnUse::Stored | ColumnUse::Indirect, _)))
                && value.text().contains(['e', 'E']);
        if value.is_untyped()
            && may_be_text
            && context.expected == Expected::Any
            && value.as_expected(Expected::Number).kind() == ValueKind::Number
        {
            return Literal::NumericOrText;
        }
        let value = value.as_expected(context.expected);
        match value.kind() {
            _ if value.bytes().is_some() => Literal::Bytes,
            ValueKind::Bool => Literal::Boolean,
            ValueKind::Number => Literal::of_number(value.source()),
            ValueKind::Array => Literal::List,
            ValueKind::Null | ValueKind::String | ValueKind::Object => Literal::Quoted,
        }
    }

    fn of_number(text: &str) -> Literal {
        match text.parse::<i64>() {
            Ok(number) if i32::try_from(number).is_ok() => Literal::Int4,
            Ok(_) => Literal::Int8,
            Err(_) => Literal::Numeric,
        }
    }

    /// Returns the literal's PostgreSQL type, or `None` if the context determines it.
    pub fn postgres_type(self) -> Option<&'static str> {
        match self {
            Literal::Int4 => Some("int4"),
            Literal::Int8 => Some("int8"),
            Literal::Numeric | Literal::NumericOrText => Some("numeric"),
            Literal::Bytes => Some("bytea"),
            Literal::Boolean => Some("boolean"),
            Literal::Quoted | Literal::List => None,
        }
    }
}
