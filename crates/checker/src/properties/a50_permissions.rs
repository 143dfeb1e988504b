//! A50: a request without the required permission is refused. Not checked: permitted requests, which the state
//! machine's tests cover for each request type.

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::Finding;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    for found in &analysis.findings {
        if let Finding::Unauthorized { user, request, refused } = found.what {
            verdict.check(*refused, || {
                format!("{user} lost the permission to {request}, but succeeded at {}", found.process)
            });
        }
    }
}
