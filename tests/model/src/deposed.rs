//! A leader that was deposed and does not know it, because it is cut off or slow to apply its successor's log. It goes on with
//! the record that it knew. It answers questions, lets time pass, and sooner or later learns of its end. Its proposals carry its
//! own epoch (P2).
//!
//! It uses the same code as its successor: during a step it takes the successor's place in the state.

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
            DeposedStep::Hears(message) => self.coordinator_hears(state, message),
            DeposedStep::LetsTimePass => {
                self.deadline(state);
                self.silent(state);
            }
            DeposedStep::AsksAgain => self.coordinator_asks_again(state),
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
