//! A15: a transaction id is never reused, even across epochs. After applying a step from one epoch, a process applies
//! none from an older epoch, and an ended transaction stays ended. Not checked: ids of other coordinators, which may be
//! reused (P1).

use std::collections::{BTreeMap, BTreeSet};

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::{Fact, State};

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let mut given = BTreeSet::new();
    for begun in &analysis.begun {
        verdict.check(given.insert(begun.what.as_str()), || {
            format!("the transaction id {} was assigned twice", begun.what)
        });
    }
    let mut epochs: BTreeMap<&str, u64> = BTreeMap::new();
    let mut ended: BTreeSet<(&str, &str)> = BTreeSet::new();
    for seen in &analysis.facts {
        let Fact::State { transaction, state, epoch } = seen.what else { continue };
        let process = seen.process;
        let latest = epochs.entry(process).or_default();
        verdict.check(*epoch >= *latest, || {
            format!("{process} took a step of {transaction} from epoch {epoch} during epoch {latest}")
        });
        *latest = (*latest).max(*epoch);
        verdict.check(!ended.contains(&(process, transaction)), || {
            format!("{process} took a step of {transaction} after its end")
        });
        if *state == State::Ended {
            ended.insert((process, transaction));
        }
    }
}
