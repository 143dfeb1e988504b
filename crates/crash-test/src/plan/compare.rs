//! Compares the results of two runs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};

use serde::{Serialize, Serializer};

use super::limits::{ROWS_LISTED, VALUE_CHARACTERS_SHOWN};

/// The columns of a row, a message or a line. `None` is NULL.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Row(pub Vec<(String, Option<String>)>);

impl Serialize for Row {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

/// On one line, with long values cut.
impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |text: &str| {
            let escape = |c: char| if c == '"' || c == '\'' { c.to_string() } else { c.escape_debug().to_string() };
            let cut = text.chars().nth(VALUE_CHARACTERS_SHOWN).map(|_| "...".to_owned());
            text.chars().take(VALUE_CHARACTERS_SHOWN).map(escape).chain(cut).collect::<String>()
        };
        let column = |(name, value): &(String, Option<String>)| {
            format!("{}={}", shown(name), value.as_deref().map_or("NULL".to_owned(), shown))
        };
        f.write_str(&self.0.iter().map(column).collect::<Vec<_>>().join(" "))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize)]
pub struct Table {
    pub name: String,
    pub rows: Vec<Row>,
}

impl Table {
    /// Rows whose order does not matter are sorted.
    pub fn new(name: &str, mut rows: Vec<Row>, ordered: bool) -> Table {
        if !ordered {
            rows.sort();
        }
        Table { name: name.to_owned(), rows }
    }

    /// The rows in sorted order, with only some of their columns.
    fn project(&self, keeps: impl Fn(&str) -> bool) -> Vec<Vec<&(String, Option<String>)>> {
        let mut rows: Vec<Vec<_>> =
            self.rows.iter().map(|row| row.0.iter().filter(|(name, _)| keeps(name)).collect()).collect();
        rows.sort();
        rows
    }
}

/// Stands for the tables where keeping them would take too much memory.
pub fn digests(tables: &[Table]) -> Vec<u64> {
    let digest = |table: &Table| {
        let mut hasher = DefaultHasher::new();
        table.hash(&mut hasher);
        hasher.finish()
    };
    tables.iter().map(digest).collect()
}

/// How a result with kills differs from the one without.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Difference {
    pub result: String,
    pub missing: Rows,
    pub doubled: Rows,
    /// The rows that the run without faults does not have at all.
    pub unexpected: Rows,
    /// The columns whose values differ, if the number of rows is the same.
    pub columns: Vec<String>,
    /// Set if only the order differs.
    pub out_of_order: Option<OutOfOrder>,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub struct Rows {
    pub count: usize,
    /// The first ones. A row is listed as often as it is missing or too many.
    pub rows: Vec<Row>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct OutOfOrder {
    /// The first position at which the rows differ, from 1.
    pub position: usize,
    pub expected: Row,
    pub found: Row,
}

fn difference(expected: &Table, found: &Table) -> Difference {
    let mut counts: BTreeMap<&Row, (usize, usize)> = BTreeMap::new();
    expected.rows.iter().for_each(|row| counts.entry(row).or_default().0 += 1);
    found.rows.iter().for_each(|row| counts.entry(row).or_default().1 += 1);
    let rows = |times: fn(usize, usize) -> usize| {
        let all =
            counts.iter().flat_map(|(row, (expected, found))| std::iter::repeat_n(*row, times(*expected, *found)));
        Rows { count: all.clone().count(), rows: all.take(ROWS_LISTED).cloned().collect() }
    };
    let has_same_rows = counts.values().all(|(expected, found)| expected == found);
    let mut pairs = expected.rows.iter().zip(&found.rows).zip(1..).filter(|((a, b), _)| has_same_rows && a != b);
    let has_same_count = !has_same_rows && expected.rows.len() == found.rows.len();
    Difference {
        result: expected.name.clone(),
        missing: rows(usize::saturating_sub),
        doubled: rows(|expected, found| if expected == 0 { 0 } else { found.saturating_sub(expected) }),
        unexpected: rows(|expected, found| if expected == 0 { found } else { 0 }),
        columns: if has_same_count { differing_columns(expected, found) } else { Vec::new() },
        out_of_order: pairs.next().map(|((a, b), position)| OutOfOrder {
            position,
            expected: a.clone(),
            found: b.clone(),
        }),
    }
}

/// Names the columns that have other values. If there are none, the values are paired otherwise, and it names those
/// without which the tables are equal.
fn differing_columns(a: &Table, b: &Table) -> Vec<String> {
    let names: BTreeSet<&String> = a.rows.iter().chain(&b.rows).flat_map(|row| &row.0).map(|(name, _)| name).collect();
    let alone = |name: &&String| a.project(|each| each == *name) != b.project(|each| each == *name);
    let without = |name: &&String| a.project(|each| each != *name) == b.project(|each| each != *name);
    let mut found = [&alone as &dyn Fn(&&String) -> bool, &without, &|_| true]
        .into_iter()
        .map(|differs| names.iter().copied().filter(differs).cloned().collect::<Vec<_>>());
    found.find(|columns| !columns.is_empty()).unwrap_or_default()
}

pub fn differences(expected: &[Table], found: &[Table]) -> Vec<Difference> {
    expected.iter().zip(found).filter(|(a, b)| a != b).map(|(a, b)| difference(a, b)).collect()
}

/// A result that differs although nothing was killed.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Unstable {
    pub result: String,
    /// `columns`, `order` or `rows` (their number).
    pub varies: &'static str,
    pub columns: Vec<String>,
}

pub fn unstable(a: &[Table], b: &[Table]) -> Vec<Unstable> {
    let describe = |Difference { result, columns, out_of_order, .. }| {
        let varies = match out_of_order {
            Some(_) => "order",
            None if columns.is_empty() => "rows",
            None => "columns",
        };
        Unstable { result, varies, columns }
    };
    differences(a, b).into_iter().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a row, whose characters are the columns `a`, `b` and `c`.
    fn table(words: &str, ordered: bool) -> Vec<Table> {
        let row =
            |word: &str| Row(('a'..).zip(word.chars()).map(|(n, v)| (n.to_string(), Some(v.to_string()))).collect());
        vec![Table::new("t", words.split(' ').map(row).collect(), ordered)]
    }

    #[test]
    fn a_lost_row_and_a_doubled_one_do_not_cancel_out() {
        let found = differences(&table("1 2 2 3 4", false), &table("5 2 2 2 3 1", false));
        let text = |rows: &Rows| rows.rows.iter().map(Row::to_string).collect::<Vec<_>>();
        let Difference { missing, doubled, unexpected, .. } = &found[0];
        assert_eq!([missing, doubled, unexpected].map(text), [["a=4"], ["a=2"], ["a=5"]]);
    }

    #[test]
    fn the_order_counts_only_where_it_is_asked_for() {
        assert_eq!(differences(&table("1 2 3", false), &table("1 3 2", false)), []);
        let found = differences(&table("1 2 3", true), &table("1 3 2", true));
        assert_eq!(found[0].out_of_order.as_ref().map(|order| order.position), Some(2));
    }

    #[test]
    fn what_varies_is_named() {
        let varies = |a, b| {
            let Unstable { varies, columns, .. } = unstable(&table(a, true), &table(b, true)).remove(0);
            format!("{varies} {}", columns.concat())
        };
        assert_eq!(varies("1xp 2yq", "1xr 2ys"), "columns c");
        assert_eq!(varies("1xp 2yq", "2xp 1yq"), "columns a");
        assert_eq!(varies("1x 2y", "2y 1x"), "order ");
        assert_eq!(varies("1x 2y", "1x"), "rows ");
    }
}
