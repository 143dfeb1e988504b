//! A20: a message never expires early by the queue manager's clock, and a transaction that timed out never commits. Not
//! checked: how promptly a message expires.

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::Outcome;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    for dead_letter in &analysis.dead_letters {
        if dead_letter.reason == "ReceiveTimeout" {
            let (key, expired_at) = (&dead_letter.message.key, dead_letter.dead_lettered_at);
            match dead_letter.expires_at {
                None => verdict.check(false, || format!("{key} expired, but had no expiry time")),
                Some(expires) => verdict.check(expired_at >= expires, || {
                    format!("{key} expired at {expired_at}, before its expiry time {expires}")
                }),
            }
        }
    }
    for (id, record) in analysis.transactions.iter().filter(|(_, record)| record.timed_out) {
        let reported = record.reported.iter().any(|(_, outcome)| *outcome == Outcome::Committed);
        // Manually committed work is visible too. A12 checks that it is reported.
        let is_seen = record.is_visible && record.forced.is_empty();
        let is_committed = reported || is_seen || record.decided().is_some();
        verdict.check(!is_committed, || format!("transaction {id} timed out, but committed"));
    }
}
