//! A52: a queue that requires signatures holds only unchanged messages that a current key of their sender has signed
//! for it (S18, S22). Not checked: the cryptography, and that a good message is admitted.

use std::collections::BTreeMap;

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::Fact;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let mut signatures = BTreeMap::new();
    for fact in &analysis.facts {
        match fact.what {
            Fact::Signed { message, sender, signer, queue, intact } => {
                let is_of_sender = signer.is_some() && (sender.is_none() || sender == signer);
                signatures.insert(message, (is_of_sender, queue, *intact));
            }
            Fact::Admitted { message, queue } => {
                let Some(&(is_of_sender, signed_for, intact)) = signatures.get(message) else {
                    verdict.check(false, || format!("{message} in {queue} is not signed"));
                    continue;
                };
                verdict.check(intact, || format!("{message} in {queue} was changed after it was signed"));
                verdict
                    .check(is_of_sender, || format!("{message} in {queue} is signed by no current key of its sender"));
                verdict.check(signed_for == queue, || format!("{message} in {queue} was signed for {signed_for}"));
            }
            _ => {}
        }
    }
}
