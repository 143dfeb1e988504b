//! Tests receives with selectors (Q32).
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation selectors::`

use handfast_simulation::selectors::run;

const SEEDS: u64 = 40;

#[test]
fn no_match_is_skipped_over_rollbacks_and_failovers() {
    crate::play_each(0..SEEDS, run);
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::Mutant;
    for (mutant, property) in
        [(Mutant::SelectsOnce, "A61"), (Mutant::EndsSearchEarly, "A61"), (Mutant::SelectsPastDelayed, "A8")]
    {
        crate::detection::assert_detected(mutant, 0..SEEDS, run, |seen| seen.property == property);
    }
}
