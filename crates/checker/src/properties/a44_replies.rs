//! A44: each committed reply is in its response queue or among the dead letters, once, unless that queue was temporary
//! and is gone (Q26). It reaches the queue only if its requester may send there (Q29). Not checked: its content.

use std::collections::BTreeMap;

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::Fact;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let mut seen: BTreeMap<&str, Vec<&Option<String>>> = BTreeMap::new();
    for fact in &analysis.facts {
        if let Fact::ReplySeen { request, queue } = fact.what {
            seen.entry(request).or_default().push(queue);
        }
    }
    for fact in &analysis.facts {
        match fact.what {
            Fact::Replied { request, queue, allowed, vanished } => {
                let places = seen.remove(request.as_str()).unwrap_or_default();
                verdict.check(!places.is_empty() || *vanished, || format!("the reply to {request} is lost"));
                verdict.check(places.len() <= 1, || format!("{request} has {} replies", places.len()));
                for place in places.into_iter().flatten() {
                    verdict
                        .check(place == queue && *allowed, || format!("the reply to {request} may not be in {place}"));
                }
            }
            Fact::ReplyRefused { request } => verdict.check(false, || format!("the reply to {request} was refused")),
            _ => {}
        }
    }
    for request in seen.keys() {
        verdict.check(false, || format!("{request} has a reply that no transaction has committed"));
    }
}
