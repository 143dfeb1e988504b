//! Tests migrations that drop Handfast's tables.
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation dropped_tables::`

use handfast_simulation::frameworks::dropped::play;

#[test]
fn dropped_tables_repeat_no_row_and_lose_no_message() {
    let seeds = crate::seeds("HANDFAST_FRAMEWORKS_SEEDS", 60, 5_000);
    let decisions: usize = seeds.map(|seed| play(seed).unwrap_or_else(|fault| panic!("seed {seed}: {fault:?}"))).sum();
    assert!(decisions > 0, "no transaction stayed in doubt");
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::{Mutant, choose};

    let expected = [
        (Mutant::TrustsRecreatedTables, "times"),
        (Mutant::ForgetsMissingTables, "times"),
        (Mutant::VerifiesDroppedMarkers, "a false alarm"),
    ];
    for (mutant, fault) in expected {
        choose(Some(mutant));
        let is_seen = (0..200).any(|seed| play(seed).is_err_and(|violation| violation.fact.contains(fault)));
        choose(None);
        assert!(is_seen, "{mutant:?}");
    }
}
