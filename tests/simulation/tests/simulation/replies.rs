//! Tests replies and temporary queues (Q26, Q29).
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation replies::`

use handfast_simulation::replies::play;

const SEEDS: u64 = 40;

#[test]
fn each_committed_reply_has_one_place() {
    let replied = |seed| play(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    assert!((0..SEEDS).map(replied).sum::<u64>() > 5 * SEEDS, "there are few replies");
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::{Mutant, choose};
    let expected = [
        (Mutant::RefusesLateReplies, "was refused"),
        (Mutant::DropsUndeliverableReplies, "is lost"),
        (Mutant::RepliesAnywhere, "may not be in payments"),
    ];
    for (mutant, words) in expected {
        choose(Some(mutant));
        let seen =
            (0..SEEDS).find(|seed| play(*seed).is_err_and(|seen| seen.property == "A44" && seen.fact.contains(words)));
        choose(None);
        assert!(seen.is_some(), "{mutant:?}");
    }
}
