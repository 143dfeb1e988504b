//! Finds the role of each parameter in a statement. A value that is stored directly in a column is converted by that
//! column. In an expression, a value behaves like the equivalent SQL literal, unless it is compared with a column
//! ([`TypeContext`]).

use std::ops::Range;

use super::columns::TypeContext;
use super::outline::Outline;

/// A parameter in the text of a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatementParameter {
    /// The bytes that it takes. For a list they include `in (` and `)`.
    pub range: Range<usize>,
    /// The zero-based index among the statement's parameters.
    pub parameter: usize,
    pub role: ParameterRole,
    pub context: TypeContext,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ParameterRole {
    /// A whole item of `values (...)`, or the whole right side of `set column =`.
    Column,
    Expression,
    /// Alone in `in (...)`, or in `not in (...)`.
    List {
        is_negated: bool,
    },
}

/// A piece of a statement that is neither blank nor comment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    pub range: Range<usize>,
    pub kind: TokenKind,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TokenKind {
    /// A keyword, a name or a number, in capitals.
    Word(String),
    /// A quoted name or a string.
    Quoted,
    Symbol(char),
    Parameter(usize),
}

impl TokenKind {
    fn is(&self, expected: &str) -> bool {
        matches!(self, TokenKind::Word(word) if word == expected)
    }

    fn is_symbol(&self, expected: char) -> bool {
        *self == TokenKind::Symbol(expected)
    }
}

/// The text between two parentheses, or outside of all.
#[derive(Debug, Clone, Copy, Default)]
struct Level {
    /// The fields of a row that goes into columns.
    is_row: bool,
    /// The last parentheses within it were such a row: another may follow a comma.
    had_row: bool,
    /// After `set`, and before `from`, `where` or `returning`.
    is_in_set: bool,
}

pub fn find(sql: &str, tokens: &[Token]) -> Vec<StatementParameter> {
    let mut reader = Reader { tokens, outline: Outline::new(sql, tokens), levels: vec![Level::default()] };
    (0..tokens.len()).filter_map(|at| reader.take(at)).collect()
}

struct Reader<'a> {
    tokens: &'a [Token],
    outline: Outline<'a>,
    /// The last is the innermost. The first is never left.
    levels: Vec<Level>,
}

impl Reader<'_> {
    fn take(&mut self, at: usize) -> Option<StatementParameter> {
        match &self.tokens[at].kind {
            TokenKind::Symbol('(') => self.open(at),
            TokenKind::Symbol(')') if self.levels.len() > 1 => drop(self.levels.pop()),
            TokenKind::Symbol(')' | ',') => {}
            TokenKind::Parameter(parameter) => return Some(self.place(at, *parameter)),
            other => {
                let level = self.level();
                level.had_row = false;
                if other.is("SET") {
                    level.is_in_set = true;
                } else if ENDS_OF_SET.iter().any(|word| other.is(word)) {
                    level.is_in_set = false;
                }
            }
        }
        None
    }

    fn level(&mut self) -> &mut Level {
        self.levels.last_mut().expect("the first level is never left")
    }

    fn open(&mut self, at: usize) {
        let level = *self.level();
        let is_values = self.is_before(at, 1, |kind| kind.is("VALUES"))
            || level.had_row && self.is_before(at, 1, |kind| kind.is_symbol(','));
        // set (a, b) = (:a, :b)
        let is_assigned = level.is_in_set
            && self.is_before(at, 1, |kind| kind.is_symbol('='))
            && self.is_before(at, 2, |kind| kind.is_symbol(')'));
        self.level().had_row = is_values;
        self.levels.push(Level { is_row: is_values || is_assigned, ..Level::default() });
    }

    fn place(&mut self, at: usize, parameter: usize) -> StatementParameter {
        let level = *self.level();
        let begins = level.is_row && self.is_before(at, 1, |kind| kind.is_symbol('(') || kind.is_symbol(','));
        let is_assigned = level.is_in_set
            && self.is_before(at, 1, |kind| kind.is_symbol('='))
            && self.is_before(at, 2, |kind| matches!(kind, TokenKind::Word(_) | TokenKind::Quoted))
            && self.is_before(at, 3, |kind| kind.is("SET") || kind.is_symbol(','));
        let ends = self.tokens.get(at + 1).is_none_or(|Token { kind, .. }| {
            [',', ')', ';'].iter().any(|symbol| kind.is_symbol(*symbol)) || ENDS_OF_SET.iter().any(|word| kind.is(word))
        });
        let range = self.tokens[at].range.clone();
        let (range, role) = match list(self.tokens, at) {
            Some((range, is_negated)) => (range, ParameterRole::List { is_negated }),
            None if (begins || is_assigned) && ends => (range, ParameterRole::Column),
            None => (range, ParameterRole::Expression),
        };
        StatementParameter { range, parameter, role, context: self.outline.type_context(at) }
    }

    fn is_before(&self, at: usize, back: usize, decide: impl Fn(&TokenKind) -> bool) -> bool {
        at.checked_sub(back).is_some_and(|before| decide(&self.tokens[before].kind))
    }
}

