//! Compares the final contents of the database and the queues with the input file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::Context;
use handfast_admin::TransactionFilter;
use handfast_admin::prelude::*;
use handfast_client::Handfast;
use handfast_protocol::QueueName;
use serde::Serialize;
use serde_json::Value;

use crate::demo::decimal::Decimal;
use crate::demo::ledger::Written;
use crate::demo::orders::Orders;
use crate::demo::processes::Kills;
use crate::demo::settings::LINE;

/// The result of a demo run. It adds up if every order is either written and forwarded or dead-lettered, and all error
/// counts are 0.
#[derive(Debug, Serialize)]
pub struct Audit {
    /// Rows of the file.
    pub orders: usize,
    /// Rows in the database.
    pub rows: usize,
    /// Messages in the next queue.
    pub sent: usize,
    /// Orders that were dead-lettered. `handfast dead-letter list` shows the reasons.
    pub dead_letters: usize,
    /// Messages left in the first queue.
    pub left: usize,
    pub in_doubt: usize,
    /// Orders that are missing from the database or the next queue and were not dead-lettered.
    pub lost: usize,
    /// Duplicate rows and messages, and those that match no order.
    pub duplicated: usize,
    /// Rows and messages that come after one of a later line. With several workers, only those of one key count.
    pub out_of_order: usize,
    /// Orders that the demo has made fail at first.
    pub retried: usize,
    pub sum_column: Option<String>,
    /// The sum in the database.
    pub sum: String,
    /// The sum in the file, without the dead letters.
    pub sum_expected: String,
    pub kills: Kills,
    pub seed: u64,
    pub seconds: f64,
    /// From the end of the work until nothing was in doubt.
    pub seconds_to_settle: f64,
    pub clean: bool,
    /// The directory of a run that does not add up.
    #[serde(skip)]
    pub kept: Option<PathBuf>,
}

/// The final state of the database and the queues.
#[derive(Debug)]
pub struct Found {
    pub rows: Vec<Written>,
    pub sent: Vec<u64>,
    pub left: usize,
    pub dead_letters: Vec<u64>,
    pub in_doubt: usize,
}

/// The kills, seed and timing of a run.
#[derive(Debug)]
pub struct RunStats {
    pub kills: Kills,
    pub retried: usize,
    pub seed: u64,
    pub seconds: f64,
    pub seconds_to_settle: f64,
}

impl Found {
    pub async fn read(handfast: &Handfast, rows: Vec<Written>) -> anyhow::Result<Found> {
        let in_doubt = TransactionFilter { in_doubt: true, ..TransactionFilter::default() };
        Ok(Found {
            rows,
            sent: lines_in(handfast, "shipments").await?,
            left: handfast.queue("orders").await?.messages as usize,
            dead_letters: lines_in(handfast, "dead-letter").await?,
            in_doubt: handfast.transactions(in_doubt).await?.len(),
        })
    }
}

/// Returns the input line number of each message in a queue, in queue order.
async fn lines_in(handfast: &Handfast, queue: &str) -> anyhow::Result<Vec<u64>> {
    let messages = crate::audit::messages(handfast, &QueueName::new(queue)?).await?;
    let lines: Option<_> = messages.iter().map(|(_, body)| line_of(body)).collect();
    lines.with_context(|| format!("a message in {queue} has no line number"))
}

pub fn line_of(body: &[u8]) -> Option<u64> {
    serde_json::from_slice::<Value>(body).ok()?[LINE].as_u64()
}

impl Audit {
    pub fn new(orders: &Orders, found: &Found, stats: &RunStats) -> anyhow::Result<Audit> {
        let written: Vec<u64> = found.rows.iter().map(|(line, _)| *line).collect();
        let compared = Comparison::new(&orders.lines, &orders.keys, &found.dead_letters, [&written, &found.sent]);
        let sum = sum_of(found, orders)?;
        let sum_expected = sum_expected(orders, &found.dead_letters)?;
        let RunStats { kills, retried, seed, seconds, seconds_to_settle } = *stats;
        let Comparison { lost, duplicated, out_of_order } = compared;
        let wrong = lost + duplicated + out_of_order + found.in_doubt + found.left;
        Ok(Audit {
            orders: orders.lines.len(),
            rows: found.rows.len(),
            sent: found.sent.len(),
            dead_letters: found.dead_letters.len(),
            left: found.left,
            in_doubt: found.in_doubt,
            lost,
            duplicated,
            out_of_order,
            retried,
            sum_column: orders.sum_column.clone(),
            sum: sum.to_string(),
            sum_expected: sum_expected.to_string(),
            kills,
            seed,
            seconds,
            seconds_to_settle,
            clean: wrong == 0 && sum == sum_expected,
            kept: None,
        })
    }

