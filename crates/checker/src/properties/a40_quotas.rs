//! A40: a quota never discards a message that a committed transaction has sent. Not checked: whether a queue exceeds
//! its quota.

use super::Verdict;
use super::a07_exactly_once::in_queue;
use crate::analysis::Analysis;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    for queue in analysis.limited.iter().filter(|queue| analysis.left.contains_key(**queue)) {
        for (key, (found, (least, _))) in in_queue(analysis, queue) {
            verdict.check(found >= least, || format!("{queue} has a quota, and accepted {key}, which is lost"));
        }
    }
}
