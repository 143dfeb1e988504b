//! A45: an acknowledged express message is lost only together with all later messages of its connection, and never by a
//! clean stop (Q21). Each process stands for one connection. Not checked: messages in transactions.

use std::collections::{BTreeMap, BTreeSet};

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::Fact;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let (mut acknowledged, mut stopped) = (BTreeSet::new(), BTreeSet::new());
    for seen in &analysis.facts {
        match seen.what {
            Fact::Express { message } => _ = acknowledged.insert((seen.process, message.as_str())),
            Fact::StoppedCleanly => _ = stopped.insert(seen.process),
            _ => {}
        }
    }
    if acknowledged.is_empty() {
        return;
    }
    let survivors: BTreeSet<&str> = analysis.visible().map(|message| message.key.as_str()).collect();
    // For each connection, the nearest message after the current one that has survived.
    let mut next_survivor: BTreeMap<&str, &str> = BTreeMap::new();
    for send in analysis.plain_sends.iter().rev() {
        let (process, key) = (send.process, send.message.key.as_str());
        let has_survived = survivors.contains(key);
        if acknowledged.contains(&(process, key)) {
            let later = next_survivor.get(process);
            verdict.check(has_survived || (later.is_none() && !stopped.contains(process)), || match later {
                Some(later) => format!("{key} of {process} is lost, and the later {later} has survived"),
                None => format!("{key} of {process} is lost, although the server was stopped cleanly"),
            });
        }
        if has_survived {
            next_survivor.insert(process, key);
        }
    }
}
