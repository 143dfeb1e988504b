//! A19: a server reads the data of an earlier version exactly as that version wrote it. Not checked: versions without
//! an upgrade fixture.

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::Finding;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    for found in &analysis.findings {
        if let Finding::Upgraded { from, digest, written } = found.what {
            verdict.check(digest == written, || format!("{} misreads the data of version {from}", found.process));
        }
    }
}
