//! The coordinator, with presumed abort, a delegated last resource and one-phase commit. It leads as soon as its `BeginEpoch` is
//! applied (P2). Everything here except the log is volatile.

mod commit;
mod delegation;
mod ending;
mod inquiry;

use crate::state::{
    BranchMessage, Command, Coordinator, Entry, FIRST_EPOCH, Message, Mode, Outcome, Phase, Record, SLOTS_MAX, Stage,
    State, TransactionMessage,
};
use crate::{Mutant, Protocol};

impl Coordinator {
    /// The first leadership, in which the transaction is active.
    pub(crate) fn of_first_epoch() -> Coordinator {
        Coordinator {
            mode: Mode::Leading,
            leadership: FIRST_EPOCH,
            phase: Phase::Active,
            stages: [Stage::Enlisted; SLOTS_MAX as usize],
        }
    }

    /// Resets the coordinator after a crash, or at the end of a leadership or a transaction.
    pub(crate) fn is_lost(&mut self, mode: Mode) {
        let leadership = self.leadership;
        *self = Coordinator { mode, leadership, phase: Phase::Gone, stages: [Stage::Enlisted; SLOTS_MAX as usize] };
    }
}

impl Protocol {
    /// Asks to lead, in a new epoch.
    pub(crate) fn stand_for_leader(&self, state: &mut State) {
        state.coordinator.is_lost(Mode::Electing);
        state.coordinator.leadership.0 += 1;
        self.propose(state, Command::BeginEpoch);
    }

    /// Begins to lead, and continues with a transaction that earlier epochs left open.
    pub(crate) fn lead(&self, state: &mut State) {
        state.coordinator.mode = Mode::Leading;
        if self.has_mutant(Mutant::ProposesAgainInNewEpoch) {
            let before: Vec<Entry> = state.log.proposals().collect();
            before.iter().for_each(|entry| self.propose(state, entry.command));
        }
        match state.log.record {
            Record::Delegated if self.has_mutant(Mutant::PresumesDelegatedRolledBack) => {}
            Record::Delegated => self.doubt(state),
            Record::Decided { .. } => self.end(state),
            Record::None | Record::Ended(_) | Record::Forgotten => {}
        }
    }

    pub(crate) fn propose(&self, state: &mut State, command: Command) {
        state.log.propose(Entry { epoch: state.coordinator.leadership, command });
    }

    /// Reacts when a command of its own was applied or refused.
    pub(crate) fn applied(&self, state: &mut State, command: Command, done: bool) {
        match (command, state.coordinator.phase) {
            (Command::Decide, Phase::Deciding) | (Command::Delegate, Phase::Delegating) if !done => {
                self.roll_back(state)
            }
            (Command::Decide, Phase::Deciding) | (Command::Conclude(_), Phase::Concluding) => self.end(state),
            (Command::Delegate, Phase::Delegating) => self.delegated(state),
            (Command::Acknowledge(_), Phase::Ending) => self.acknowledged(state),
            _ => {}
        }
    }

    /// Whether the coordinator takes messages. It does not before its epoch has begun (P2).
    pub(crate) fn coordinator_accepts(&self, state: &State, message: Message) -> bool {
        match state.coordinator.mode {
            Mode::Leading => true,
            Mode::Electing => {
                self.has_mutant(Mutant::ServesBeforeEpoch) && matches!(message, Message::Of(BranchMessage::InDoubt, _))
            }
            Mode::Down => false,
        }
    }

    pub(crate) fn coordinator_receives(&self, state: &mut State, message: Message) {
        match message {
            Message::Of(BranchMessage::VoteCommit, slot) => self.voted(state, slot, Stage::Prepared),
            Message::Of(BranchMessage::VoteReadOnly, slot) => self.voted(state, slot, Stage::ReadOnly),
            Message::Of(BranchMessage::VoteRollback, slot) => self.refused(state, slot),
            Message::Of(BranchMessage::DoneCommit, slot) => self.done(state, slot, Outcome::Committed),
            Message::Of(BranchMessage::DoneRollback, slot) => self.done(state, slot, Outcome::RolledBack),
            Message::Of(BranchMessage::InDoubt, slot) => self.on_in_doubt_query(state, slot),
            Message::Whole(TransactionMessage::CommitRequest) => self.on_commit_request(state),
            Message::Whole(TransactionMessage::RollbackRequest) => self.on_rollback_request(state),
            Message::Whole(TransactionMessage::ReportCommitted) => self.reported_committed(state),
            Message::Whole(TransactionMessage::ReportUncertain) => self.silent(state),
            Message::Whole(TransactionMessage::OutcomeRequest) => self.on_outcome_request(state),
            Message::Whole(TransactionMessage::FencedCommitted) => self.fenced(state, Outcome::Committed),
            Message::Whole(TransactionMessage::FencedRolledBack) => self.fenced(state, Outcome::RolledBack),
            Message::Whole(TransactionMessage::OnePhaseCommitted) => {
                self.one_phase_ended(state, Some(Outcome::Committed))
            }
            Message::Whole(TransactionMessage::OnePhaseRolledBack) => {
                self.one_phase_ended(state, Some(Outcome::RolledBack))
            }
            Message::Whole(TransactionMessage::OnePhaseNotKnown) => self.one_phase_ended(state, None),
            Message::Of(BranchMessage::Prepare | BranchMessage::Commit | BranchMessage::Rollback, _)
            | Message::Whole(_) => {
                unreachable!("{message:?} is for another party")
            }
        }
    }

    /// Repeats the question or order that has no answer yet.
    pub(crate) fn coordinator_retries(&self, state: &mut State) {
        if state.coordinator.mode != Mode::Leading || self.has_mutant(Mutant::NeverTellsAgain) {
            return;
        }
        match state.coordinator.phase {
            Phase::InDoubt => state.network.send_global(TransactionMessage::Fence),
            Phase::Ending => self.tell(state),
            Phase::OnePhase => state.network.send_global(TransactionMessage::CommitOnePhase),
            Phase::Active
            | Phase::Preparing
            | Phase::Deciding
            | Phase::Delegating
            | Phase::Delegated
            | Phase::Concluding
            | Phase::Gone => {}
        }
    }
}
