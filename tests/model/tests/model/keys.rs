//! Explores every state of the keyed queue, with and without its mutants.

use handfast_model::keys::{Keys, KeysMutant};
use stateright::{Checker, Model};

use crate::exploration::assert_violates;

#[test]
fn a_keyed_queue_keeps_every_property() {
    let checker = Keys { mutant: None }.checker().spawn_bfs().join();
    checker.assert_properties();
    assert_eq!(checker.unique_state_count(), 249_741, "if the model has changed, update this number");
}

#[test]
fn every_mutant_is_found_by_its_property() {
    for (mutant, expected) in KeysMutant::ALL {
        assert_violates(Keys { mutant: Some(mutant) }, expected, mutant);
    }
}
