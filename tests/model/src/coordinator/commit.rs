//! How the coordinator reaches a decision: it collects votes and writes one log entry (`one-log 4`, `standalone 4` and
//! `5`, `marker 4`), or lets a single branch commit in one phase (`branch 4`).

use crate::state::{BranchMessage, Command, Mode, Outcome, Phase, Slot, Stage, State, TransactionMessage};
use crate::{Kind, Mutant, Protocol};

impl Protocol {
    /// Begins the commit of an active transaction. If the transaction is over, the client is told its outcome, and nothing is
    /// created (P5).
    pub(crate) fn on_commit_request(&self, state: &mut State) {
        if state.coordinator.phase != Phase::Active {
            return self.on_outcome_request(state);
        }
        if self.configuration.one_phase {
            state.coordinator.phase = Phase::OnePhase;
            return state.network.send_global(TransactionMessage::CommitOnePhase);
        }
        state.coordinator.phase = Phase::Preparing;
        for slot in self.configuration.slots().iter() {
            match self.configuration.kind(slot) {
                // The client asks for the commit only when its databases are prepared.
                Kind::Database => state.set_stage(slot, Stage::Prepared),
                Kind::Service | Kind::ReadOnly => {
                    state.set_stage(slot, Stage::Preparing);
                    state.network.send_branch(BranchMessage::Prepare, slot);
                }
            }
        }
        self.decide_if_prepared(state);
    }

    /// Takes a vote. A vote that comes too late is treated like the question of a branch in doubt.
    pub(super) fn voted(&self, state: &mut State, slot: Slot, stage: Stage) {
        let waited_for = state.coordinator.phase == Phase::Preparing && state.stage(slot) == Stage::Preparing;
        if waited_for {
            state.set_stage(slot, stage);
            self.decide_if_prepared(state);
        } else if stage == Stage::Prepared {
            self.on_in_doubt_query(state, slot);
        }
    }

    pub(super) fn refused(&self, state: &mut State, slot: Slot) {
        if state.coordinator.phase == Phase::Preparing && state.stage(slot) == Stage::Preparing {
            self.roll_back(state);
        }
    }

    fn decide_if_prepared(&self, state: &mut State) {
        let voted = |slot: Slot| matches!(state.stage(slot), Stage::Prepared | Stage::ReadOnly);
        let mut slots = self.configuration.slots().iter();
        let prepared = if self.has_mutant(Mutant::CommitsBeforeAllVotes) { slots.any(voted) } else { slots.all(voted) };
        if !prepared {
            return;
        }
        if self.configuration.last {
            state.coordinator.phase = Phase::Delegating;
            self.propose(state, Command::Delegate);
            if self.has_mutant(Mutant::SendsGoBeforeDelegated) {
                state.network.send_global(TransactionMessage::Go);
            }
        } else {
            state.coordinator.phase = Phase::Deciding;
            self.propose(state, Command::Decide);
            if self.has_mutant(Mutant::AnswersBeforeDecided) {
                state.network.send_global(TransactionMessage::OutcomeCommitted);
            }
        }
    }

    /// Rolls back a transaction whose time is up, as long as it is active or waits for votes (D6). Nothing is decided yet.
    pub(crate) fn deadline(&self, state: &mut State) {
        let waits = matches!(state.coordinator.phase, Phase::Active | Phase::Preparing);
        if state.coordinator.mode == Mode::Leading && waits {
            self.roll_back(state);
        }
    }

    /// Rolls back at the client's request. If the transaction is delegated, the log has to record that.
    pub(super) fn on_rollback_request(&self, state: &mut State) {
        match state.coordinator.phase {
            Phase::Active => self.roll_back(state),
            Phase::Delegated => self.conclude(state, Outcome::RolledBack),
            _ => {}
        }
    }

    /// Rolls back without a record (D4). A branch that has not voted yet is rolled back when its vote comes, or by the sweep
    /// (P8).
    pub(super) fn roll_back(&self, state: &mut State) {
        for slot in self.configuration.slots().iter() {
            match state.stage(slot) {
                Stage::Enlisted | Stage::Prepared => state.network.send_branch(BranchMessage::Rollback, slot),
                Stage::Preparing | Stage::ReadOnly => {}
            }
        }
        state.history.decided_rolled_back = true;
        state.coordinator.is_lost(Mode::Leading);
        state.network.send_global(TransactionMessage::OutcomeRolledBack);
    }

    /// Handles the result of a one-phase commit. If the resource does not know the branch, it may have either committed
    /// or lost it. The coordinator has no record and the resource no tombstone (P1), so the client is told that the
    /// outcome is unknown.
    pub(super) fn one_phase_ended(&self, state: &mut State, outcome: Option<Outcome>) {
        if state.coordinator.phase != Phase::OnePhase {
            return;
        }
        state.coordinator.is_lost(Mode::Leading);
        match outcome {
            Some(Outcome::Committed) => {
                state.history.decided_committed = true;
                state.network.send_global(TransactionMessage::OutcomeCommitted);
            }
            Some(Outcome::RolledBack) => {
                state.history.decided_rolled_back = true;
                state.network.send_global(TransactionMessage::OutcomeRolledBack);
            }
            None if self.has_mutant(Mutant::TakesNotKnownForCommitted) => {
                state.network.send_global(TransactionMessage::OutcomeCommitted)
            }
            None => state.network.send_global(TransactionMessage::OutcomeUnknown),
        }
    }
}
