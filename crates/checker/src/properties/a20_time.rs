//! A20: a message never expires early by the queue manager's clock, and a transaction that timed out never commits. Not
//! checked: how promptly a message expires.

use super::Verdict;
use crate::account::Account;
use crate::history::Outcome;

pub fn check(account: &Account<'_>, verdict: &mut Verdict) {
    for letter in &account.letters {
        if letter.reason == "ReceiveTimeout" {
            let (key, died) = (&letter.message.key, letter.died_at);
            match letter.expires_at {
                None => verdict.judge(false, || format!("{key} expired, but had no expiry time")),
                Some(expires) => {
                    verdict.judge(died >= expires, || format!("{key} expired at {died}, before its expiry time {expires}"))
                }
            }
        }
    }
    for (id, deeds) in account.transactions.iter().filter(|(_, deeds)| deeds.timed_out) {
        let told = deeds.told.iter().any(|(_, outcome)| *outcome == Outcome::Committed);
        // Work that somebody committed by hand is visible too. A12 checks that it is reported.
        let is_seen = deeds.is_visible && deeds.forced.is_empty();
        let is_committed = told || is_seen || deeds.decided().is_some();
        verdict.judge(!is_committed, || format!("transaction {id} timed out, but committed"));
    }
}
