//! A18: applying the same log entries gives the same state before and after a crash, even if recovery was itself
//! interrupted. Not checked: entries that a server applied only once.

use std::collections::BTreeMap;

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::Fact;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let mut digests: BTreeMap<(&str, u64), u64> = BTreeMap::new();
    for seen in &analysis.facts {
        let Fact::Applied { index, digest } = seen.what else { continue };
        let process = seen.process;
        if let Some(before) = digests.insert((process, *index), *digest) {
            verdict
                .check(before == *digest, || format!("{process} has a different state at entry {index} than before"));
        }
    }
}
