//! Phase two: the coordinator resends the decision to each branch until it is acknowledged, and keeps the record until
//! then (`one-log 6` and `7`, `standalone 6` and `7`).

use crate::state::{BranchMessage, Command, Mode, Outcome, Phase, Record, Slot, State, TransactionMessage};
use crate::{Kind, Protocol};

impl Protocol {
    pub(super) fn end(&self, state: &mut State) {
        state.coordinator.phase = Phase::Ending;
        self.tell(state);
        self.answer_if_ended(state);
    }

    pub(super) fn tell(&self, state: &mut State) {
        let Record::Decided { outcome, open } = state.log.record else { return };
        for slot in open.iter() {
            state.network.send_branch(phase_two(outcome), slot);
        }
    }

    pub(super) fn done(&self, state: &mut State, slot: Slot, told: Outcome) {
        let Record::Decided { outcome, open } = state.log.record else { return };
        if state.coordinator.phase == Phase::Ending && outcome == told && open.has(slot) {
            self.propose(state, Command::Acknowledge(slot));
        }
    }

    pub(super) fn acknowledged(&self, state: &mut State) {
        self.answer_if_ended(state);
    }

    /// Tells the client the outcome when all services have acknowledged, so that the client finds the committed work there (P19).
    /// It does not wait for databases.
    fn answer_if_ended(&self, state: &mut State) {
        let open_at_services = match state.log.record {
            Record::Decided { open, .. } => open.iter().any(|slot| self.configuration.kind(slot) != Kind::Database),
            Record::None | Record::Delegated | Record::Ended(_) | Record::Forgotten => false,
        };
        if let Some(outcome) = state.log.record.outcome().filter(|_| !open_at_services) {
            state.network.send_global(told(outcome));
        }
        if !matches!(state.log.record, Record::Decided { .. }) {
            state.coordinator.is_lost(Mode::Leading);
        }
    }
}

pub(super) fn phase_two(outcome: Outcome) -> BranchMessage {
    match outcome {
        Outcome::Committed => BranchMessage::Commit,
        Outcome::RolledBack => BranchMessage::Rollback,
    }
}

pub(super) fn told(outcome: Outcome) -> TransactionMessage {
    match outcome {
        Outcome::Committed => TransactionMessage::OutcomeCommitted,
        Outcome::RolledBack => TransactionMessage::OutcomeRolledBack,
    }
}
