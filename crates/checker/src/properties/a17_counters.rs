//! A17: a queue's counters match a scan of the queue, and the server's other invariants hold. Not checked: the counters
//! between two scans.

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::{Finding, Size};

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    for found in &analysis.findings {
        match found.what {
            Finding::Counted { queue, counted, recounted } => {
                verdict.check(counted == recounted, || {
                    let (Size { messages, bytes }, is) = (*counted, *recounted);
                    format!(
                        "{queue} counts {messages} messages of {bytes} bytes, and has {} of {}",
                        is.messages, is.bytes
                    )
                });
            }
            Finding::Broken { what } => verdict.check(false, || format!("at {}: {what}", found.process)),
            _ => {}
        }
    }
}
