//! Tests express sends (Q21).
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation express::`

use handfast_simulation::express::play;

const SEEDS: u64 = 400;

#[test]
fn only_the_last_messages_of_a_connection_are_lost() {
    let lost = |seed| play(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    for first in [0, 1] {
        assert!((first..SEEDS).step_by(2).map(lost).sum::<usize>() > 0, "no power failure has lost a message");
    }
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::{Mutant, choose};

    let expected = [
        (Mutant::ExpressIgnoresDelete, "has survived"),
        (Mutant::ExpressIgnoresRemoval, "has survived"),
        (Mutant::ExpressWhileStopping, "stopped cleanly"),
    ];
    for (mutant, words) in expected {
        choose(Some(mutant));
        let seen =
            (0..SEEDS).find(|seed| play(*seed).is_err_and(|seen| seen.property == "A45" && seen.fact.contains(words)));
        choose(None);
        println!("{mutant:?}: seed {seen:?}");
        assert!(seen.is_some(), "{mutant:?}");
    }
}
