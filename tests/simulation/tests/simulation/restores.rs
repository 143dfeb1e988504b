//! Tests recovery after restores, vetoes and changes of address.
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation restores::`

use handfast_simulation::delivery::Violation;
use handfast_simulation::restores::play;

const SEEDS: u64 = 1_000;

#[test]
fn a_transaction_ends_alike_everywhere_or_is_reported() {
    let violations: Vec<(u64, Violation)> =
        (0..SEEDS).filter_map(|seed| Some((seed, play(seed).err()?))).take(3).collect();
    assert_eq!(violations, []);
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::{Mutant, choose};

    let expected = [
        (Mutant::PresumesAbortAfterRestore, "A1"),
        (Mutant::TrustsEpochNumbers, "A1"),
        (Mutant::ConfirmsUnknownCommits, "A12"),
        (Mutant::ForgivesVetoes, "A9"),
        (Mutant::WithholdsBlame, "A9"),
        (Mutant::PinsAddresses, "A13"),
    ];
    for (mutant, property) in expected {
        choose(Some(mutant));
        let seen = (0..SEEDS).find(|seed| matches!(play(*seed), Err(violation) if violation.property == property));
        choose(None);
        println!("{mutant:?}: seed {seen:?}");
        assert!(seen.is_some(), "{mutant:?}");
    }
}
