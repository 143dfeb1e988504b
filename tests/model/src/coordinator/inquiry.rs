//! Answers to two questions (P20): what must a prepared branch do, and how did a transaction end? The sweep is the first
//! question, asked by the coordinator itself (P8). A leader judges the findings of a scan when they arrive, and only after its
//! `BeginEpoch` was applied.

use super::ending::{phase_two, told};
use crate::state::{Command, Mode, OfBranch, OfWhole, Phase, Record, Slot, State};
use crate::{Mistake, Protocol};

impl Protocol {
    /// A branch waits if its transaction is live, or still has an open record. If the transaction has ended, the branch is told
    /// its outcome. If there is no record, it is presumed rolled back.
    pub(super) fn asked_about(&self, state: &mut State, slot: Slot) {
        let undecided = matches!(state.coordinator.phase, Phase::Active | Phase::Preparing | Phase::Deciding);
        if undecided && self.makes(Mistake::SweepsLiveBranches) {
            state.history.decided_rolled_back = true;
            return state.network.tell(OfBranch::Rollback, slot);
        }
        if state.coordinator.phase != Phase::Gone {
            return;
        }
        match state.log.record {
            Record::None => {
                state.history.decided_rolled_back = true;
                state.network.tell(OfBranch::Rollback, slot);
            }
            Record::Delegated if self.makes(Mistake::PresumesDelegatedRolledBack) => {
                state.history.decided_rolled_back = true;
                state.network.tell(OfBranch::Rollback, slot);
            }
            Record::Delegated | Record::Decided { .. } => {}
            Record::Ended(outcome) => state.network.tell(phase_two(outcome), slot),
            // A transaction is forgotten only after its branches have acknowledged. So this answer does not end any branch.
            Record::Forgotten => state.network.tell(OfBranch::Rollback, slot),
        }
    }

    pub(super) fn outcome_asked(&self, state: &mut State) {
        match (state.coordinator.phase, state.log.record) {
            (Phase::Gone, Record::None) if self.configuration.one_phase => state.network.say(OfWhole::ToldUnknown),
            (Phase::Gone, Record::None) => {
                state.history.decided_rolled_back = true;
                state.network.say(OfWhole::ToldRolledBack);
            }
            (Phase::Gone | Phase::Ending, Record::Decided { outcome, .. } | Record::Ended(outcome)) => {
                state.network.say(told(outcome));
            }
            (Phase::Gone, Record::Forgotten) if self.makes(Mistake::TellsRolledBackBelowHorizon) => {
                state.network.say(OfWhole::ToldRolledBack);
            }
            (Phase::Gone, Record::Forgotten) => state.network.say(OfWhole::ToldForgotten),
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
