//! Interprets this queue manager's refusals for another coordinator that uses it as a participant (XA+ 2.3). The server
//! and the simulation share this mapping.

use handfast_protocol::{CommitResult, Heuristic, Outcome};
use handfast_queue::leader::RequestRefused;

/// The consequence of a refused prepare.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoVote {
    /// The branch is unknown or was rolled back, so it can never commit. This counts as a vote to roll back (P5).
    RolledBack,
    /// The branch must be rolled back before voting to roll back, because the coordinator will not contact it again.
    RollBackFirst,
    /// It is unknown whether the branch is prepared. The coordinator retries or rolls back.
    Unknown,
}

/// Classifies a refused prepare.
#[must_use]
pub fn prepare_refused(refused: &RequestRefused) -> NoVote {
    match refused {
        RequestRefused::TransactionNotActive { .. } | RequestRefused::RolledBack { .. } => NoVote::RolledBack,
        RequestRefused::Unknown => NoVote::Unknown,
        _ => NoVote::RollBackFirst,
    }
}

/// Derives a branch's outcome from a refused commit or rollback: `Ok` if it followed the decision, `Err` if it is
/// heuristic. `None` means that the refusal is inconclusive, and the coordinator retries.
#[must_use]
pub fn ended_before(told: Outcome, refused: &RequestRefused) -> Option<Result<(), Heuristic>> {
    match (told, refused) {
        (_, RequestRefused::BranchLost { .. }) => Some(Err(Heuristic::Hazard)),
        // A branch that is neither prepared nor lost (P116) has already committed.
        (Outcome::Committed, RequestRefused::TransactionNotActive { .. }) => Some(Ok(())),
        // The branch was never prepared, and its work is lost (G6).
        (Outcome::Committed, RequestRefused::RolledBack { .. }) => Some(Err(Heuristic::Rollback)),
        (Outcome::RolledBack, RequestRefused::TransactionNotActive { .. } | RequestRefused::RolledBack { .. }) => {
            Some(Ok(()))
        }
        // An outcome that agrees with the decision is reported too, so that the coordinator has its record deleted
        // (P104).
        (_, RequestRefused::Heuristic { outcome: Outcome::Committed, .. }) => Some(Err(Heuristic::Commit)),
        // The coordinator has lost its decision in a restore (P201).
        (Outcome::RolledBack, RequestRefused::AwaitsRelease { .. }) => Some(Err(Heuristic::Commit)),
        (_, RequestRefused::Heuristic { outcome: Outcome::RolledBack, .. }) => Some(Err(Heuristic::Rollback)),
        (Outcome::Committed | Outcome::RolledBack, _) => None,
    }
}

/// Like [`ended_before`], for the first of many commits.
#[must_use]
pub fn committed_before(refused: &RequestRefused) -> Option<CommitResult> {
    ended_before(Outcome::Committed, refused)
        .map(|ended| ended.map_or_else(CommitResult::Heuristic, |()| CommitResult::Done))
}

#[cfg(test)]
mod tests {
    use handfast_protocol::{Bqual, Gtrid, RollbackReason, Xid};

    use super::*;

    #[test]
    fn what_refusals_mean_to_a_coordinator() {
        let xid = Xid { format_id: 1, gtrid: Gtrid::new(&b"g"[..]).unwrap(), bqual: Bqual::new(&b"b"[..]).unwrap() };
        let rolled_back = RequestRefused::RolledBack { xid: xid.clone(), reason: RollbackReason::TimedOut };
        let table = [
            (
                RequestRefused::TransactionNotActive { xid: xid.clone() },
                (NoVote::RolledBack, Some(Ok(())), Some(Ok(()))),
            ),
            (rolled_back, (NoVote::RolledBack, Some(Err(Heuristic::Rollback)), Some(Ok(())))),
            (RequestRefused::Unknown, (NoVote::Unknown, None, None)),
            (RequestRefused::NotPrepared { xid }, (NoVote::RollBackFirst, None, None)),
            (RequestRefused::NoSpace { reserve: 1 }, (NoVote::RollBackFirst, None, None)),
        ];
        for (refused, expected) in table {
            let committed = ended_before(Outcome::Committed, &refused);
            let meant = (prepare_refused(&refused), committed, ended_before(Outcome::RolledBack, &refused));
            assert_eq!(meant, expected, "{refused:?}");
        }
    }
}
