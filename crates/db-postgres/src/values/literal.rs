//! Maps JSON values to the types that PostgreSQL gives the equivalent literals.

use handfast_db::{Value, ValueKind};

/// The kind of literal that a JSON value becomes. The kinds of all values together choose the SQL of a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Literal {
    Int4,
    Int8,
    Numeric,
    Boolean,
    /// A string, an object or null. PostgreSQL infers the type of a quoted literal from its context.
    Quoted,
    List,
}

impl Literal {
    pub fn of(value: &Value<'_>) -> Literal {
        match value.kind() {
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
            Literal::Numeric => Some("numeric"),
            Literal::Boolean => Some("boolean"),
            Literal::Quoted | Literal::List => None,
        }
    }
}
