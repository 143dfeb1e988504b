//! A40: a quota never discards a message that a committed transaction has sent. Not checked: whether a queue exceeds
//! its quota.

use super::Verdict;
use super::a07_exactly_once::in_queue;
use crate::account::Account;

pub fn check(account: &Account<'_>, verdict: &mut Verdict) {
    for queue in account.limited.iter().filter(|queue| account.left.contains_key(**queue)) {
        for (key, (found, (least, _))) in in_queue(account, queue) {
            verdict.judge(found >= least, || format!("{queue} has a quota, and accepted {key}, which is lost"));
        }
    }
}