    /// Renders the report as plain text, ending with the verdict.
    pub fn text(&self) -> String {
        let Kills { server, trigger, import, database } = self.kills;
        let mut lines = vec![
            format!(
                "killed: server {server}, trigger {trigger}, import {import}, database {database} (seed {})",
                self.seed
            ),
            format!("time:   {:.1} s, then {:.1} s until nothing was in doubt", self.seconds, self.seconds_to_settle),
            String::new(),
        ];
        let counts = [
            ("orders in the file", self.orders),
            ("rows in the database", self.rows),
            ("messages forwarded", self.sent),
            ("failed and retried", self.retried),
            ("lost", self.lost),
            ("duplicated", self.duplicated),
            ("out of order", self.out_of_order),
            ("left in the queue", self.left),
            ("dead letters", self.dead_letters),
            ("in doubt", self.in_doubt),
        ];
        lines.extend(counts.map(|(name, count)| format!("{name:<24}{count:>10}")));
        if let Some(column) = &self.sum_column {
            lines.push(format!("sum of {column}: {} in the file, {} in the database", self.sum_expected, self.sum));
        }
        let verdict = match (self.clean, self.dead_letters) {
            (true, 0) => "It adds up.".to_owned(),
            (true, dead) => format!("It adds up; dead letters: {dead}."),
            (false, _) => "IT DOES NOT ADD UP.".to_owned(),
        };
        lines.extend([String::new(), verdict]);
        lines.join("\n")
    }
}

fn sum_of(found: &Found, orders: &Orders) -> anyhow::Result<Decimal> {
    let mut sum = Decimal::default();
    for (line, value) in &found.rows {
        if let (Some(value), Some(_)) = (value, &orders.sum_column) {
            let added = value.parse().and_then(|term| sum.plus(term));
            sum = added.with_context(|| format!("the row of line {line}"))?;
        }
    }
    Ok(sum)
}

fn sum_expected(orders: &Orders, dead: &[u64]) -> anyhow::Result<Decimal> {
    if orders.sum_column.is_none() {
        return Ok(Decimal::default());
    }
    let dead: BTreeSet<&u64> = dead.iter().collect();
    let terms = orders.lines.iter().zip(&orders.terms).filter(|(line, _)| !dead.contains(line));
    Ok(terms.map(|(_, term)| *term).try_fold(Decimal::default(), Decimal::plus)?)
}

#[derive(Debug, PartialEq, Eq, Default)]
struct Comparison {
    lost: usize,
    duplicated: usize,
    out_of_order: usize,
}

impl Comparison {
    /// Every order must either be dead-lettered once, or appear exactly once and in order in each of the `places`.
    /// Lines with different `keys` have no order.
    fn new(expected: &[u64], keys: &BTreeMap<u64, String>, dead: &[u64], places: [&[u64]; 2]) -> Comparison {
        let mut compared = Comparison::default();
        let mut left: BTreeSet<u64> = expected.iter().copied().collect();
        compared.duplicated += dead.iter().filter(|line| !left.remove(line)).count();
        let mut lost = BTreeSet::new();
        for place in places {
            let (mut missing, mut furthest) = (left.clone(), BTreeMap::new());
            for line in place {
                let furthest = furthest.entry(keys.get(line)).or_insert(0);
                compared.duplicated += usize::from(!missing.remove(line));
                compared.out_of_order += usize::from(line < furthest);
                *furthest = *line.max(furthest);
            }
            lost.append(&mut missing);
        }
        compared.lost = lost.len();
        compared
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_damage_is_counted() {
        let (dead, all): (&[u64], &[u64]) = (&[], &[2, 3, 5]);
        // Dead letters, rows, messages sent on: lost, duplicated, out of order.
        let table: [([&[u64]; 3], [usize; 3]); 9] = [
            ([dead, all, all], [0, 0, 0]),
            ([dead, &[2, 5], all], [1, 0, 0]),
            ([dead, &[2, 5], &[2, 3]], [2, 0, 0]),
            ([dead, &[2, 3, 3, 5], all], [0, 1, 0]),
            ([dead, all, &[2, 5, 3]], [0, 0, 1]),
            ([dead, &[2, 3, 5, 7], all], [0, 1, 0]),
            ([dead, &[], &[]], [3, 0, 0]),
            ([&[3], &[2, 5], &[2, 5]], [0, 0, 0]),
            ([&[3, 3, 9], &[2, 3, 5], &[2, 5]], [0, 3, 0]),
        ];
        for ([dead, rows, sent], [lost, duplicated, out_of_order]) in table {
            let expected = Comparison { lost, duplicated, out_of_order };
            let compared = Comparison::new(all, &BTreeMap::new(), dead, [rows, sent]);
            assert_eq!(compared, expected, "{dead:?} {rows:?} {sent:?}");
        }
    }

    #[test]
    fn only_lines_of_one_key_have_an_order() {
        let keys = [(2, "ann"), (3, "bob"), (5, "ann")].map(|(line, key)| (line, key.to_owned())).into();
        let out_of_order = |rows: &[u64]| Comparison::new(&[2, 3, 5], &keys, &[], [rows, &[2, 3, 5]]).out_of_order;
        assert_eq!([out_of_order(&[3, 2, 5]), out_of_order(&[5, 2, 3])], [0, 1]);
    }
}
