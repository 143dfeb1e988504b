//! A50: a request without the required permission is refused. Not checked: permitted requests, which the state
//! machine's tests cover for each request type.

use super::Verdict;
use crate::account::Account;
use crate::history::Finding;

pub fn check(account: &Account<'_>, verdict: &mut Verdict) {
    for found in &account.findings {
        if let Finding::Unentitled { user, request, refused } = found.what {
            verdict
                .judge(*refused, || format!("{user} lost the permission to {request}, but succeeded at {}", found.process));
        }
    }
}
