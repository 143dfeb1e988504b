//! A50: nothing takes effect without its right. Not checked: requests of those who may ask for them; tests of the machine do
//! that, for each request.

use super::Verdict;
use crate::account::Account;
use crate::history::Finding;

pub fn check(account: &Account<'_>, verdict: &mut Verdict) {
    for found in &account.findings {
        if let Finding::Unentitled { user, request, refused } = found.what {
            verdict
                .judge(*refused, || format!("{user} has lost the right to {request}, and could at {}", found.process));
        }
    }
}
