//! Tests scheduled messages, cancellation and idempotent sends.
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation times::`

use handfast_simulation::delivery::Violation;
use handfast_simulation::times::play;

const SEEDS: u64 = 2_000;

#[test]
fn a_message_comes_once_not_early_and_not_after_its_cancel() {
    let violations: Vec<(u64, Violation)> =
        (0..SEEDS).filter_map(|seed| Some((seed, play(seed).err()?))).take(3).collect();
    assert_eq!(violations, []);
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::{Mutant, choose};

    let expected = [
        (Mutant::DeliversCancelled, "A20"),
        (Mutant::RemembersRefusals, "A47"),
        (Mutant::DropsRejectedSends, "A47"),
        (Mutant::IgnoresUnknownCauses, "A9"),
    ];
    for (mutant, property) in expected {
        choose(Some(mutant));
        let seen = (0..SEEDS).find(|seed| matches!(play(*seed), Err(violation) if violation.property == property));
        choose(None);
        println!("{mutant:?}: seed {seen:?}");
        assert!(seen.is_some(), "{mutant:?}");
    }
}
