//! A6: every observed message was sent by a client and has the same content and order key, and every row was written by
//! a client. Not checked: headers and properties outside the digest, and the content of rows.

use std::collections::{BTreeMap, BTreeSet};

use super::Verdict;
use crate::analysis::Analysis;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let mut sent: BTreeMap<_, BTreeSet<(u64, &Option<String>)>> = BTreeMap::new();
    for send in analysis.sends() {
        let message = send.message;
        sent.entry((message.by.as_deref(), message.key.as_str()))
            .or_default()
            .insert((message.digest, &message.order_key));
    }
    for message in analysis.visible() {
        let key = &message.key;
        match sent.get(&(message.by.as_deref(), key.as_str())) {
            None => verdict.check(false, || format!("{key:?} exists, but was never sent")),
            Some(contents) => verdict.check(contents.contains(&(message.digest, &message.order_key)), || {
                format!("{key} was altered in flight")
            }),
        }
    }
    let written: BTreeSet<(&str, &str, &str)> = analysis
        .transactions
        .iter()
        .flat_map(|(id, record)| record.writes.iter().map(|write| (*id, write.resource, write.row.key.as_str())))
        .collect();
    for (resource, rows) in &analysis.rows {
        for row in *rows {
            let is_written = written.contains(&(row.by.as_str(), *resource, row.key.as_str()));
            verdict.check(is_written, || format!("the row {:?} is at {resource}, but was never written", row.key));
        }
    }
}
