//! Tests queues that require signatures (S18, S22).
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation signatures::`

use handfast_simulation::signatures::play;

const SEEDS: u64 = 20;

#[test]
fn only_what_its_sender_has_signed_is_admitted() {
    let admitted = |seed| play(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    assert!((0..SEEDS).map(admitted).sum::<u64>() > 3 * SEEDS, "few messages are admitted");
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::{Mutant, choose};
    let expected = [
        (Mutant::AdmitsAnyKey, "no current key of its sender"),
        (Mutant::AdmitsOtherQueues, "was signed for inbox"),
        (Mutant::MovesIntoSigned, "is not signed"),
    ];
    for (mutant, words) in expected {
        choose(Some(mutant));
        let seen =
            (0..SEEDS).find(|seed| play(*seed).is_err_and(|seen| seen.property == "A52" && seen.fact.contains(words)));
        choose(None);
        assert!(seen.is_some(), "{mutant:?}");
    }
}
