//! A branch at a two-phase resource: a queue manager or a database. The branch votes once its prepare record is synced,
//! applies the decision, acknowledges once that is synced, and is then forgotten (P1). A database keeps the marker row,
//! which shows whether a missing branch committed (P7).

use crate::state::{Branch, BranchMessage, Message, Slot, State, TransactionMessage};
use crate::{Kind, Mutant, Protocol};

impl Protocol {
    pub(crate) fn branch_receives(&self, state: &mut State, kind: BranchMessage, slot: Slot) {
        match kind {
            BranchMessage::Prepare => self.prepare(state, slot),
            BranchMessage::Commit => self.commit(state, slot),
            BranchMessage::Rollback => roll_back(state, slot),
            BranchMessage::VoteCommit
            | BranchMessage::VoteReadOnly
            | BranchMessage::VoteRollback
            | BranchMessage::DoneCommit
            | BranchMessage::DoneRollback
            | BranchMessage::InDoubt => unreachable!("{kind:?} is for who asked"),
        }
    }

    /// A branch that the resource does not know votes to roll back and is not created (P5).
    fn prepare(&self, state: &mut State, slot: Slot) {
        match (state.branch(slot), self.configuration.kind(slot)) {
            (Branch::Working, Kind::ReadOnly) => {
                state.set_branch(slot, Branch::ReadOnly);
                state.history.voted = state.history.voted.with(slot);
                state.network.send_branch(BranchMessage::VoteReadOnly, slot);
            }
            (Branch::Working, Kind::Service | Kind::Database) => {
                state.set_branch(slot, Branch::Preparing);
                if self.has_mutant(Mutant::VotesBeforeDurable) {
                    state.network.send_branch(BranchMessage::VoteCommit, slot);
                }
            }
            (Branch::Prepared, _) => state.network.send_branch(BranchMessage::VoteCommit, slot),
            (
                Branch::Preparing
                | Branch::Committing
                | Branch::RollingBack
                | Branch::Committed
                | Branch::RolledBack
                | Branch::ReadOnly,
                _,
            ) => state.network.send_branch(BranchMessage::VoteRollback, slot),
        }
    }

    /// Rolls back instead of preparing. A database reports that with a tag and without an error (P6).
    pub(crate) fn refuse(&self, state: &mut State, slot: Slot) {
        if state.branch(slot) == Branch::Working {
            state.set_branch(slot, Branch::RolledBack);
            state.network.send_branch(BranchMessage::VoteRollback, slot);
        }
    }

    pub(crate) fn refuse_one_phase(&self, state: &mut State) {
        state.set_branch(Slot(0), Branch::RolledBack);
        state.network.send_global(TransactionMessage::OnePhaseRolledBack);
    }

    fn commit(&self, state: &mut State, slot: Slot) {
        match (state.branch(slot), self.configuration.kind(slot)) {
            (Branch::Prepared, _) => {
                state.set_branch(slot, Branch::Committing);
                if self.has_mutant(Mutant::AcknowledgesBeforeDurable) {
                    state.network.send_branch(BranchMessage::DoneCommit, slot);
                }
            }
            (Branch::Committed, _) => state.network.send_branch(BranchMessage::DoneCommit, slot),
            // There is no marker row, so the branch was rolled back externally (P7).
            (Branch::Working | Branch::RolledBack | Branch::ReadOnly, Kind::Database) => {
                state.history.hazard = true;
                state.network.send_branch(BranchMessage::DoneCommit, slot);
            }
            // A branch that is not known has ended as it was told (`branch 3`).
            (Branch::RolledBack | Branch::ReadOnly, Kind::Service | Kind::ReadOnly) => {
                state.network.send_branch(BranchMessage::DoneCommit, slot);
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
                state.network.send_branch(BranchMessage::VoteCommit, slot);
            }
            Branch::Committing if self.configuration.one_phase => {
                state.set_branch(slot, Branch::Committed);
                state.network.send_global(TransactionMessage::OnePhaseCommitted);
            }
            Branch::Committing => {
                state.set_branch(slot, Branch::Committed);
                state.network.send_branch(BranchMessage::DoneCommit, slot);
            }
            Branch::RollingBack => {
                state.set_branch(slot, Branch::RolledBack);
                state.network.send_branch(BranchMessage::DoneRollback, slot);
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
            Branch::Committed | Branch::RolledBack => state.network.send_global(TransactionMessage::OnePhaseNotKnown),
            Branch::Preparing | Branch::Prepared | Branch::Committing | Branch::RollingBack | Branch::ReadOnly => {}
        }
    }

    /// Whether the message is a vote for the client. Databases vote to the client, services to the coordinator.
    pub(crate) fn votes_to_client(&self, message: Message) -> bool {
        let vote = |kind| {
            matches!(kind, BranchMessage::VoteCommit | BranchMessage::VoteReadOnly | BranchMessage::VoteRollback)
        };
        matches!(message, Message::Of(kind, slot) if vote(kind) && self.configuration.kind(slot) == Kind::Database)
    }
}

/// Rolls a branch back. For a branch that is not known this counts as done (P7). A database does not find a branch whose backend
/// still works on PREPARE. The sweep rolls that one back later (P8).
fn roll_back(state: &mut State, slot: Slot) {
    match state.branch(slot) {
        Branch::Prepared => state.set_branch(slot, Branch::RollingBack),
        Branch::Working => {
            state.set_branch(slot, Branch::RolledBack);
            state.network.send_branch(BranchMessage::DoneRollback, slot);
        }
        Branch::Committed | Branch::RolledBack | Branch::ReadOnly => {
            state.network.send_branch(BranchMessage::DoneRollback, slot)
        }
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
