//! Tests topics (Q22 to Q24, Q28).
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation topics::`

use handfast_simulation::topics::{largest_entry, play};

const SEEDS: u64 = 120;

/// A backlog with 2,400 copies, and the most that one entry may make of them.
const BACKLOG: usize = 800;
const COPIES_MAX: u64 = 1_000;

#[test]
fn each_subscriber_gets_one_copy_of_what_it_wants() {
    let copies = |seed| play(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    for first in [0, 1] {
        assert!((first..SEEDS).step_by(2).map(copies).sum::<usize>() > 500, "the runs have made few copies");
    }
}

#[test]
fn an_entry_makes_a_bounded_number_of_copies() {
    assert!(largest_entry(BACKLOG) <= COPIES_MAX);
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::{Mutant, choose};

    let expected = [
        (Mutant::CopiesKeepId, "has the id of a copy"),
        (Mutant::DistributesInTwo, "has no copy"),
        (Mutant::DropsRefusedCopies, "small was subscribed"),
        (Mutant::CopiesOlderMessages, "was not subscribed"),
    ];
    for (mutant, words) in expected {
        choose(Some(mutant));
        let seen =
            (0..SEEDS).find(|seed| play(*seed).is_err_and(|seen| seen.property == "A46" && seen.fact.contains(words)));
        choose(None);
        println!("{mutant:?}: seed {seen:?}");
        assert!(seen.is_some(), "{mutant:?}");
    }
    choose(Some(Mutant::DistributesAllAtOnce));
    let largest = largest_entry(BACKLOG);
    choose(None);
    assert!(largest > COPIES_MAX);
}
