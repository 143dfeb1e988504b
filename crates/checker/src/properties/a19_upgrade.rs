//! A19: a server reads the data of an earlier version as that version wrote it. Not checked: versions whose data was not kept.

use super::Verdict;
use crate::account::Account;
use crate::history::Finding;

pub fn check(account: &Account<'_>, verdict: &mut Verdict) {
    for found in &account.findings {
        if let Finding::Upgraded { from, digest, written } = found.what {
            verdict.judge(digest == written, || {
                format!("{} reads something else than version {from} wrote", found.process)
            });
        }
    }
}
