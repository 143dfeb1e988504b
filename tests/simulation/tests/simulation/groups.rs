//! Tests reserved message ids (Q40), and batches at a queue that allows one failure (Q30).
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation groups::`

use handfast_simulation::groups::run;

const SEEDS: u64 = 32;

#[test]
fn ids_are_unique_and_only_bad_messages_are_dead_lettered() {
    crate::play_each(crate::seeds("HANDFAST_GROUPS_SEEDS", SEEDS, 2_000), run);
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::Mutant;
    for (mutant, property) in
        [(Mutant::DeadLettersBatch, "A9"), (Mutant::ReassignsReservedIds, "A66"), (Mutant::AcceptsAnyId, "A66")]
    {
        crate::detection::assert_detected(mutant, 0..SEEDS, run, |seen| seen.property == property);
    }
}
