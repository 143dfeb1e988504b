//! Generates the SQL and the parameter order for one statement and message.
//!
//! In an expression, a value behaves like the equivalent literal, so numbers and booleans get an explicit cast. A value
//! that is stored directly in a column is sent as text for the column to convert, which loses no digits.

use std::ops::Range;

use handfast_db::Value;
use handfast_db::sql::{ParameterRole, Statement};

use super::binding::Binding;
use super::literal::Literal;

/// The ways to declare parameter types. The first form that PostgreSQL can prepare is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// Numbers and booleans have the types of their literals.
    Typed,
    /// Quoted literals are declared as texts as well, for `:note is null`.
    TypedTexts,
    /// A repeated name is a single parameter, which `group by` needs for an expression that contains it.
    TypedOnce,
    /// PostgreSQL infers every type.
    Inferred,
    /// The same, and each place is a parameter of its own: a number can then stand for a text.
    Converted,
}

impl Form {
    pub const TYPED: [Form; 3] = [Form::Typed, Form::TypedTexts, Form::TypedOnce];
    pub const INFERRED: [Form; 2] = [Form::Inferred, Form::Converted];

    /// Whether a repeated name is a single parameter.
    fn is_shared(self) -> bool {
        matches!(self, Form::TypedOnce | Form::Inferred)
    }

    fn is_inferred(self) -> bool {
        matches!(self, Form::Inferred | Form::Converted)
    }
}

/// The parameter types that are declared to PostgreSQL.
#[derive(Debug, Clone)]
pub struct Typing {
    /// For each place of a parameter. `None` leaves it to PostgreSQL.
    pub declared: Vec<Option<&'static str>>,
    /// A repeated name is a single parameter.
    pub is_shared: bool,
    /// Every value is sent as if a column converted it.
    pub is_inferred: bool,
}

impl Typing {
    pub fn new(form: Form, literals: &[Literal]) -> Typing {
        let declared = |literal: &Literal| match (form, *literal) {
            _ if form.is_inferred() => None,
            (Form::TypedTexts, Literal::Quoted) => Some("text"),
            (_, literal) => literal.postgres_type(),
        };
        let declared = literals.iter().map(declared).collect();
        Typing { declared, is_shared: form.is_shared(), is_inferred: form.is_inferred() }
    }

    /// The same with another type at these places.
    pub fn with(&self, places: Range<usize>, declared: Option<&'static str>) -> Typing {
        let mut changed = self.clone();
        changed.declared[places].fill(declared);
        changed
    }
}

/// The SQL, and which values it takes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Query {
    pub sql: String,
    pub places: Vec<Place>,
    order: Vec<Taken>,
}

/// A place of a parameter in the SQL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    /// The parameter's byte range, including its cast.
    pub range: Range<usize>,
    /// The number after its `$`.
    pub number: usize,
}

/// One parameter of the SQL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Taken {
    /// The index among the statement's parameters.
    parameter: usize,
    /// A column converts it.
    is_converted: bool,
}

impl Query {
    /// `literals` has an entry for each place.
    pub fn new(statement: &Statement, form: Form, literals: &[Literal]) -> Query {
        Query::with_typing(statement, &Typing::new(form, literals), literals)
    }

    pub fn with_typing(statement: &Statement, typing: &Typing, literals: &[Literal]) -> Query {
        let (mut order, mut places, mut copied) = (Vec::new(), Vec::<Place>::new(), 0);
        let sql = statement.with(|place| {
            let is_column = place.role == ParameterRole::Column;
            let taken = Taken { parameter: place.parameter, is_converted: is_column || typing.is_inferred };
            let number = number(&mut order, taken, typing.is_shared);
            let declared = typing.declared[places.len()].filter(|_| !is_column);
            let written = value(number, declared, place.role, literals[places.len()]);
            let start = places.last().map_or(0, |last| last.range.end) + place.range.start - copied;
            places.push(Place { range: start..start + written.len(), number });
            copied = place.range.end;
            written
        });
        Query { sql, places, order }
    }

    /// The number of the SQL's parameters.
    pub fn parameters(&self) -> usize {
        self.order.len()
    }

    /// The values in the order of the SQL's parameters.
    pub fn values<'v>(&self, given: &'v [Value<'_>]) -> Vec<Binding<'v>> {
        let binding = |taken: &Taken| Binding { value: &given[taken.parameter], is_converted: taken.is_converted };
        self.order.iter().map(binding).collect()
    }
}

fn value(number: usize, declared: Option<&str>, role: ParameterRole, literal: Literal) -> String {
    let value = match declared {
        None => format!("${number}"),
        Some(declared) => format!("(${number}::{declared})"),
    };
    match (role, literal) {
        (ParameterRole::List { is_negated: true }, Literal::List) => format!("<> all({value})"),
        (ParameterRole::List { is_negated: false }, Literal::List) => format!("= any({value})"),
        (ParameterRole::List { is_negated: true }, _) => format!("not in ({value})"),
        (ParameterRole::List { is_negated: false }, _) => format!("in ({value})"),
        (ParameterRole::Column | ParameterRole::Expression, _) => value,
    }
}

/// The number of the parameter in the SQL, from 1.
fn number(order: &mut Vec<Taken>, taken: Taken, is_shared: bool) -> usize {
    let is_same = |known: &Taken| is_shared && known.parameter == taken.parameter;
    let known = order.iter().position(is_same);
    known.unwrap_or_else(|| {
        order.push(taken);
        order.len() - 1
    }) + 1
}

#[cfg(test)]
mod tests {
    use handfast_db::sql::Dialect;

    use super::*;

    fn sql(form: Form, text: &str, literals: &[Literal]) -> String {
        Query::new(&Statement::parse(Dialect::Postgres, text).unwrap(), form, literals).sql
    }

    #[test]
    fn postgres_receives_the_types_of_literals() {
        let text = "insert into t values (:a, :a * 2, :b || 'x', :b, f(:a))";
        let literals = [Literal::Numeric, Literal::Numeric, Literal::Quoted, Literal::Quoted, Literal::Numeric];
        let forms = [
            "insert into t values ($1, ($2::numeric) * 2, $3 || 'x', $4, f(($5::numeric)))",
            "insert into t values ($1, ($2::numeric) * 2, ($3::text) || 'x', $4, f(($5::numeric)))",
            "insert into t values ($1, ($1::numeric) * 2, $2 || 'x', $2, f(($1::numeric)))",
            "insert into t values ($1, $1 * 2, $2 || 'x', $2, f($1))",
            "insert into t values ($1, $2 * 2, $3 || 'x', $4, f($5))",
        ];
        for (form, expected) in Form::TYPED.into_iter().chain(Form::INFERRED).zip(forms) {
            assert_eq!(sql(form, text, &literals), expected);
        }
    }

    #[test]
    fn a_list_is_one_in_parentheses_too() {
        let text = "delete from t where a in (:a) and b not in (:a)";
        let of = |literal| sql(Form::Typed, text, &[literal; 2]);
        assert_eq!(of(Literal::List), "delete from t where a = any($1) and b <> all($2)");
        assert_eq!(of(Literal::Int4), "delete from t where a in (($1::int4)) and b not in (($2::int4))");
    }
}
