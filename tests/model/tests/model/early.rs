//! Explores every state of the models of the early marker, with and without their mutants.

use handfast_model::early::order::{ORDERED, Order, OrderMutant};
use handfast_model::early::outcome::{Early, OutcomeMutant, Variant};
use stateright::{Checker, Model};

use crate::exploration::explore;

#[test]
fn an_early_marker_keeps_every_property_whatever_the_framework_does() {
    let mut states = 0;
    for variant in [Variant::Guarded, Variant::Unguarded, Variant::SharedLock, Variant::Unseen, Variant::Joined] {
        for restarts in [false, true] {
            let name = format!("{variant:?}, restarts: {restarts}");
            states += explore(Early { variant, restarts, mutant: None }, &name, Early::has_ended);
        }
    }
    assert_eq!(states, 47_513, "if the model has changed, update this number");
}

#[test]
fn p127_successive_transactions_conclude_in_order() {
    let states = explore(Order { mutant: None }, "order", Order::has_ended);
    assert_eq!(states, 94, "if the model has changed, update this number");
}

#[test]
fn every_mutant_is_found_by_its_property() {
    for (mutant, variant, expected) in OutcomeMutant::ALL {
        let restarts = mutant == OutcomeMutant::ForgetsLock;
        let checker = Early { variant, restarts, mutant: Some(mutant) }.checker().spawn_bfs().join();
        let steps = checker.discovery(expected).map(|path| path.into_actions());
        println!("{mutant:?}: \"{expected}\" after {steps:?}");
        assert!(steps.is_some(), "{mutant:?} is not found");
    }
    for mutant in OrderMutant::ALL {
        let checker = Order { mutant: Some(mutant) }.checker().spawn_bfs().join();
        assert!(checker.discovery(ORDERED).is_some(), "{mutant:?} is not found");
    }
}
