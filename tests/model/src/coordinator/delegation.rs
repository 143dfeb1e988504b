//! Delegated transactions, which the last resource's marker row decides (P11). If the client does not report the
//! result, the coordinator queries the database with a statement that also fences out a late commit (P12).

use crate::state::{Command, FIRST_EPOCH, Mode, Outcome, Phase, State, TransactionMessage};
use crate::{Mutant, Protocol};

impl Protocol {
    /// The record `Delegated` is durable, so the client may go (`marker 5`).
    pub(super) fn delegated(&self, state: &mut State) {
        state.coordinator.phase = Phase::Delegated;
        state.network.send_global(TransactionMessage::Go);
    }

    /// The client is uncertain, silent or gone.
    pub(crate) fn silent(&self, state: &mut State) {
        if state.coordinator.mode != Mode::Leading || state.coordinator.phase != Phase::Delegated {
            return;
        }
        if self.has_mutant(Mutant::TakesSilenceForRollback) {
            self.conclude(state, Outcome::RolledBack);
        } else {
            self.doubt(state);
        }
    }

    pub(super) fn doubt(&self, state: &mut State) {
        state.coordinator.phase = Phase::InDoubt;
        state.network.send_global(TransactionMessage::Fence);
    }

    /// A report counts only in the leadership in which the transaction began. Later leaderships have lost the session of its
    /// client (P11). There the coordinator asks for the row, and then tells the client the outcome.
    pub(crate) fn reported_committed(&self, state: &mut State) {
        match state.coordinator.phase {
            Phase::Delegated | Phase::InDoubt if state.coordinator.leadership != FIRST_EPOCH => {}
            Phase::Delegated | Phase::InDoubt => self.conclude(state, Outcome::Committed),
            Phase::Active
            | Phase::Preparing
            | Phase::Deciding
            | Phase::Delegating
            | Phase::Concluding
            | Phase::Ending
            | Phase::OnePhase
            | Phase::Gone => self.compare(state, Outcome::Committed),
        }
    }

    pub(super) fn fenced(&self, state: &mut State, outcome: Outcome) {
        if state.coordinator.phase == Phase::InDoubt {
            self.conclude(state, outcome);
        } else {
            self.compare(state, outcome);
        }
    }

    pub(super) fn conclude(&self, state: &mut State, outcome: Outcome) {
        state.coordinator.phase = Phase::Concluding;
        self.propose(state, Command::Conclude(outcome));
    }

    /// Notes a hazard if the row or the report contradicts the record (P12).
    fn compare(&self, state: &mut State, outcome: Outcome) {
        if state.log.record.outcome().is_some_and(|recorded| recorded != outcome) {
            state.history.hazard = true;
        }
    }
}
