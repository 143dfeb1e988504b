//! Tests `max-rate` and `max-active` (Q39).
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation consumer_limits::`

use handfast_simulation::consumer_limits::run;

const SEEDS: u64 = 60;

#[test]
fn the_limits_hold_and_stall_nothing_with_keys_selectors_and_failovers() {
    crate::play_each(crate::seeds("HANDFAST_LIMITS_SEEDS", SEEDS, 5_000), run);
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::Mutant;
    for (mutant, property) in [
        (Mutant::BatchesPastRate, "A63"),
        (Mutant::SetsNoRateTimer, "A61"),
        (Mutant::CountsNoPrepared, "A64"),
        (Mutant::KeysPassLimits, "A63"),
        (Mutant::SelectorsPassLimits, "A63"),
        (Mutant::SelectorsPassLimits, "A64"),
    ] {
        crate::detection::assert_detected(mutant, 0..SEEDS, run, |seen| seen.property == property);
    }
}
