//! A10: the log has no gaps, and replaying it into an empty state reproduces the server's state. Not checked: whether
//! that state is correct. The replay may share code with the server, so the other properties cover correctness.

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::Finding;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    for found in &analysis.findings {
        let Finding::Log { first, last, entries, digest, replayed } = found.what else { continue };
        let process = found.process;
        let expected_entries = last.saturating_add(1).saturating_sub(*first);
        verdict.check(expected_entries == *entries, || {
            format!(
                "the log of {process} has {entries} entries from {first} to {last}: {expected_entries} should be there"
            )
        });
        verdict.check(digest == replayed, || format!("the log of {process} does not give the state that it has"));
    }
}
