//! Explores each delivery configuration exhaustively. Every property must hold in every state, every rare state must be
//! reached, and progress must be possible from every state. The largest configuration runs only with
//! `HANDFAST_NIGHTLY`.

use std::collections::{BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Instant;

use handfast_model::delivery::configurations::{ALL, LARGE, LATE_QUEUE};
use handfast_model::delivery::properties::ALWAYS;
use handfast_model::delivery::{Delivery, DeliveryConfiguration, DeliveryMutant, World, mutant};
use stateright::{Checker, Expectation, HasDiscoveries, Model};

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
    let (began, delivery) = (Instant::now(), Delivery::new(configuration));
    let checker = delivery.checker().spawn_bfs().join();
    let states = checker.unique_state_count();
    let discoveries = checker.discoveries();
    for property in delivery.properties() {
        match (property.expectation, discoveries.get(property.name)) {
            (Expectation::Always, Some(path)) => panic!("not so: {}\n{path}", property.name),
            (Expectation::Sometimes, None) => panic!("never reached: {}", property.name),
            (Expectation::Always, None) | (Expectation::Sometimes, Some(_)) => {}
            (Expectation::Eventually, _) => unreachable!("no property is of that kind"),
        }
    }
    assert_eq!(walk(&delivery), Walk { states, stuck: 0 }, "{}: there is no way on", configuration.name);
    println!("{:<26}{states:>9} states {:>6.1} s", configuration.name, began.elapsed().as_secs_f64());
    states
}

#[derive(Debug, PartialEq, Eq)]
struct Walk {
    states: usize,
    /// States from which no way leads to an end.
    stuck: usize,
}

/// Explores every state, and then searches backwards from the final states.
fn walk(delivery: &Delivery) -> Walk {
    let mut pending: Vec<(usize, World)> = delivery.init_states().into_iter().enumerate().collect();
    let mut numbers: HashMap<u64, usize> = pending.iter().map(|(number, world)| (digest(world), *number)).collect();
    let (mut before, mut ends) = (vec![Vec::new(); pending.len()], Vec::new());
    while let Some((number, world)) = pending.pop() {
        if delivery.has_ended(&world) {
            ends.push(number);
        }
        for next in delivery.next_states(&world) {
            let found = *numbers.entry(digest(&next)).or_insert(before.len());
            if found == before.len() {
                before.push(Vec::new());
                pending.push((found, next));
            }
            before[found].push(number);
        }
    }
    let mut leads_on = vec![false; before.len()];
    while let Some(number) = ends.pop() {
        if !std::mem::replace(&mut leads_on[number], true) {
            ends.extend(&before[number]);
        }
    }
    Walk { states: before.len(), stuck: leads_on.iter().filter(|leads_on| !**leads_on).count() }
}

fn digest(world: &World) -> u64 {
    let mut hasher = DefaultHasher::new();
    world.hash(&mut hasher);
    hasher.finish()
}

#[test]
fn every_harmful_mutant_is_found_by_its_property() {
    for (mutants, configuration, expected) in mutant::HARMFUL {
        let found_expected = HasDiscoveries::AnyOf(BTreeSet::from([expected]));
        let checker = Delivery { configuration, mutants }.checker().finish_when(found_expected).spawn_bfs().join();
        let steps = checker.discovery(expected).map(|path| path.into_actions());
        println!("{mutants:?}: \"{expected}\" after {steps:?}");
        assert!(steps.is_some(), "{mutants:?} is not found where {}", configuration.name);
    }
}

#[test]
fn every_property_has_a_mutant_that_violates_it() {
    let violated = BTreeSet::from(mutant::HARMFUL.map(|(_, _, property)| property));
    assert_eq!(violated, BTreeSet::from(ALWAYS));
    let mutants = &[DeliveryMutant::NeverClearsLater];
    assert_ne!(walk(&Delivery { configuration: LATE_QUEUE, mutants }).stuck, 0, "a message waits for ever");
}

#[test]
fn a_harmless_mutant_is_covered_by_another_rule() {
    for (mutants, configurations) in mutant::HARMLESS {
        for configuration in configurations {
            let delivery = Delivery { configuration: *configuration, mutants };
            let found = delivery.checker().spawn_bfs().join().discoveries();
            assert!(found.is_empty(), "{mutants:?} does harm where {}: {:?}", configuration.name, found.keys());
            assert_eq!(walk(&delivery).stuck, 0, "{mutants:?} stops a message where {}", configuration.name);
        }
    }
}
