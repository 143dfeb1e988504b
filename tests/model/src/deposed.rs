//! A stale leader that does not know it was deposed, because it is partitioned or slow to apply the log. It keeps
//! serving from its old record until it finds out, and its proposals carry its old epoch (P2).
//!
//! It runs the same code as the current leader, by temporarily taking that leader's place in the state.

use crate::Protocol;
use crate::action::DeposedStep;
use crate::state::{Command, Deposed, Mode, Phase, Record, State};

/// The old leader stays in the state and may go on.
pub(crate) fn depose(state: &mut State) {
    if state.coordinator.mode == Mode::Leading {
        state.deposed = Some(Deposed { coordinator: state.coordinator, record: state.log.record });
    }
}

impl Protocol {
    pub(crate) fn act_deposed(&self, state: &mut State, step: DeposedStep) {
        let Some(Deposed { coordinator, record }) = state.deposed.filter(|_| step != DeposedStep::Learns) else {
            state.deposed = None;
            return;
        };
        let successor = (state.coordinator, state.log.record);
        (state.coordinator, state.log.record) = (coordinator, record);
        match step {
            DeposedStep::Receives(message) => self.coordinator_receives(state, message),
            DeposedStep::LetsTimePass => {
                self.deadline(state);
                self.silent(state);
            }
            DeposedStep::Retries => self.coordinator_retries(state),
            DeposedStep::CatchesUp => self.catch_up(state, successor.1),
            DeposedStep::Learns => unreachable!("it ended above"),
        }
        state.deposed = Some(Deposed { coordinator: state.coordinator, record: state.log.record });
        (state.coordinator, state.log.record) = successor;
    }

    /// The deposed leader applies an own entry late. That entry stands in the log before the successor's `BeginEpoch`.
    fn catch_up(&self, state: &mut State, known_to_successor: Record) {
        match (state.coordinator.phase, known_to_successor) {
            (Phase::Delegating, known) if known != Record::None => {
                state.log.record = Record::Delegated;
                self.applied(state, Command::Delegate, true);
            }
            (Phase::Deciding, known) if known.is_committed() => {
                state.log.record = known;
                self.applied(state, Command::Decide, true);
            }
            _ => {}
        }
    }
}
