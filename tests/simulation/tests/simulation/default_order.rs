//! Tests the order of a queue with default settings (Q31, Q70 to Q73).

use handfast_simulation::default_order::{
    other_service_down, returned_letters, selector_holds_key, two_consumers, workers_on_keys,
};
use handfast_simulation::delivery::Violation;

fn play(run: impl Fn(u64) -> Result<(), Violation>) -> Result<(), Violation> {
    (0..6).try_for_each(run)
}

#[test]
fn priorities_reorder_no_key() {
    assert_eq!(play(|seed| workers_on_keys(seed, false)), Ok(()));
    assert_eq!(play(|seed| workers_on_keys(seed, true)), Ok(()));
}

#[test]
fn a_key_stays_held_by_a_selector() {
    assert_eq!(play(selector_holds_key), Ok(()));
}

#[test]
fn dead_letters_return_in_their_old_order() {
    assert_eq!(play(returned_letters), Ok(()));
}

#[test]
fn an_outage_of_another_service_makes_one_dead_letter() {
    assert_eq!(play(other_service_down), Ok(()));
}

#[test]
fn only_one_consumer_waits() {
    assert_eq!(play(two_consumers), Ok(()));
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::Mutant;
    type Run = fn(u64) -> Result<(), Violation>;
    let expected: [(Mutant, Run, &str); 7] = [
        (Mutant::IgnoresKeysByDefault, |seed| workers_on_keys(seed, false), "A41"),
        (Mutant::RanksByPriority, |seed| workers_on_keys(seed, false), "A41"),
        (Mutant::ForwardsKeyByPriority, |seed| workers_on_keys(seed, true), "A41"),
        (Mutant::IgnoresKeyLocks, selector_holds_key, "A41"),
        (Mutant::ReturnsLetterLast, returned_letters, "A41"),
        (Mutant::UnblocksAgain, other_service_down, "A9"),
        (Mutant::AllAwaitFailed, two_consumers, "A61"),
    ];
    for (mutant, run, property) in expected {
        let seen = crate::detection::with_mutant(mutant, || play(run));
        assert_eq!(seen.map_err(|violation| violation.property), Err(property), "{mutant:?}");
    }
}
