//! Outcome queries from in-doubt branches and from the client (P20). The sweep is modelled as a branch's query (P8). A
//! leader evaluates scan results when they arrive, and only after its `BeginEpoch` is applied.

use super::ending::{phase_two, told};
use crate::state::{BranchMessage, Command, Mode, Phase, Record, Slot, State, TransactionMessage};
use crate::{Mutant, Protocol};

impl Protocol {
    /// A branch waits if its transaction is live, or still has an open record. If the transaction has ended, the branch is told
    /// its outcome. If there is no record, it is presumed rolled back.
    pub(super) fn on_in_doubt_query(&self, state: &mut State, slot: Slot) {
        let undecided = matches!(state.coordinator.phase, Phase::Active | Phase::Preparing | Phase::Deciding);
        if undecided && self.has_mutant(Mutant::SweepsLiveBranches) {
            state.history.decided_rolled_back = true;
            return state.network.send_branch(BranchMessage::Rollback, slot);
        }
        if state.coordinator.phase != Phase::Gone {
            return;
        }
        match state.log.record {
            Record::None => {
                state.history.decided_rolled_back = true;
                state.network.send_branch(BranchMessage::Rollback, slot);
            }
            Record::Delegated if self.has_mutant(Mutant::PresumesDelegatedRolledBack) => {
                state.history.decided_rolled_back = true;
                state.network.send_branch(BranchMessage::Rollback, slot);
            }
            Record::Delegated | Record::Decided { .. } => {}
            Record::Ended(outcome) => state.network.send_branch(phase_two(outcome), slot),
            // A transaction is forgotten only after its branches have acknowledged. So this answer does not end any branch.
            Record::Forgotten => state.network.send_branch(BranchMessage::Rollback, slot),
        }
    }

    pub(super) fn on_outcome_request(&self, state: &mut State) {
        match (state.coordinator.phase, state.log.record) {
            (Phase::Gone, Record::None) if self.configuration.one_phase => {
                state.network.send_global(TransactionMessage::OutcomeUnknown)
            }
            (Phase::Gone, Record::None) => {
                state.history.decided_rolled_back = true;
                state.network.send_global(TransactionMessage::OutcomeRolledBack);
            }
            (Phase::Gone | Phase::Ending, Record::Decided { outcome, .. } | Record::Ended(outcome)) => {
                state.network.send_global(told(outcome));
            }
            (Phase::Gone, Record::Forgotten) if self.has_mutant(Mutant::TellsRolledBackBelowHorizon) => {
                state.network.send_global(TransactionMessage::OutcomeRolledBack);
            }
            (Phase::Gone, Record::Forgotten) => state.network.send_global(TransactionMessage::OutcomeForgotten),
            // The transaction is not decided yet, or in doubt. The client waits.
            _ => {}
        }
    }

    /// Forgets the outcome some time after the end (P20).
    pub(crate) fn forget_outcome(&self, state: &mut State) {
        let ended = matches!(state.log.record, Record::Ended(_));
        if self.configuration.forgets && state.coordinator.mode == Mode::Leading && ended {
            self.propose(state, Command::ForgetOutcome);
        }
    }
}
