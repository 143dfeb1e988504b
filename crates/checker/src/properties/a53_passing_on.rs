//! A53: a message that is moved, copied or replied enters its queue exactly if the user who caused that has the
//! permissions, and is kept elsewhere if not (S26 to S30). Not checked: permissions that change while it travels.

use std::collections::BTreeMap;

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::Fact;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let mut permissions = BTreeMap::new();
    for fact in &analysis.facts {
        match fact.what {
            Fact::Permission { user, permission, held } => {
                permissions.insert((user, permission), *held);
            }
            Fact::PassedOn { message, user, queue, needs, found } => {
                let has_entered = found.contains(queue);
                match needs.iter().find(|needed| permissions.get(&(user, *needed)) != Some(&true)) {
                    _ if found.is_empty() => verdict.check(false, || format!("{message} is in no queue")),
                    Some(lacking) => verdict
                        .check(!has_entered, || format!("{message} is in {queue}, although {user} lacks {lacking}")),
                    None => verdict.check(has_entered, || {
                        format!("{message} is not in {queue}, although {user} has the permissions")
                    }),
                }
            }
            _ => {}
        }
    }
}
