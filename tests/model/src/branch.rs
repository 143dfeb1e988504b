//! A branch at a two-phase resource, which is a queue manager or a database. It votes when its prepare record is synced. It then
//! commits or rolls back as it is told, acknowledges when that is synced, and is forgotten (P1). A database keeps the marker row.
//! If a branch is gone, the row tells whether it had committed (P7).

use crate::state::{Branch, Message, OfBranch, OfWhole, Slot, State};
use crate::{Kind, Mistake, Protocol};

impl Protocol {
    pub(crate) fn branch_hears(&self, state: &mut State, word: OfBranch, slot: Slot) {
        match word {
            OfBranch::Prepare => self.prepare(state, slot),
            OfBranch::Commit => self.commit(state, slot),
            OfBranch::Rollback => roll_back(state, slot),
            OfBranch::VoteCommit
            | OfBranch::VoteReadOnly
            | OfBranch::VoteRollback
            | OfBranch::DoneCommit
            | OfBranch::DoneRollback
            | OfBranch::InDoubt => unreachable!("{word:?} is for who asked"),
        }
    }

    /// A branch that the resource does not know votes to roll back and is not created (P5).
    fn prepare(&self, state: &mut State, slot: Slot) {
        match (state.branch(slot), self.configuration.kind(slot)) {
            (Branch::Working, Kind::ReadOnly) => {
                state.set_branch(slot, Branch::ReadOnly);
                state.history.voted = state.history.voted.with(slot);
                state.network.tell(OfBranch::VoteReadOnly, slot);
            }
            (Branch::Working, Kind::Service | Kind::Database) => {
                state.set_branch(slot, Branch::Preparing);
                if self.makes(Mistake::VotesBeforeDurable) {
                    state.network.tell(OfBranch::VoteCommit, slot);
                }
            }
            (Branch::Prepared, _) => state.network.tell(OfBranch::VoteCommit, slot),
            (
                Branch::Preparing
                | Branch::Committing
                | Branch::RollingBack
                | Branch::Committed
                | Branch::RolledBack
                | Branch::ReadOnly,
                _,
            ) => state.network.tell(OfBranch::VoteRollback, slot),
        }
    }

    /// Rolls back instead of preparing. A database reports that with a tag and without an error (P6).
    pub(crate) fn refuse(&self, state: &mut State, slot: Slot) {
        if state.branch(slot) == Branch::Working {
            state.set_branch(slot, Branch::RolledBack);
            state.network.tell(OfBranch::VoteRollback, slot);
        }
    }

    pub(crate) fn refuse_one_phase(&self, state: &mut State) {
        state.set_branch(Slot(0), Branch::RolledBack);
        state.network.say(OfWhole::OnePhaseRolledBack);
    }

    fn commit(&self, state: &mut State, slot: Slot) {
        match (state.branch(slot), self.configuration.kind(slot)) {
            (Branch::Prepared, _) => {
                state.set_branch(slot, Branch::Committing);
                if self.makes(Mistake::AcknowledgesBeforeDurable) {
                    state.network.tell(OfBranch::DoneCommit, slot);
                }
            }
            (Branch::Committed, _) => state.network.tell(OfBranch::DoneCommit, slot),
            // There is no marker row, so somebody else has rolled the branch back (P7).
            (Branch::Working | Branch::RolledBack | Branch::ReadOnly, Kind::Database) => {
                state.history.hazard = true;
                state.network.tell(OfBranch::DoneCommit, slot);
            }
            // A branch that is not known has ended as it was told (`branch 3`).
            (Branch::RolledBack | Branch::ReadOnly, Kind::Service | Kind::ReadOnly) => {
                state.network.tell(OfBranch::DoneCommit, slot);
            }
            // A branch that is not prepared refuses, and is asked again. A branch that is writing does not answer yet.
            (Branch::Working | Branch::Preparing | Branch::Committing | Branch::RollingBack, _) => {}
        }
    }

    /// The appended record is durable now, so the branch may answer.
    pub(crate) fn sync_branch(&self, state: &mut State, slot: Slot) {
        match state.branch(slot) {
            Branch::Preparing => {
                state.set_branch(slot, Branch::Prepared);
                state.history.voted = state.history.voted.with(slot);
                state.network.tell(OfBranch::VoteCommit, slot);
            }
            Branch::Committing if self.configuration.one_phase => {
                state.set_branch(slot, Branch::Committed);
                state.network.say(OfWhole::OnePhaseCommitted);
            }
            Branch::Committing => {
                state.set_branch(slot, Branch::Committed);
                state.network.tell(OfBranch::DoneCommit, slot);
            }
            Branch::RollingBack => {
                state.set_branch(slot, Branch::RolledBack);
                state.network.tell(OfBranch::DoneRollback, slot);
            }
            Branch::Working | Branch::Prepared | Branch::Committed | Branch::RolledBack | Branch::ReadOnly => {}
        }
    }

    /// Writes the work and the commit in one entry (`branch 4`). If the branch has ended, the resource does not know how: there
    /// are no tombstones (P1).
    pub(crate) fn commit_one_phase(&self, state: &mut State, slot: Slot) {
        match state.branch(slot) {
            Branch::Working => {
                state.set_branch(slot, Branch::Committing);
                state.history.voted = state.history.voted.with(slot);
            }
            Branch::Committed | Branch::RolledBack => state.network.say(OfWhole::OnePhaseNotKnown),
            Branch::Preparing | Branch::Prepared | Branch::Committing | Branch::RollingBack | Branch::ReadOnly => {}
        }
    }

    /// Whether the message is a vote for the client. Databases vote to the client, services to the coordinator.
    pub(crate) fn votes_to_client(&self, message: Message) -> bool {
        let vote = |word| matches!(word, OfBranch::VoteCommit | OfBranch::VoteReadOnly | OfBranch::VoteRollback);
        matches!(message, Message::Of(word, slot) if vote(word) && self.configuration.kind(slot) == Kind::Database)
    }
}

/// Rolls a branch back. For a branch that is not known this counts as done (P7). A database does not find a branch whose backend
/// still works on PREPARE. The sweep rolls that one back later (P8).
fn roll_back(state: &mut State, slot: Slot) {
    match state.branch(slot) {
        Branch::Prepared => state.set_branch(slot, Branch::RollingBack),
        Branch::Working => {
            state.set_branch(slot, Branch::RolledBack);
            state.network.tell(OfBranch::DoneRollback, slot);
        }
        Branch::Committed | Branch::RolledBack | Branch::ReadOnly => state.network.tell(OfBranch::DoneRollback, slot),
        Branch::Preparing | Branch::Committing | Branch::RollingBack => {}
    }
}

/// Rolls back a branch that is not prepared, without being told to.
pub(crate) fn abandon(state: &mut State, slot: Slot) {
    if state.branch(slot) == Branch::Working {
        state.set_branch(slot, Branch::RolledBack);
    }
}

/// The state of a branch after a crash. `kept`: whether a write that was not synced has survived.
pub(crate) fn crashed(branch: Branch, one_phase: bool, kept: bool) -> Branch {
    match (branch, kept) {
        (Branch::Working, _) | (Branch::Preparing, false) | (Branch::RollingBack, true) => Branch::RolledBack,
        (Branch::Committing, false) if one_phase => Branch::RolledBack,
        (Branch::Preparing, true) | (Branch::Committing | Branch::RollingBack, false) => Branch::Prepared,
        (Branch::Committing, true) => Branch::Committed,
        (Branch::Prepared | Branch::Committed | Branch::RolledBack | Branch::ReadOnly, _) => branch,
    }
}
