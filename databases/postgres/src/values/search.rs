//! Searches for types with which PostgreSQL can prepare a statement, when it refuses those of a message's values: a number is compared
//! with a text column, or two nulls are multiplied.
//!
//! Only the parameters near the error get other types, so the rest of the statement keeps its meaning. The types are those that another
//! message's values could have. So if the search succeeds, the statement is right, and a value that does not fit is the message's fault.

use std::collections::BTreeSet;
use std::ops::Range;

use handfast_database::sql::Statement;
use tokio_postgres::error::{DbError, ErrorPosition, SqlState};

use super::literal::Literal;
use super::query::{Form, Query, Typing};
use crate::client::PostgresBranch;
use crate::limits::{RETYPED_AT_ONCE_MAX, TYPINGS_TRIED_MAX};

/// `None` leaves the type to PostgreSQL. Text comes before the numbers, so that `"007"` stays as it is wherever it can.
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

/// Searches depth first from the types of `start`. An error at a new position counts as progress.
pub async fn search(
    branch: &mut PostgresBranch,
    statement: &Statement,
    literals: &[Literal],
    start: Form,
) -> Option<Query> {
    let mut pending = vec![Typing::new(statement, start, literals)];
    let (mut tried, mut positions) = (BTreeSet::new(), BTreeSet::new());
    while let Some(typing) = pending.pop().filter(|_| tried.len() < TYPINGS_TRIED_MAX) {
        let query = Query::with_typing(statement, &typing, literals);
        if !tried.insert(query.sql.clone()) {
            continue;
        }
        let Err(error) = branch.try_prepare(&query.sql).await? else { return Some(query) };
        if [SqlState::GROUPING_ERROR, SqlState::INVALID_COLUMN_REFERENCE].contains(error.code()) {
            pending.push(Typing { is_shared: true, ..typing });
        } else if OF_TYPES.contains(error.code()) {
            let position = position(&query, &error);
            if positions.insert(position) {
                let changes = changes(position.map(|(next, _)| next), statement.places.len());
                pending.extend(changes.into_iter().rev().map(|(places, declared)| typing.with(places, declared)));
            }
        }
    }
    None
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

/// Runs of parameters around the parameter `next`, each with a type for them. The smallest changes come first.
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
