//! Explores every state of the keyed queue, with and without its mutants.

use std::collections::BTreeSet;

use handfast_model::keys::{Keys, KeysMutant};
use stateright::{Checker, HasDiscoveries, Model};

#[test]
fn a_keyed_queue_keeps_every_property() {
    let checker = Keys { mutant: None }.checker().spawn_bfs().join();
    checker.assert_properties();
    assert_eq!(checker.unique_state_count(), 249_741, "if the model has changed, update this number");
}

#[test]
fn every_mutant_is_found_by_its_property() {
    for (mutant, expected) in KeysMutant::ALL {
        let found_expected = HasDiscoveries::AnyOf(BTreeSet::from([expected]));
        let checker = Keys { mutant: Some(mutant) }.checker().finish_when(found_expected).spawn_bfs().join();
        let steps = checker.discovery(expected).map(|path| path.into_actions());
        println!("{mutant:?}: \"{expected}\" after {steps:?}");
        assert!(steps.is_some(), "{mutant:?} is not found");
    }
}
