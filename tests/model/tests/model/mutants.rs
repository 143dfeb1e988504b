//! Checks that each mutant violates the property that is meant to detect it.

use std::collections::BTreeSet;
use std::time::Instant;

use handfast_model::{Mutant, Protocol, properties};
use stateright::{Checker, HasDiscoveries, Model};

#[test]
fn every_mutant_is_found_by_its_property() {
    for mutant in Mutant::ALL {
        let began = Instant::now();
        let violates = mutant.violates();
        let expected = *violates.first().expect("a mistake violates something");
        let found_expected = HasDiscoveries::AnyOf(BTreeSet::from([expected]));
        let checker = Protocol::with(mutant).checker().finish_when(found_expected).spawn_bfs().join();

        let found = checker.discoveries();
        let steps = found.get(expected).map(|path| path.clone().into_actions().len());
        let states = checker.unique_state_count();
        println!("{mutant:?}: \"{expected}\" after {steps:?} steps, {states} states, {:.1?}", began.elapsed());
        assert!(steps.is_some(), "{mutant:?} is not found; found instead: {:?}", found.keys());
        let others: Vec<_> = found.keys().filter(|name| !violates.contains(name)).collect();
        assert!(others.is_empty(), "{mutant:?} violates more than it says: {others:?}");
    }
}

#[test]
fn every_property_has_a_mutant_that_violates_it() {
    let expected: BTreeSet<_> = Mutant::ALL.iter().filter_map(|mutant| mutant.violates().first().copied()).collect();
    assert_eq!(expected, BTreeSet::from(properties::ALWAYS));
}
