//! A22: a server refuses to start while the fsynced part of its log is corrupt, and never mistakes the corruption for
//! the end of the log (P28). Not checked: corruption of the last batch, which looks like a torn write, and interrupted
//! starts.

use super::Verdict;
use crate::account::{Account, Answer};
use crate::history::Fact;

pub fn check(account: &Account<'_>, verdict: &mut Verdict) {
    for seen in account.facts.iter().filter(|seen| *seen.what == Fact::Rotted) {
        let process = seen.process;
        let mut later = account.facts.iter().filter(|later| later.moment.number > seen.moment.number);
        let mended = later.find(|later| later.process == process && *later.what == Fact::Mended);
        let damaged = seen.moment.number..mended.map_or(usize::MAX, |mended| mended.moment.number);
        let starts = account.starts.iter().filter(|start| start.process == process);
        for start in starts.filter(|start| damaged.contains(&start.asked.number) && start.answer != Answer::Unknown) {
            verdict.judge(start.answer == Answer::Fail, || format!("the log of {process} is corrupt, but the server started"));
        }
    }
}
