//! Reads the results of a run from its queues, databases and commands, as rows with named columns.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::anyhow;
use handfast_client::PeekedMessage;
use handfast_db::QueryResult;
use handfast_protocol::QueuePart;
use serde_json::value::RawValue;
use tokio::time::{sleep, timeout};

use super::Problem;
use super::compare::{Row, Table, digests, unstable};
use super::file::{ResultSource, Source};
use super::limits::{JSON_DEPTH_MAX, RESULTS_INTERVAL};
use super::system::System;
use crate::audit;

/// One table for each result of the plan.
#[derive(Debug, Default)]
pub struct Results {
    pub tables: Vec<Table>,
    /// The entries of `ignore` that have matched a column, by result.
    pub ignored: BTreeSet<(usize, String)>,
    /// The reasons and errors of the dead letters. They are not compared.
    pub dead_letter_causes: BTreeSet<String>,
}

impl System<'_> {
    /// Waits until the input so far is processed, and the results have the `expected` digests or have not changed for
    /// `quiet`. A program may still write after its queue is empty.
    pub async fn settle(&mut self, quiet: Duration, expected: Option<&[u64]>) -> Result<Results, Problem> {
        self.drain().await?;
        let file = &self.plan.file;
        let (began, mut changed_at, mut grown_at) = (Instant::now(), Instant::now(), Instant::now());
        let mut last: Option<Results> = None;
        loop {
            let results = match self.read_results().await {
                Ok(results) => results,
                // A program that serves a result may be starting.
                Err(_) if self.is_starting() || began.elapsed() < file.connect_timeout => {
                    sleep(RESULTS_INTERVAL).await;
                    self.drain().await?;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            let digest = digests(&results.tables);
            if expected == Some(&digest) {
                return Ok(results);
            }
            match last.as_ref().map(|last| &last.tables) {
                Some(last) if digests(last) == digest => {}
                Some(last) if last.iter().zip(&results.tables).all(|(a, b)| a.rows.len() == b.rows.len()) => {
                    if grown_at.elapsed() > 2 * file.settle_time.max(quiet) {
                        return Err(Problem::Unstable(unstable(last, &results.tables)));
                    }
                    changed_at = Instant::now();
                }
                Some(last) if began.elapsed() > file.stall_timeout + 2 * quiet => {
                    return Err(Problem::Unstable(unstable(last, &results.tables)));
                }
                _ => (changed_at, grown_at) = (Instant::now(), Instant::now()),
            }
            if self.has_faults && self.is_starting() {
                changed_at = Instant::now();
            }
            if changed_at.elapsed() >= quiet {
                return Ok(results);
            }
            last = Some(results);
            sleep(RESULTS_INTERVAL).await;
            self.drain().await?;
        }
    }

    pub async fn read_results(&self) -> anyhow::Result<Results> {
        let mut results = Results::default();
        for (at, source) in self.plan.file.results.iter().enumerate() {
            let read = timeout(self.plan.file.stall_timeout, self.read(source, &mut results.dead_letter_causes)).await;
            let read = read.unwrap_or_else(|_| Err(anyhow!("this result takes longer than stall-timeout")));
            let mut rows = read.map_err(|error| self.plan.bad(source.line, format_args!("{error:#}")))?;
            for row in &mut rows {
                row.0.retain(|(column, _)| {
                    let ignored = source.ignore.iter().filter(|name| is_part_of(column, name));
                    results.ignored.extend(ignored.clone().map(|name| (at, name.clone())));
                    ignored.count() == 0
                });
            }
            results.tables.push(Table::new(&source.name, rows, source.ordered));
        }
        Ok(results)
    }

    async fn read(&self, result: &ResultSource, causes: &mut BTreeSet<String>) -> anyhow::Result<Vec<Row>> {
        Ok(match &result.source {
            Source::Queue { server, queue } => {
                let mut messages = Vec::new();
                for part in [queue.clone(), queue.with(QueuePart::Later)] {
                    messages.extend(audit::messages(&self.servers[*server].client, &part).await?);
                }
                let dead = messages.iter().filter_map(|(peeked, _)| peeked.message.dead_letter.as_ref());
                causes.extend(dead.map(|dead| format!("{}: {}", dead.reason, dead.error)));
                messages.iter().map(|(peeked, body)| row_of_message(peeked, body)).collect()
            }
            Source::Query { database, sql } => rows_of_query(self.databases[*database].query(sql).await?),
            Source::Command(line) => {
                let output = self.shell.run(line, self.plan.file.stall_timeout).await?;
                let lines = output.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
                lines.map(|line| row_of_text("line", line)).collect()
            }
        })
    }
}

/// Whether the column is `name`, or a member of it.
fn is_part_of(column: &str, name: &str) -> bool {
    column.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// A join may have two columns of one name. The later one gets its position too.
fn rows_of_query(QueryResult { columns, rows }: QueryResult) -> Vec<Row> {
    let name = |(at, name): (usize, &String)| match columns[..at].contains(name) {
        true => format!("{name}#{}", at + 1),
        false => name.clone(),
    };
    let names: Vec<String> = columns.iter().enumerate().map(name).collect();
    rows.into_iter().map(|values| Row(names.iter().cloned().zip(values).collect())).collect()
}

fn row_of_message(peeked: &PeekedMessage, body: &[u8]) -> Row {
    let (mut row, message) = (row_of_text("body", body), &peeked.message);
    let label = Some(message.properties.label.clone()).filter(|label| !label.is_empty());
    let origin = message.dead_letter.as_ref().map(|dead| dead.queue.to_string());
    for (name, value) in [("label", label), ("key", message.order_key.clone()), ("queue", origin)] {
        row.0.extend(value.is_some().then(|| (name.to_owned(), value)));
    }
    row
}

/// Each member of a JSON object is a column of its own, so that a report can name it and a plan can ignore it.
fn row_of_text(name: &str, bytes: &[u8]) -> Row {
    let mut row = Row(Vec::new());
    add_columns(&mut row, name.to_owned(), &QueryResult::text(bytes), 0);
    row
}

fn add_columns(row: &mut Row, name: String, text: &str, depth: usize) {
    match serde_json::from_str::<BTreeMap<String, &RawValue>>(text) {
        Ok(members) if !members.is_empty() && depth < JSON_DEPTH_MAX => {
            for (member, value) in members {
                add_columns(row, format!("{name}.{member}"), value.get(), depth + 1);
            }
        }
        _ => row.0.push((name, Some(text.to_owned()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_members_of_a_json_object_are_columns() {
        let row = row_of_text("body", br#"{"meta": {"at": 1.10}, "id": "7", "items": [1]}"#);
        assert_eq!(row.to_string(), r#"body.id="7" body.items=[1] body.meta.at=1.10"#);
        assert_eq!(row_of_text("body", b"{\xff").to_string(), r"body={\\xff");
        assert!(is_part_of("body.meta.at", "body.meta") && !is_part_of("body.metal", "body.meta"));
    }
}
