//! Explores every state of the models of the early marker, with and without their mutants.

use handfast_model::early::order::{ORDERED, Order, OrderMutant};
use handfast_model::early::outcome::{Early, OutcomeMutant, Variant};

use crate::exploration::{assert_violates, explore};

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
        assert_violates(Early { variant, restarts, mutant: Some(mutant) }, expected, mutant);
    }
    for mutant in OrderMutant::ALL {
        assert_violates(Order { mutant: Some(mutant) }, ORDERED, mutant);
    }
}
