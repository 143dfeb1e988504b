//! A60: whatever a framework does with a transaction that has an early marker, rows are stored at most once, no message
//! is gone without its rows and its send or a dead letter, and the sends of successive prepares stay in order (P125 to
//! P128, P144). No later send of the client precedes them (P210). Not checked: rows from outside of the transaction, if
//! a new epoch has begun before their rejection.

use std::collections::{BTreeMap, BTreeSet};

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::{Fact, Message, Row};

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    if !analysis.facts.iter().any(|fact| matches!(fact.what, Fact::EarlyWork { .. })) {
        return;
    }
    let left: Vec<&Message> = analysis.left.values().copied().flatten().collect();
    let place_of = |transaction: &str| left.iter().position(|message| message.by.as_deref() == Some(transaction));
    let forgotten: BTreeSet<&String> = (analysis.facts.iter())
        .filter_map(|fact| match fact.what {
            Fact::EarlyForgotten { transaction } if place_of(transaction).is_none() => Some(transaction),
            _ => None,
        })
        .collect();
    let stored: Vec<&Row> = analysis.rows.values().copied().flatten().collect();
    let mut latest: BTreeMap<&str, (usize, &String)> = BTreeMap::new();
    for fact in &analysis.facts {
        match fact.what {
            Fact::EarlyWork { received, rows, sent } => {
                let own = stored.iter().copied().filter(|row| rows.contains(&row.key) && !forgotten.contains(&row.by));
                let work = Work { received: received.as_ref(), rows, sent, stored: own.collect() };
                work.check(analysis, &left, verdict);
            }
            Fact::EarlyPrepared { transaction } if stored.iter().any(|row| row.by == *transaction) => {
                let place = place_of(transaction);
                verdict
                    .check(place.is_some(), || format!("{transaction} has prepared and committed, and sent nothing"));
                let Some(place) = place else { continue };
                if let Some((before, earlier)) = latest.insert(fact.process, (place, transaction)) {
                    verdict.check(before < place, || format!("the send of {transaction} has overtaken {earlier}"));
                }
            }
            Fact::SentAfter { by, earlier } => {
                let Some(place) = place_of(by) else { continue };
                for (before, earlier) in earlier.iter().filter_map(|earlier| Some((place_of(earlier)?, earlier))) {
                    verdict
                        .check(before < place, || format!("the send of {by} precedes {earlier}, which had committed"));
                }
            }
            _ => {}
        }
    }
}

/// A [`Fact::EarlyWork`], with those of its rows that are stored.
struct Work<'h> {
    received: Option<&'h String>,
    rows: &'h [String],
    sent: &'h str,
    stored: Vec<&'h Row>,
}

impl Work<'_> {
    fn check(&self, analysis: &Analysis<'_>, left: &[&Message], verdict: &mut Verdict) {
        let Work { received, rows, sent, stored } = self;
        let senders: Vec<_> = left.iter().filter(|message| message.key == *sent).map(|found| &found.by).collect();
        verdict.check(senders.len() <= 1, || format!("{sent} was sent {} times", senders.len()));
        for key in *rows {
            let writers: Vec<&String> = stored.iter().filter(|row| row.key == *key).map(|row| &row.by).collect();
            verdict.check(writers.len() <= 1, || format!("row {key} is stored {} times", writers.len()));
            let is_whole = senders.iter().all(|by| by.as_ref().is_some_and(|by| writers.contains(&by)));
            verdict.check(is_whole, || format!("{sent} was sent without row {key}"));
        }
        let Some(received) = received else { return };
        let waits = left.iter().any(|message| message.key == **received);
        let is_dead = analysis.dead_letters.iter().any(|dead_letter| dead_letter.message.key == **received);
        verdict.check(waits || is_dead || !senders.is_empty(), || format!("{received} is gone without {sent}"));
        verdict.check(!(waits || is_dead) || senders.is_empty(), || format!("{received} has stayed beside {sent}"));
        verdict.check(!waits || stored.is_empty(), || format!("{received} has returned although rows are stored"));
    }
}
