//! Searches for parameter types with which PostgreSQL can prepare a statement after it has rejected the types of a
//! message's values. That happens, for example, when a number is compared with a text column or two nulls are
//! multiplied.
//!
//! Only the parameters that cause the error get new types, so the rest of the statement keeps its meaning. The
//! candidates are the types that another message's values could have. A successful search therefore shows that the
//! statement is valid, and a value that does not fit counts against the message.

use std::collections::BTreeSet;
use std::ops::Range;

use handfast_db::sql::{ColumnUse, Statement};
use tokio_postgres::error::{DbError, ErrorPosition, SqlState};
use tokio_postgres::types::Type;

use super::literal::Literal;
use super::query::{Form, Query, Typing};
use crate::client::PostgresBranch;
use crate::limits::{RETYPED_AT_ONCE_MAX, TYPINGS_TRIED_MAX};

/// The candidate types; `None` lets PostgreSQL infer the type. Text precedes the numeric types, so that `"007"` is
/// preserved where possible.
const TYPES: [Option<&str>; 5] = [None, Some("text"), Some("numeric"), Some("int4"), Some("boolean")];

/// Errors that other types may avoid.
const OF_TYPES: [SqlState; 8] = [
    SqlState::UNDEFINED_FUNCTION,
    SqlState::AMBIGUOUS_FUNCTION,
    SqlState::DATATYPE_MISMATCH,
    SqlState::INDETERMINATE_DATATYPE,
    SqlState::AMBIGUOUS_PARAMETER,
    SqlState::CANNOT_COERCE,
    SqlState::WRONG_OBJECT_TYPE,
    SqlState::INVALID_TEXT_REPRESENTATION,
];

/// The search for one statement and the literals of one message.
pub struct TypeSearch<'a> {
    branch: &'a mut PostgresBranch,
    statement: &'a Statement,
    literals: &'a [Literal],
    refusals: usize,
}

/// A refusal to prepare a statement.
#[derive(Debug, PartialEq, Eq)]
struct Refused {
    code: SqlState,
    position: Option<(usize, usize)>,
    message: String,
}

