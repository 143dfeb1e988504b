//! Tests recovery after restores, vetoes and changes of address.
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation restores::`

use handfast_simulation::restores::play;

const SEEDS: u64 = 1_000;

#[test]
fn a_transaction_ends_alike_everywhere_or_is_reported() {
    crate::play_each(0..SEEDS, play);
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::Mutant;

    let expected = [
        (Mutant::PresumesAbortAfterRestore, "A1"),
        (Mutant::TrustsEpochNumbers, "A1"),
        (Mutant::ConfirmsUnknownCommits, "A12"),
        (Mutant::ForgivesVetoes, "A9"),
        (Mutant::WithholdsBlame, "A9"),
        (Mutant::PinsAddresses, "A13"),
    ];
    for (mutant, property) in expected {
        crate::detection::assert_detected(mutant, 0..SEEDS, play, |seen| seen.property == property);
    }
}
