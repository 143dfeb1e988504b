//! Runs the smaller simulations with a mutant.

use handfast_mutants::{Mutant, choose};
use handfast_simulation::delivery::Violation;

pub fn with_mutant<T>(mutant: Mutant, run: impl FnOnce() -> T) -> T {
    choose(Some(mutant));
    let result = run();
    choose(None);
    result
}

/// Panics unless the mutant causes the expected violation with one of the seeds.
#[track_caller]
pub fn assert_detected<T>(
    mutant: Mutant,
    seeds: impl IntoIterator<Item = u64>,
    play: impl Fn(u64) -> Result<T, Violation>,
    is_expected: impl Fn(Violation) -> bool,
) {
    let seen = with_mutant(mutant, || seeds.into_iter().find(|seed| play(*seed).is_err_and(&is_expected)));
    println!("{mutant:?}: seed {seen:?}");
    assert!(seen.is_some(), "{mutant:?} is not detected");
}
