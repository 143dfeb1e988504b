//! Notices that a service has lost a prepared branch, although it answers the commit of an unknown branch with success
//! (P116). A branch that has not been sent its commit must still be in the service's list. The list is read only after
//! a failed call or for a late commit, so the check costs a healthy service nothing.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use handfast_db::limits::SCAN_BRANCHES;
use handfast_protocol::{CommitResult, Heuristic, Identity, PrepareVote, ResourceRequest, ResourceResponse, Xid};
use tokio::time::Instant;

/// How long a branch is assumed to stay prepared. A service can restart between two calls, so that none fails.
const TRUSTED_FOR: Duration = Duration::from_secs(1);

/// Clones share their state, so that it passes to the driver for a new address (P118).
#[derive(Debug, Clone, Default)]
pub struct Votes(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    leader: Option<Identity>,
    /// The branches that have voted to commit and were not sent their outcome, each with when it was last known to be
    /// prepared, or `None` if a call has failed since.
    votes: BTreeMap<Xid, Option<Instant>>,
}

impl Votes {
    /// Takes note of a finished call. `response` is `None` if it has failed.
    pub fn observe(&self, request: &ResourceRequest, response: Option<&ResourceResponse>) {
        let State { leader, votes } = &mut *self.lock();
        match (request, response) {
            // Another leader may have sent commits in the meantime.
            (ResourceRequest::Attach { identity, .. }, _) if *leader != Some(*identity) => {
                *leader = Some(*identity);
                votes.clear();
            }
            (ResourceRequest::Attach { .. }, _) | (_, None) => votes.values_mut().for_each(|seen| *seen = None),
            (ResourceRequest::Prepare { xid }, Some(ResourceResponse::Voted(PrepareVote::Commit))) => {
                if votes.len() >= SCAN_BRANCHES {
                    votes.pop_first();
                }
                votes.insert(xid.clone(), Some(Instant::now()));
            }
            (
                ResourceRequest::Commit { xid }
                | ResourceRequest::Rollback { xid }
                | ResourceRequest::Abort { xid, .. },
                _,
            ) => {
                votes.remove(xid);
            }
            (ResourceRequest::CommitMany { commits }, Some(ResourceResponse::Committed(results))) => {
                for (commit, _) in commits.iter().zip(results).filter(|(_, result)| **result != CommitResult::Deferred)
                {
                    votes.remove(&commit.xid);
                }
            }
            _ => {}
        }
    }

    /// Must be called just before a commit is sent. Returns whether the branch is lost, for which it may await `list`.
    pub async fn is_lost<E>(&self, xid: &Xid, list: impl Future<Output = Result<Vec<Xid>, E>>) -> Result<bool, E> {
        let is_suspect =
            self.lock().votes.get(xid).is_some_and(|seen| seen.is_none_or(|at| at.elapsed() >= TRUSTED_FOR));
        if is_suspect {
            let prepared = list.await?;
            self.confirm(&prepared);
            if prepared.len() < SCAN_BRANCHES && !prepared.contains(xid) {
                return Ok(true);
            }
        }
        self.lock().votes.remove(xid);
        Ok(false)
    }

    /// Lets one list serve a whole backlog of commits.
    fn confirm(&self, prepared: &[Xid]) {
        let mut state = self.lock();
        for xid in prepared {
            if let Some(seen) = state.votes.get_mut(xid) {
                *seen = Some(Instant::now());
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Turns the confirmation of a lost branch into a hazard. A heuristic outcome of the service's own says more.
pub fn unless_lost(response: ResourceResponse, is_lost: bool) -> ResourceResponse {
    match response {
        ResourceResponse::Done if is_lost => ResourceResponse::Heuristic(Heuristic::Hazard),
        response => response,
    }
}

#[cfg(test)]
mod tests {
    use handfast_protocol::{Bqual, CoordinatorId, Gtrid, Incarnation};

    use super::*;

    fn vote(votes: &Votes, name: &'static str) -> Xid {
        let xid = Xid { format_id: 1, gtrid: Gtrid::new(name).unwrap(), bqual: Bqual::new("").unwrap() };
        let response = ResourceResponse::Voted(PrepareVote::Commit);
        votes.observe(&ResourceRequest::Prepare { xid: xid.clone() }, Some(&response));
        xid
    }

    #[tokio::test]
    async fn a_late_commit_is_checked_although_no_call_has_failed() {
        let votes = Votes::default();
        let (lost, kept) = (vote(&votes, "lost"), vote(&votes, "kept"));
        tokio::time::sleep(TRUSTED_FOR).await;
        let list = async || Ok::<_, ()>(vec![kept.clone()]);
        assert_eq!(votes.is_lost(&kept, list()).await, Ok(false));
        assert_eq!(votes.is_lost(&lost, list()).await, Ok(true));
    }

    #[tokio::test]
    async fn only_a_new_epoch_drops_the_votes() {
        let votes = Votes::default();
        let attach = |epoch| {
            let identity =
                Identity { coordinator: CoordinatorId(uuid::Uuid::nil()), incarnation: Incarnation(1), epoch };
            votes.observe(
                &ResourceRequest::Attach { identity, adopt: true },
                Some(&ResourceResponse::Attached { slots: None }),
            );
        };
        attach(1);
        let xid = vote(&votes, "lost");
        for (epoch, is_lost) in [(1, true), (2, false)] {
            attach(epoch);
            assert_eq!(votes.is_lost(&xid, async { Ok::<_, ()>(Vec::new()) }).await, Ok(is_lost));
        }
    }
}
