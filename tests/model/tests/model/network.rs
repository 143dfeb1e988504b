//! The model's network never drops a message from its set, which keeps the state space small. This test compares it
//! with a network that does: the parties must reach the same states, and every property must still hold.

use std::collections::HashSet;

use handfast_model::state::{Network, State};
use handfast_model::{Configuration, Protocol, configurations};
use stateright::{Expectation, Model};

#[test]
fn a_network_that_loses_leads_nowhere_else() {
    for configuration in configurations::ALL.into_iter().filter(has_one_resource) {
        let protocol = Protocol::new(Configuration { crashes: 1, leader_changes: 0, forgets: false, ..configuration });
        let remembering = reached(&protocol, |_| Vec::new());
        let losing = reached(&protocol, with_one_message_less);
        println!(
            "{:<12}{:>7} states, and {:>7} where messages are lost",
            configuration.name,
            remembering.len(),
            losing.len()
        );
        assert_eq!(parties(&remembering), parties(&losing), "{}", configuration.name);
        for property in protocol.properties().iter().filter(|property| property.expectation == Expectation::Always) {
            let broken = losing.iter().find(|state| !(property.condition)(&protocol, state));
            assert_eq!(broken, None, "{}: not so: {}", configuration.name, property.name);
        }
    }
}

/// Whether there is one resource, not counting the queues in the coordinator's own log.
fn has_one_resource(configuration: &Configuration) -> bool {
    configuration.branches.len() + usize::from(configuration.last) == 1
}

fn reached(protocol: &Protocol, lost: fn(&State) -> Vec<State>) -> HashSet<State> {
    let mut pending = protocol.init_states();
    let mut reached: HashSet<State> = pending.iter().copied().collect();
    while let Some(state) = pending.pop() {
        let next = protocol.next_states(&state).into_iter().chain(lost(&state));
        pending.extend(next.filter(|state| reached.insert(*state)));
    }
    reached
}

fn with_one_message_less(state: &State) -> Vec<State> {
    let without = |message| {
        let mut network = state.network;
        network.remove(message);
        State { network, ..*state }
    };
    state.network.iter().map(without).collect()
}

/// The states of the parties, without the messages in flight.
fn parties(states: &HashSet<State>) -> HashSet<State> {
    states.iter().map(|state| State { network: Network::default(), ..*state }).collect()
}
