//! The Raft role of this node, as published to the server.

use crate::error::StopReason;

/// The server watches this value: each new `Leader` starts a new epoch (P2), and `Stopped` makes the process exit
/// (D12).
#[derive(Debug, Clone)]
pub enum Leadership {
    /// This node is the leader of `term`. A term has one leader and is never reused, even across restarts. A leader
    /// that loses its quorum and regains it has several tenures in one term, each with a higher number (P60).
    Leader { term: u64, tenure: u64 },

    /// Another node is the leader, or none that can commit is known.
    Follower { leader: Option<u64> },

    /// The replica has stopped for good. The state machine may still be applying entries that were already committed;
    /// [`crate::Replica::shutdown`] waits for it.
    Stopped { reason: StopReason },
}

impl Leadership {
    /// Whether both values describe the same leadership. `Stopped` never equals anything.
    pub(crate) fn is_same_as(&self, now: &Leadership) -> bool {
        match (self, now) {
            (Leadership::Leader { tenure, .. }, Leadership::Leader { tenure: now, .. }) => tenure == now,
            (Leadership::Follower { leader }, Leadership::Follower { leader: now }) => leader == now,
            (_, _) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_leaderships_are_the_same() {
        let kinds = || {
            [
                Leadership::Leader { term: 1, tenure: 1 },
                Leadership::Leader { term: 1, tenure: 2 },
                Leadership::Follower { leader: None },
                Leadership::Follower { leader: Some(1) },
            ]
        };
        for (at, before) in kinds().iter().enumerate() {
            let still: Vec<bool> = kinds().iter().map(|now| before.is_same_as(now)).collect();
            assert_eq!(still, (0..4).map(|other| other == at).collect::<Vec<bool>>());
        }
    }
}
