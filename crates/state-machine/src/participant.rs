//! A queue manager as a participant of another coordinator (XA+ 2.3). This tells what its refusals mean to the coordinator that
//! has to end a transaction. The shell and the simulator both use it.

use handfast_protocol::{Heuristic, Outcome};
use handfast_queue::manager::RequestRefused;

/// The consequence of a refused prepare.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoVote {
    /// It is not there, or was rolled back, so it never commits: that is a vote to roll back (P5).
    RolledBack,
    /// The branch has to be rolled back first. Then the vote is to roll back, and the coordinator does not ask again.
    RollBackFirst,
    /// Nobody knows whether it is prepared. The coordinator asks again, or rolls back.
    Unknown,
}

/// A refused prepare.
#[must_use]
pub fn prepare_refused(refused: &RequestRefused) -> NoVote {
    match refused {
        RequestRefused::TransactionNotActive { .. } | RequestRefused::RolledBack { .. } => NoVote::RolledBack,
        RequestRefused::Unknown => NoVote::Unknown,
        _ => NoVote::RollBackFirst,
    }
}

/// Reads from a refused commit or rollback how the branch has ended: `Ok` as it was told, `Err` otherwise, `None` if the refusal
/// does not say. Then the coordinator tells the branch again.
#[must_use]
pub fn ended_before(told: Outcome, refused: &RequestRefused) -> Option<Result<(), Heuristic>> {
    match (told, refused) {
        // Nothing is remembered of other coordinators' branches that have ended (P1). A prepared branch does not go away by
        // itself, so an unknown one has committed already.
        (Outcome::Committed, RequestRefused::TransactionNotActive { .. }) => Some(Ok(())),
        // It never was prepared, and its work is gone (G6).
        (Outcome::Committed, RequestRefused::RolledBack { .. }) => Some(Err(Heuristic::Rollback)),
        (Outcome::RolledBack, RequestRefused::TransactionNotActive { .. } | RequestRefused::RolledBack { .. }) => {
            Some(Ok(()))
        }
        (Outcome::Committed | Outcome::RolledBack, _) => None,
    }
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
