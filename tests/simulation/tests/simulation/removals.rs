//! Tests an operator's purges and moves (Q82, Q83).

use handfast_simulation::removals::{move_to_topics, purge_after_arrivals};

#[test]
fn a_move_to_a_topic_drops_nothing() {
    assert_eq!((0..8).try_for_each(move_to_topics), Ok(()));
}

#[test]
fn a_purge_takes_only_what_was_shown() {
    assert_eq!((0..8).try_for_each(purge_after_arrivals), Ok(()));
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::Mutant;
    let expected: [(Mutant, fn(u64) -> _); 2] =
        [(Mutant::MovesUnwanted, move_to_topics), (Mutant::IgnoresExtent, purge_after_arrivals)];
    for (mutant, run) in expected {
        let seen = crate::detection::with_mutant(mutant, || (0..8).try_for_each(run));
        assert_eq!(seen.map_err(|violation| violation.property), Err("A7"), "{mutant:?}");
    }
}
