//! Notices that a service has lost a prepared branch, although it answers the commit of an unknown branch with success
//! (P116). A branch that has not been sent its commit must still be in the service's list. The list is read only after
//! a failed call, so the check costs a healthy service nothing.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use handfast_db::limits::SCAN_BRANCHES;
use handfast_protocol::{Heuristic, PrepareVote, ResourceRequest, ResourceResponse, Xid};

/// The branches that have voted to commit and were not sent their outcome, each with whether a call has failed since.
#[derive(Debug, Default)]
pub struct Votes(Mutex<BTreeMap<Xid, bool>>);

impl Votes {
    /// Takes note of a finished call. `response` is `None` if it has failed.
    pub fn observe(&self, request: &ResourceRequest, response: Option<&ResourceResponse>) {
        let mut votes = self.lock();
        match (request, response) {
            // Another leader may have sent commits in the meantime.
            (ResourceRequest::Attach { .. }, _) => votes.clear(),
            (_, None) => votes.values_mut().for_each(|is_suspect| *is_suspect = true),
            (ResourceRequest::Prepare { xid }, Some(ResourceResponse::Voted(PrepareVote::Commit))) => {
                if votes.len() >= SCAN_BRANCHES {
                    votes.pop_first();
                }
                votes.insert(xid.clone(), false);
            }
            (
                ResourceRequest::Commit { xid }
                | ResourceRequest::Rollback { xid }
                | ResourceRequest::Abort { xid, .. },
                _,
            ) => {
                votes.remove(xid);
            }
            _ => {}
        }
    }

    /// Must be called just before a commit is sent. Returns whether the branch is lost, for which it may await `list`.
    pub async fn is_lost<E>(&self, xid: &Xid, list: impl Future<Output = Result<Vec<Xid>, E>>) -> Result<bool, E> {
        let is_suspect = self.lock().get(xid) == Some(&true);
        if is_suspect {
            let prepared = list.await?;
            if prepared.len() < SCAN_BRANCHES && !prepared.contains(xid) {
                return Ok(true);
            }
        }
        self.lock().remove(xid);
        Ok(false)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Xid, bool>> {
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
