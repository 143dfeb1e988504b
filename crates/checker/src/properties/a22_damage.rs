//! A22: if a log is damaged in a part that the server knows to be synced, the server does not start until the damage is repaired.
//! It never takes the damage for the log's end (P28). Not checked: damage to the very last batch, which looks like a torn write,
//! and starts that were cut short.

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
            verdict.judge(start.answer == Answer::Fail, || format!("the log of {process} was damaged, and it starts"));
        }
    }
}
