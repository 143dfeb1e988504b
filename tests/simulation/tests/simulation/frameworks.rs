//! Tests transactions with early markers: under careless frameworks, and in the random plans of the main simulation.
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation frameworks::`

use handfast_simulation::frameworks::{Reached, joins, other_server, play};
use handfast_simulation::probes::Probe;
use handfast_simulation::swarm;

#[test]
fn a_careless_framework_repeats_no_row_and_loses_no_message() {
    let runs = crate::play_each(crate::seeds("HANDFAST_FRAMEWORKS_SEEDS", 200, 20_000), play);
    let sum = |count: fn(&Reached) -> usize| runs.iter().map(count).sum::<usize>();
    let sums = [
        sum(|run| run.sent),
        sum(|run| run.dead_letters),
        sum(|run| run.plain_sends),
        sum(|run| run.fenced_out),
        sum(|run| run.told_open),
        sum(|run| run.unanchored),
    ];
    println!("{sums:?}");
    assert!(!sums.contains(&0), "a rare state was never reached: {sums:?}");
}

#[test]
fn another_server_returns_no_message_whose_rows_are_stored() {
    let runs = crate::play_each(crate::seeds("HANDFAST_FRAMEWORKS_SEEDS", 50, 5_000), other_server::play);
    assert!(runs.iter().any(|run| run.sent > 0 && run.dead_letters > 0));
}

#[test]
fn a_join_that_others_roll_back_repeats_no_row() {
    let runs = crate::play_each(crate::seeds("HANDFAST_FRAMEWORKS_SEEDS", 50, 5_000), joins::play);
    assert!(runs.iter().any(|run| run.sent > 0 && run.dead_letters > 0));
}

#[test]
fn random_plans_pass_with_early_markers() {
    let seeds = crate::seeds("HANDFAST_FRAMEWORKS_SEEDS", 48, 5_000);
    let probes = swarm::run(seeds, swarm::early).unwrap_or_else(|failed| panic!("{failed}")).probes;
    for probe in [Probe::FencedCommitted, Probe::FencedRolledBack, Probe::InDoubtRecovered] {
        assert!(probes[probe] > 0, "no seed reached {probe:?}: {probes}");
    }
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::Mutant;

    let expected = [
        (Mutant::PreparesUnchecked, "was sent without row"),
        (Mutant::BelievesRollback, "times"),
        (Mutant::ConcludesUnflushed, "was sent without row"),
        (Mutant::ConcludesOutOfOrder, "has overtaken"),
        (Mutant::PassesWhileRowsAreRead, "has overtaken"),
        (Mutant::OvertakesCommitted, "which had committed"),
        (Mutant::PassesByEarlierCheck, "which had committed"),
        (Mutant::ReturnsWhileOpen, "times"),
        (Mutant::ReturnsStored, "times"),
        (Mutant::ReturnsBeforeInsert, "times"),
        (Mutant::ForgetsLocks, "times"),
        (Mutant::RespondsBeforeLocks, "times"),
        (Mutant::ClearsMarkerOfLocks, "times"),
        (Mutant::IgnoresAbsenceRow, "times"),
        (Mutant::IgnoresAnchor, "anchor"),
    ];
    for (mutant, fault) in expected {
        // The first two seeds reach the rarest states, and save most of the search.
        let seeds = [88, 136].into_iter().chain(0..2_000);
        crate::detection::assert_detected(mutant, seeds, play, |seen| seen.fact.contains(fault));
    }
    for mutant in [Mutant::ReturnsWithoutCoordinator, Mutant::ReturnsDespiteScans, Mutant::ReturnsBeforeOwner] {
        let play = if mutant == Mutant::ReturnsBeforeOwner { joins::play } else { other_server::play };
        crate::detection::assert_detected(mutant, 0..50, play, |seen| seen.fact.contains("times"));
    }
}
