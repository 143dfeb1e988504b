//! A13: after the faults stop, nothing stays in doubt: no branch is prepared, and every coordinator has ended all its
//! transactions. Not checked: marker rows, which are cleared much later (P14).

use super::Verdict;
use crate::account::Account;
use crate::history::Finding;

pub fn check(account: &Account<'_>, verdict: &mut Verdict) {
    for found in &account.findings {
        let process = found.process;
        match found.what {
            Finding::Branches { prepared, .. } => {
                verdict.judge(prepared.is_empty(), || format!("still prepared at {process}: {}", prepared.join(", ")));
            }
            Finding::Transactions { open, .. } => {
                verdict.judge(open.is_empty(), || format!("not ended at {process}: {}", open.join(", ")));
            }
            _ => {}
        }
    }
}
