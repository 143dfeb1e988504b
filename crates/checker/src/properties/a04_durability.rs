//! A4: an acknowledged commit survives any number of crashes. Its messages are queued, delivered or dead-lettered, and
//! its rows are in their databases. The same holds for an acknowledged send outside a transaction. Not checked:
//! transactions whose client never learned the outcome.

use std::collections::BTreeSet;

use super::Verdict;
use crate::analysis::{Analysis, OpResult};
use crate::history::Outcome;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let seen: BTreeSet<(Option<&str>, &str)> =
        analysis.visible().map(|message| (message.by.as_deref(), message.key.as_str())).collect();
    let rows = analysis.rows.iter().flat_map(|(resource, rows)| rows.iter().map(move |row| (*resource, row)));
    let rows: BTreeSet<(&str, &str, &str)> =
        rows.map(|(resource, row)| (resource, row.by.as_str(), row.key.as_str())).collect();
    for send in analysis.plain_sends.iter().filter(|send| send.result == OpResult::Ok) {
        if analysis.left.contains_key(send.queue) {
            let is_there = seen.contains(&(send.message.by.as_deref(), send.message.key.as_str()));
            verdict.check(is_there, || format!("{} was sent to {} and is lost", send.message.key, send.queue));
        }
    }
    for (id, record) in &analysis.transactions {
        if !record.reported.iter().any(|(_, outcome)| *outcome == Outcome::Committed) {
            continue;
        }
        for send in record.sends.iter().filter(|send| analysis.left.contains_key(send.queue)) {
            let (key, queue) = (send.message.key.as_str(), send.queue);
            let is_there = seen.contains(&(send.message.by.as_deref(), key));
            verdict.check(is_there, || {
                format!("transaction {id} was reported as committed, but {key} in {queue} is lost")
            });
        }
        for write in record.writes.iter().filter(|write| analysis.rows.contains_key(write.resource)) {
            if record.is_forced_at(write.resource) {
                continue;
            }
            let (key, resource) = (write.row.key.as_str(), write.resource);
            let is_there = rows.contains(&(resource, id, key));
            verdict.check(is_there, || {
                format!("transaction {id} was reported as committed, but {key} at {resource} is lost")
            });
        }
    }
}
