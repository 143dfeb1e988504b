//! Tests topics, keys, batches, XA branches, journals and acknowledgments together, between two clusters (A56).
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation combined::`

use handfast_simulation::delivery::{self, Violation};
use handfast_simulation::routing::{self, Trace};

/// The average number of events that must have gone the whole way in a run.
const EVENTS_MIN: usize = 5;

fn holds(sample: u64, nightly: u64, play: impl Fn(u64) -> Result<usize, Violation> + std::panic::RefUnwindSafe) {
    let (mut runs, mut failed) = (Vec::new(), Vec::new());
    for seed in crate::seeds("HANDFAST_COMBINED_SEEDS", sample, nightly) {
        match std::panic::catch_unwind(|| play(seed)) {
            Ok(Ok(events)) => runs.push(events),
            Ok(Err(violation)) => failed.push(format!("seed {seed}: {violation}")),
            Err(_) => failed.push(format!("seed {seed} has panicked")),
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    let events: usize = runs.iter().sum();
    println!("{events} events in {} runs", runs.len());
    assert!(runs.len() == 1 || events >= EVENTS_MIN * runs.len(), "the runs have done little");
}

#[test]
fn each_event_passes_each_queue_once_over_a_remote() {
    holds(60, 20_000, delivery::play_combined);
}

/// The destination refuses a delivery to a closed queue while an earlier one to another queue still awaits its commit.
#[test]
fn responses_count_in_the_order_of_their_deliveries() {
    delivery::play_combined(1_798_373_053_000_166).unwrap();
}

#[test]
fn each_event_passes_each_queue_once_over_routers() {
    let print: Trace = |line| println!("{line}");
    let trace = std::env::var_os("HANDFAST_ROUTING_TRACE").map(|_| print);
    holds(21, 5_000, |seed| routing::play_combined(seed, trace));
}

#[cfg(feature = "mutants")]
#[test]
fn the_mutants_of_each_feature_are_detected() {
    use handfast_mutants::Mutant;

    // A mutant may also cause a panic, which does not count.
    let play = |seed| std::panic::catch_unwind(|| delivery::play_combined(seed)).unwrap_or(Ok(0));
    for mutant in [Mutant::DropsPrepared, Mutant::PassesLockedKey, Mutant::JournalsAtReceive] {
        crate::detection::assert_detected(mutant, 0..200, play, |seen| seen.property == "A56");
    }
}
