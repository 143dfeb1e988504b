//! Explores each delivery configuration exhaustively. Every property must hold in every state, every rare state must be
//! reached, and progress must be possible from every state. The largest configuration runs only with
//! `HANDFAST_NIGHTLY`.

use std::collections::BTreeSet;

use handfast_model::delivery::configurations::{ALL, LARGE, LATE_QUEUE};
use handfast_model::delivery::properties::ALWAYS;
use handfast_model::delivery::{Delivery, DeliveryConfiguration, DeliveryMutant, mutant};
use stateright::{Checker, Model};

use crate::exploration;

/// Each configuration with the number of its states.
const EXPLORED: [(&str, usize); 6] = [
    ("crashes and expiry", 15_209),
    ("the queue comes late", 7_561),
    ("the queue is full", 8_687),
    ("the source is set back", 3_119),
    ("the destination is restored", 665),
    ("three messages", 612_275),
];

#[test]
fn every_configuration_keeps_every_property() {
    let is_all = std::env::var_os("HANDFAST_NIGHTLY").is_some();
    let is_due = |name| is_all || name != LARGE.name;
    let due = ALL.into_iter().filter(|configuration| is_due(configuration.name));
    let counted: Vec<(&str, usize)> = due.map(|configuration| (configuration.name, explore(configuration))).collect();
    let expected: Vec<(&str, usize)> = EXPLORED.into_iter().filter(|(name, _)| is_due(name)).collect();
    assert_eq!(counted, expected, "not explored whole, or the model has changed: then say so here");
}

fn explore(configuration: DeliveryConfiguration) -> usize {
    exploration::explore(Delivery::new(configuration), configuration.name, Delivery::has_ended)
}

fn stuck(delivery: &Delivery) -> usize {
    exploration::walk(delivery, Delivery::has_ended).stuck
}

#[test]
fn every_harmful_mutant_is_found_by_its_property() {
    for (mutants, configuration, expected) in mutant::HARMFUL {
        exploration::assert_violates(Delivery { configuration, mutants }, expected, (mutants, configuration.name));
    }
}

#[test]
fn every_property_has_a_mutant_that_violates_it() {
    let violated = BTreeSet::from(mutant::HARMFUL.map(|(_, _, property)| property));
    assert_eq!(violated, BTreeSet::from(ALWAYS));
    let mutants = &[DeliveryMutant::NeverClearsLater];
    assert_ne!(stuck(&Delivery { configuration: LATE_QUEUE, mutants }), 0, "a message waits for ever");
}

#[test]
fn a_harmless_mutant_is_covered_by_another_rule() {
    for (mutants, configurations) in mutant::HARMLESS {
        for configuration in configurations {
            let delivery = Delivery { configuration: *configuration, mutants };
            let found = delivery.checker().spawn_bfs().join().discoveries();
            assert!(found.is_empty(), "{mutants:?} does harm where {}: {:?}", configuration.name, found.keys());
            assert_eq!(stuck(&delivery), 0, "{mutants:?} stops a message where {}", configuration.name);
        }
    }
}
