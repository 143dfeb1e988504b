//! A1: a transaction's sends and writes are either all visible or all invisible. Not checked: receives (see A7) and
//! manually resolved transactions (see A12).

use std::collections::BTreeMap;

use super::Verdict;
use crate::analysis::{Analysis, OpResult, TransactionRecord};

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let mut sent: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    for message in analysis.visible() {
        if let Some(by) = &message.by {
            *sent.entry((by, &message.key)).or_default() += 1;
        }
    }
    let rows = analysis.rows.iter().flat_map(|(resource, rows)| rows.iter().map(move |row| (*resource, row)));
    let rows: BTreeMap<_, u64> = rows.fold(BTreeMap::new(), |mut rows, (resource, row)| {
        *rows.entry((row.by.as_str(), resource, row.key.as_str())).or_default() += 1;
        rows
    });
    for (id, record) in &analysis.transactions {
        if !record.forced.is_empty() || record.is_reported_heuristic() {
            continue;
        }
        let places = places(analysis, id, record, &sent, &rows);
        if places.len() > 1 {
            let is_one = places.iter().all(|(_, there)| *there == places[0].1);
            verdict.check(is_one, || format!("transaction {id} is partially applied: {}", reported(&places)));
        }
    }
}

/// Each thing that the transaction is known to have done, and whether it can be seen.
fn places(
    analysis: &Analysis<'_>,
    id: &str,
    record: &TransactionRecord<'_>,
    sent: &BTreeMap<(&str, &str), u64>,
    rows: &BTreeMap<(&str, &str, &str), u64>,
) -> Vec<(String, bool)> {
    let done = record.sends.iter().filter(|send| send.result == OpResult::Ok && analysis.left.contains_key(send.queue));
    // A message that the transaction moved names the one that sent it. A7 looks for it.
    let done = done.filter(|send| send.message.by.as_deref() == Some(id));
    let sends = done.map(|send| {
        let there = sent.contains_key(&(id, send.message.key.as_str()));
        (format!("{} in {}", send.message.key, send.queue), there)
    });
    let done = record.writes.iter().filter(|write| write.result == OpResult::Ok);
    let known = done.filter(|write| analysis.rows.contains_key(write.resource));
    let writes = known.map(|write| {
        let there = rows.contains_key(&(id, write.resource, write.row.key.as_str()));
        (format!("{} at {}", write.row.key, write.resource), there)
    });
    sends.chain(writes).collect()
}

fn reported(places: &[(String, bool)]) -> String {
    let reported: Vec<String> =
        places.iter().map(|(place, there)| format!("{place} {}", if *there { "is" } else { "is not" })).collect();
    reported.join(", ")
}
