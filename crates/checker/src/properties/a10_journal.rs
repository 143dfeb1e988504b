//! A10: the log has no gaps, and replaying it into an empty state reproduces the server's state. Not checked: whether
//! that state is correct. The replay may share code with the server, so the other properties cover correctness.

use super::Verdict;
use crate::account::Account;
use crate::history::Finding;

pub fn check(account: &Account<'_>, verdict: &mut Verdict) {
    for found in &account.findings {
        let Finding::Log { first, last, entries, digest, replayed } = found.what else { continue };
        let process = found.process;
        let span = last.saturating_add(1).saturating_sub(*first);
        verdict.judge(span == *entries, || {
            format!("the log of {process} has {entries} entries from {first} to {last}: {span} should be there")
        });
        verdict.judge(digest == replayed, || format!("the log of {process} does not give the state that it has"));
    }
}
