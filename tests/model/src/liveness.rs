//! Checks liveness: once faults stop and all messages are delivered, the transaction ends.
//!
//! Stateright's own liveness check cannot handle cycles, and every retry is a cycle. So from each state this module
//! makes two fair runs that must both end: one loses all earlier messages and the other delivers them all. Partial
//! deliveries lead to other reachable states, which are checked in the same way.

use stateright::Model;

use crate::Protocol;
use crate::action::Action;
use crate::state::{Branch, Client, Mode, Network, Phase, Record, Row, State};

/// In each round every possible step is taken once.
const ROUNDS_MAX: usize = 40;

impl Protocol {
    /// Whether nothing but a fault can change the state, once all messages in flight are lost.
    pub(crate) fn is_quiet(&self, state: &State) -> bool {
        let silent = silenced(state);
        let mut actions = Vec::new();
        self.actions(&silent, &mut actions);
        actions.into_iter().filter(|action| !action.is_fault()).all(|action| self.next_state(&silent, action).is_none())
    }

    /// Whether no party is in doubt or waiting, and no work remains.
    pub(crate) fn has_ended(&self, state: &State) -> bool {
        let branch = |branch: Branch| matches!(branch, Branch::Committed | Branch::RolledBack | Branch::ReadOnly);
        let record = matches!(state.log.record, Record::None | Record::Ended(_) | Record::Forgotten);
        let row = matches!(state.last.row, Row::Absent | Row::Durable(_));
        record
            && row
            && state.client == Client::Ended
            && state.coordinator.mode == Mode::Leading
            && state.coordinator.phase == Phase::Gone
            && state.deposed.is_none()
            && state.down.is_empty()
            && !state.last_is_down
            && state.log.is_idle()
            && self.configuration.slots().iter().all(|slot| branch(state.branch(slot)))
    }

    pub(crate) fn settles(&self, state: &State) -> bool {
        self.ends(silenced(state)) && self.ends(*state)
    }

    /// Whether one fair run ends. Every message arrives once in it.
    fn ends(&self, mut calm: State) -> bool {
        let mut actions = Vec::new();
        for _ in 0..ROUNDS_MAX {
            if self.has_ended(&calm) && calm.network.is_empty() {
                return true;
            }
            actions.clear();
            self.actions(&calm, &mut actions);
            for action in actions.iter().filter(|action| !action.is_fault()) {
                self.go_on(&mut calm, *action);
            }
        }
        false
    }

    /// Takes one step. The receiver of a message may have begun to write since the round began. The message then waits for the
    /// next round.
    fn go_on(&self, calm: &mut State, action: Action) {
        if let Action::Deliver(message) = action {
            if !self.accepts(calm, message) {
                return;
            }
            calm.network.remove(message);
        }
        self.act(calm, action);
    }
}

fn silenced(state: &State) -> State {
    State { network: Network::default(), ..*state }
}
