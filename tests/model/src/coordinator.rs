//! The coordinator, with presumed abort, a delegated last resource and one-phase commit. It leads as soon as its `BeginEpoch` is
//! applied (P2). Everything here except the log is volatile.

mod commit;
mod delegation;
mod ending;
mod inquiry;

use crate::state::{
    Command, Coordinator, Entry, FIRST_EPOCH, Message, Mode, OfBranch, OfWhole, Outcome, Phase, Record, SLOTS_MAX,
    Stage, State,
};
use crate::{Mistake, Protocol};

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
        if self.makes(Mistake::ProposesAgainInNewEpoch) {
            let before: Vec<Entry> = state.log.proposals().collect();
            before.iter().for_each(|entry| self.propose(state, entry.command));
        }
        match state.log.record {
            Record::Delegated if self.makes(Mistake::PresumesDelegatedRolledBack) => {}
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
                self.makes(Mistake::ServesBeforeEpoch) && matches!(message, Message::Of(OfBranch::InDoubt, _))
            }
            Mode::Down => false,
        }
    }

    pub(crate) fn coordinator_hears(&self, state: &mut State, message: Message) {
        match message {
            Message::Of(OfBranch::VoteCommit, slot) => self.voted(state, slot, Stage::Prepared),
            Message::Of(OfBranch::VoteReadOnly, slot) => self.voted(state, slot, Stage::ReadOnly),
            Message::Of(OfBranch::VoteRollback, slot) => self.refused(state, slot),
            Message::Of(OfBranch::DoneCommit, slot) => self.done(state, slot, Outcome::Committed),
            Message::Of(OfBranch::DoneRollback, slot) => self.done(state, slot, Outcome::RolledBack),
            Message::Of(OfBranch::InDoubt, slot) => self.asked_about(state, slot),
            Message::Whole(OfWhole::CommitAsked) => self.commit_asked(state),
            Message::Whole(OfWhole::RollbackAsked) => self.rollback_asked(state),
            Message::Whole(OfWhole::ReportCommitted) => self.reported_committed(state),
            Message::Whole(OfWhole::ReportUncertain) => self.silent(state),
            Message::Whole(OfWhole::OutcomeAsked) => self.outcome_asked(state),
            Message::Whole(OfWhole::FencedCommitted) => self.fenced(state, Outcome::Committed),
            Message::Whole(OfWhole::FencedRolledBack) => self.fenced(state, Outcome::RolledBack),
            Message::Whole(OfWhole::OnePhaseCommitted) => self.one_phase_ended(state, Some(Outcome::Committed)),
            Message::Whole(OfWhole::OnePhaseRolledBack) => self.one_phase_ended(state, Some(Outcome::RolledBack)),
            Message::Whole(OfWhole::OnePhaseNotKnown) => self.one_phase_ended(state, None),
            Message::Of(OfBranch::Prepare | OfBranch::Commit | OfBranch::Rollback, _) | Message::Whole(_) => {
                unreachable!("{message:?} is for another party")
            }
        }
    }

    /// Repeats the question or order that has no answer yet.
    pub(crate) fn coordinator_asks_again(&self, state: &mut State) {
        if state.coordinator.mode != Mode::Leading || self.makes(Mistake::NeverTellsAgain) {
            return;
        }
        match state.coordinator.phase {
            Phase::InDoubt => state.network.say(OfWhole::Fence),
            Phase::Ending => self.tell(state),
            Phase::OnePhase => state.network.say(OfWhole::CommitOnePhase),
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
