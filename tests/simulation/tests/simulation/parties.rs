//! Tests transactions whose work several connections do.
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation parties::`

use handfast_simulation::delivery::Violation;
use handfast_simulation::parties::play;

const SEEDS: u64 = 1_000;

#[test]
fn the_work_of_all_parties_commits_once_or_not_at_all() {
    let violations: Vec<(u64, Violation)> =
        (0..SEEDS).filter_map(|seed| Some((seed, play(seed).err()?))).take(3).collect();
    assert_eq!(violations, []);
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::{Mutant, choose};

    let expected = [
        (Mutant::ForgivesLostAssociation, "A55"),
        (Mutant::OvertakesCommand, "A13"),
        (Mutant::ForgivesPrepared, "A9"),
        (Mutant::CommitsUnfinished, "A55"),
        (Mutant::ReusesTokens, "A55"),
    ];
    for (mutant, property) in expected {
        choose(Some(mutant));
        let seen = (0..SEEDS).find(|seed| matches!(play(*seed), Err(violation) if violation.property == property));
        choose(None);
        println!("{mutant:?}: seed {seen:?}");
        assert!(seen.is_some(), "{mutant:?}");
    }
}
