//! A19: a server reads the data of an earlier version exactly as that version wrote it. Not checked: versions without
//! an upgrade fixture.

use super::Verdict;
use crate::account::Account;
use crate::history::Finding;

pub fn check(account: &Account<'_>, verdict: &mut Verdict) {
    for found in &account.findings {
        if let Finding::Upgraded { from, digest, written } = found.what {
            verdict.judge(digest == written, || {
                format!("{} misreads the data of version {from}", found.process)
            });
        }
    }
}
