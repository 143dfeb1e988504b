//! Explores each commit configuration exhaustively. Every property must hold in every state, and every rare state must
//! be reached. The largest configurations run only with `HANDFAST_NIGHTLY`.

use std::time::Instant;

use handfast_model::{Configuration, Protocol, configurations};
use stateright::{Checker, Model};

use crate::exploration::assert_properties;

/// The number of hardware threads on the smallest host that runs this test.
const THREADS: usize = 2;

const STATES_MIN: usize = 4_000_000;

/// Each configuration with the number of its states. The number does not depend on the order in which they are explored. A
/// checker that stops early counts fewer, and a change of the model changes the numbers.
const EXPLORED: [(&str, usize); 14] = [
    ("local", 18_388),
    ("one-log", 628_910),
    ("marker", 397_599),
    ("service", 899_472),
    ("one-phase", 29_518),
    ("read-only", 499_955),
    ("marker, service", 2_530_615),
    ("marker, database", 1_909_120),
    ("two databases", 2_062_758),
    ("two services", 2_764_840),
    ("three kinds", 734_960),
    ("marker, two services", 872_841),
    ("marker, service, database", 799_087),
    ("marker, three kinds", 1_820_773),
];

/// These configurations have three quarters of all states. The smaller ones have the same kinds of parties.
const NIGHTLY: [&str; 5] =
    ["marker, service", "marker, database", "two databases", "two services", "marker, three kinds"];

#[test]
fn every_configuration_keeps_every_property() {
    let is_all = std::env::var_os("HANDFAST_NIGHTLY").is_some();
    let is_due = |name| is_all || !NIGHTLY.contains(&name);
    let due = configurations::ALL.into_iter().filter(|configuration| is_due(configuration.name));
    let counted: Vec<(&str, usize)> = due.map(|configuration| (configuration.name, explore(configuration))).collect();
    let total: usize = counted.iter().map(|(_, states)| states).sum();
    println!("{total} states in all");
    assert!(total >= STATES_MIN, "{total} states are too few to mean anything");
    let expected: Vec<(&str, usize)> = EXPLORED.into_iter().filter(|(name, _)| is_due(name)).collect();
    assert_eq!(counted, expected, "not explored whole, or the model has changed: then say so here");
}

fn explore(configuration: Configuration) -> usize {
    let began = Instant::now();
    let checker = Protocol::new(configuration).checker().threads(THREADS).spawn_bfs().join();
    let states = checker.unique_state_count();
    println!("{:<26}{states:>9} states {:>6.1} s", configuration.name, began.elapsed().as_secs_f64());
    assert_properties(&checker, configuration.name);
    assert!(checker.is_done());
    states
}
