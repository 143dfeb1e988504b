//! A25: once a later epoch of a cluster has begun, the leader of an earlier one answers no new request, except to say
//! that it does not lead (P73). So it cannot contradict its successor. Not checked: work in a transaction, which such a
//! leader cannot commit (see A7).

use std::collections::BTreeMap;

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::Fact;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let mut latest: BTreeMap<&str, u64> = BTreeMap::new();
    // The questions that came too late, each with the epoch that was asked and the latest one at that time.
    let mut late: BTreeMap<(&str, u64), (u64, u64)> = BTreeMap::new();
    for seen in &analysis.facts {
        let process = seen.process;
        match seen.what {
            Fact::Leads { epoch } => _ = latest.insert(process, *epoch),
            Fact::Asked { question, epoch } => {
                let later = latest.get(process).filter(|later| *later > epoch);
                late.extend(later.map(|later| ((process, *question), (*epoch, *later))));
            }
            Fact::Answered { question, claim } => {
                let Some((epoch, later)) = late.remove(&(process, *question)) else { continue };
                verdict.check(claim.is_none(), || {
                    let claim = claim.as_deref().unwrap_or_default();
                    format!("epoch {epoch} of {process} was asked after epoch {later} had begun, and answered: {claim}")
                });
            }
            _ => {}
        }
    }
}