/// The keywords that end a `set` clause.
const ENDS_OF_SET: [&str; 3] = ["FROM", "WHERE", "RETURNING"];

/// `[not] in (:ids)`, from its first word to its last parenthesis.
fn list(tokens: &[Token], at: usize) -> Option<(Range<usize>, bool)> {
    let begin = at.checked_sub(2)?;
    let is_list =
        tokens[begin].kind.is("IN") && tokens[begin + 1].kind.is_symbol('(') && tokens.get(at + 1)?.kind.is_symbol(')');
    let is_negated = begin > 0 && tokens[begin - 1].kind.is("NOT");
    let first = if is_negated { begin - 1 } else { begin };
    is_list.then(|| (tokens[first].range.start..tokens[at + 1].range.end, is_negated))
}

#[cfg(test)]
mod tests {
    use super::ParameterRole::{Column, Expression, List};
    use super::*;
    use crate::sql::{Dialect, Statement};

    #[test]
    fn a_value_goes_straight_into_a_column_or_acts_as_a_literal() {
        let table: [(&str, &[ParameterRole]); 16] = [
            ("insert into t values (:a, 1, :b)", &[Column, Column]),
            ("insert into t (a) values (:a), (:b) returning :c", &[Column, Column, Expression]),
            ("insert into t values (:a * 2, -:b, f(:c), :d::int)", &[Expression; 4]),
            ("insert into t select :a, b from t where c = :c", &[Expression; 2]),
            ("update t set a = :a, \"b c\" = :b where c = :c", &[Column, Column, Expression]),
            ("update t set a = a + :a, b = :b || 'x'", &[Expression; 2]),
            ("update t set (a, b) = (:a, :b)", &[Column, Column]),
            ("update t set a = case when b = :b then :c end, d = :d", &[Expression, Expression, Column]),
            ("update t set a = :a from s where b = :b", &[Column, Expression]),
            ("insert into t values (:a) on conflict (id) do update set a = :a, b = :b", &[Column; 3]),
            ("select * from t where a = 1, b = :b", &[Expression]),
            ("select coalesce(:a, 0), (:b)", &[Expression; 2]),
            ("delete from t where id in (:a)", &[List { is_negated: false }]),
            ("delete from t where id NOT IN ( :a ) and b in (:b, 1)", &[List { is_negated: true }, Expression]),
            ("select :a", &[Expression]),
            ("insert into t values (/* a */ :a -- b\n)", &[Column]),
        ];
        for (text, roles) in table {
            for dialect in [Dialect::Postgres, Dialect::Sqlite] {
                let found = Statement::parse(dialect, text).unwrap().places;
                assert_eq!(found.iter().map(|place| place.role).collect::<Vec<_>>(), roles, "{text}");
            }
        }
    }
}