impl<'a> TypeSearch<'a> {
    pub fn new(branch: &'a mut PostgresBranch, statement: &'a Statement, literals: &'a [Literal]) -> TypeSearch<'a> {
        TypeSearch { branch, statement, literals, refusals: 0 }
    }

    /// Prefers the types of the literals, then as few changes to them as possible. Inference comes last: it compares two numbers as texts.
    pub async fn choose(&mut self) -> Option<Query> {
        let mut found = self.first_of(&Form::TYPED).await;
        for start in [Form::Typed, Form::TypedTexts] {
            if found.is_none() {
                found = self.repair(start).await;
            }
        }
        if found.is_none() {
            found = self.first_of(&Form::INFERRED).await;
        }
        let typing = self.with_reals(found?).await;
        let typing = self.with_texts(typing).await;
        Some(Query::with_typing(self.statement, &typing, self.literals))
    }

    async fn first_of(&mut self, forms: &[Form]) -> Option<Typing> {
        self.refusals = 0;
        for form in forms {
            let typing = Typing::new(*form, self.literals);
            if self.prepare(&typing).await?.is_ok() {
                return Some(typing);
            }
        }
        None
    }

    /// Searches depth first from the types of `start`. An error at a new position counts as progress.
    async fn repair(&mut self, start: Form) -> Option<Typing> {
        self.refusals = 0;
        let mut pending = vec![Typing::new(start, self.literals)];
        let (mut tried, mut positions, mut unsolved) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        loop {
            let Some(typing) = pending.pop() else {
                let (typing, refused) = unsolved.pop()?;
                pending = self.distant_changes(&typing, &refused).await?;
                continue;
            };
            if !tried.insert(Query::with_typing(self.statement, &typing, self.literals).sql) {
                continue;
            }
            let Err(refused) = self.prepare(&typing).await? else { return Some(typing) };
            if [SqlState::GROUPING_ERROR, SqlState::INVALID_COLUMN_REFERENCE].contains(&refused.code) {
                pending.push(Typing { is_shared: true, ..typing });
            } else if OF_TYPES.contains(&refused.code) && positions.insert(refused.position) {
                let changes = changes(refused.position.map(|(next, _)| next), self.statement.places.len());
                pending.extend(changes.into_iter().rev().map(|(places, declared)| typing.with(places, declared)));
                unsolved.insert(0, (typing, refused));
            }
        }
    }

    /// A value can reach the error from afar, as a column of a subquery. Its parameter is one whose type changes the error's text.
    /// The most promising change is the last.
    async fn distant_changes(&mut self, typing: &Typing, refused: &Refused) -> Option<Vec<Typing>> {
        let (mut singles, mut joint) = (Vec::new(), Vec::new());
        for declared in TYPES.into_iter().rev() {
            let mut all = typing.clone();
            for place in (0..typing.declared.len()).filter(|place| typing.declared[*place] != declared) {
                let single = typing.with(place..place + 1, declared);
                match self.prepare(&single).await? {
                    Err(other) if other == *refused => {}
                    Err(other) if other.position == refused.position => all.declared[place] = declared,
                    _ => singles.push(single),
                }
            }
            joint.push(all);
        }
        Some([singles, joint].concat())
    }

    /// PostgreSQL compares a `real` column with a `numeric` in double precision, where the column's 1.1 is not 1.1.
    async fn with_reals(&mut self, mut typing: Typing) -> Typing {
        self.refusals = 0;
        let statement = self.statement;
        for (index, place) in statement.places.iter().enumerate() {
            if typing.declared[index] == Some("numeric")
                && matches!(place.context.column, Some((ColumnUse::Compared, _)))
            {
                let inferred = typing.with(index..index + 1, None);
                let number = Query::with_typing(statement, &inferred, self.literals).places[index].number;
                if matches!(self.prepare(&inferred).await, Some(Ok(types)) if types.get(number - 1) == Some(&Type::FLOAT4))
                {
                    typing = inferred;
                }
            }
        }
        typing
    }

    /// Declares each [`Literal::NumericOrText`] as a text if PostgreSQL accepts that. The alternatives for one column,
    /// as in `COALESCE`, can only change together.
    async fn with_texts(&mut self, mut typing: Typing) -> Typing {
        self.refusals = 0;
        let places = &self.statement.places;
        for (index, place) in places.iter().enumerate() {
            if self.literals[index] != Literal::NumericOrText || typing.declared[index] != Some("numeric") {
                continue;
            }
            let mut texts = typing.with(index..index + 1, Some("text"));
            for (other, declared) in places.iter().zip(&mut texts.declared) {
                if other.context == place.context && other.context.column.is_some() {
                    *declared = Some("text");
                }
            }
            if matches!(self.prepare(&texts).await, Some(Ok(_))) {
                typing = texts;
            }
        }
        typing
    }

    /// Prepares the statement and returns its parameter types. Returns `None` if PostgreSQL cannot be queried or has
    /// rejected too many attempts.
    async fn prepare(&mut self, typing: &Typing) -> Option<Result<Vec<Type>, Refused>> {
        if self.refusals >= TYPINGS_TRIED_MAX {
            return None;
        }
        let query = Query::with_typing(self.statement, typing, self.literals);
        let prepared = self.branch.try_prepare(&query.sql).await?;
        self.refusals += usize::from(prepared.is_err());
        Some(prepared.map(|prepared| prepared.params().to_vec()).map_err(|error| Refused {
            code: error.code().clone(),
            position: position(&query, &error),
            message: error.message().to_owned(),
        }))
    }
}

/// The position of an error, in terms that do not depend on the types: the next parameter, and the bytes up to it.
fn position(query: &Query, error: &DbError) -> Option<(usize, usize)> {
    let Some(ErrorPosition::Original(character)) = error.position() else {
        // could not determine data type of parameter $2
        let (_, number) = error.message().rsplit_once('$')?;
        let number: usize = number.trim_end_matches(|c: char| !c.is_ascii_digit()).parse().ok()?;
        return Some((query.places.iter().position(|place| place.number == number)?, 0));
    };
    let character = usize::try_from(*character).ok()?.checked_sub(1)?;
    let (offset, _) = query.sql.char_indices().nth(character)?;
    let next = query.places.partition_point(|place| place.range.end <= offset);
    Some((next, query.places.get(next).map_or(query.sql.len(), |place| place.range.start).saturating_sub(offset)))
}

/// Returns ranges of parameters around `next`, each with a candidate type, smallest change first.
fn changes(next: Option<usize>, count: usize) -> Vec<(Range<usize>, Option<&'static str>)> {
    let runs: Vec<Range<usize>> = match next {
        None => (0..count).map(|place| place..place + 1).collect(),
        Some(next) => {
            let of_length = |length: usize| {
                let starts = [Some(next), next.checked_sub(1), next.checked_sub(length), next.checked_sub(length + 1)];
                starts.into_iter().flatten().map(move |start| start..start + length)
            };
            (1..=RETYPED_AT_ONCE_MAX).flat_map(of_length).filter(|run| run.end <= count).collect()
        }
    };
    // The operands of an operator are at most two. Longer runs are arguments and lists, whose types PostgreSQL can infer.
    let (short, long): (Vec<_>, Vec<_>) = runs.into_iter().partition(|run| run.len() <= 2);
    let mut changes = Vec::new();
    for length in [1, 2] {
        let runs = short.iter().filter(|run| run.len() == length);
        changes.extend(TYPES.iter().flat_map(|declared| runs.clone().map(|run| (run.clone(), *declared))));
    }
    changes.extend(long.into_iter().map(|run| (run, None)));
    changes
}
