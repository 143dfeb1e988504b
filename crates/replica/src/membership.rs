//! The members of a cluster, the changes to them, and their progress.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

/// The members as one log entry names them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Membership {
    /// The term and the log index of that entry. Both are 0 for a member that has not received any.
    pub term: u64,
    pub index: u64,
    /// One set of voters, or the old and the new one during a change. A quorum is a majority of each.
    pub voters: Vec<BTreeSet<u64>>,
    /// Voters and learners, each with the description that the server gave it.
    pub members: BTreeMap<u64, Bytes>,
}

impl Membership {
    pub fn is_quorum(&self, includes: impl Fn(u64) -> bool) -> bool {
        self.voters.iter().all(|voters| 2 * voters.iter().filter(|&&id| includes(id)).count() > voters.len())
    }

    pub fn is_voter(&self, id: u64) -> bool {
        self.voters.iter().any(|voters| voters.contains(&id))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Adds a learner, or replaces the description of a member.
    Describe {
        id: u64,
        description: Bytes,
    },
    /// Makes these members the voters, and the others learners. This also completes an interrupted change.
    SetVoters(BTreeSet<u64>),
    RemoveLearner(u64),
}

/// The state of the log at one member, with log indexes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Progress {
    pub committed: u64,
    pub applied: u64,
    /// The last membership in the log, which Raft uses even before it is committed.
    pub membership: Membership,
    pub committed_membership: Membership,
    /// At a Raft leader: the last entry that each member is known to have durably. A member that has not answered in
    /// this term is missing.
    pub matched: BTreeMap<u64, u64>,
}
