//! A13: after the faults stop, nothing stays in doubt: no branch is prepared, and every coordinator has ended all its
//! transactions. Not checked: marker rows, which are cleared much later (P14).

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::Finding;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    for found in &analysis.findings {
        let process = found.process;
        match found.what {
            Finding::Branches { prepared, .. } => {
                verdict.check(prepared.is_empty(), || format!("still prepared at {process}: {}", prepared.join(", ")));
            }
            Finding::Transactions { open, .. } => {
                verdict.check(open.is_empty(), || format!("not ended at {process}: {}", open.join(", ")));
            }
            _ => {}
        }
    }
}
