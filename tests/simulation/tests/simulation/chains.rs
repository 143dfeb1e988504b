//! Tests workers that receive and delegate ahead.
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation chains::`

use handfast_simulation::chains::{Reached, play};
use handfast_simulation::plan::Mutant;

#[test]
fn chains_lose_repeat_and_reorder_nothing() {
    let seeds = crate::seeds("HANDFAST_CHAINS_SEEDS", 200, 20_000);
    let runs = crate::play_each(seeds, |seed| play(seed, Mutant::None));
    let sum = |count: fn(&Reached) -> usize| runs.iter().map(count).sum::<usize>();
    let sums = [
        sum(|run| run.committed_ahead),
        sum(|run| run.recalled),
        sum(|run| run.committed_late),
        sum(|run| run.fenced_out),
    ];
    println!("{sums:?}");
    assert!(!sums.contains(&0), "a rare state was never reached: {sums:?}");
}

/// Each mutant has words of its violation. Its search begins at a seed that has detected it, because `.ci/run`
/// compiles the mutants without optimisation.
#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    let expected = [
        ("grows-after-rollback", "one chain has received", 99),
        ("reads-past-other-chain", "out of order", 17),
        ("passes-locked-key", "out of order", 11),
        ("commits-out-of-turn", "sends are out of order", 9),
        ("commits-before-go", "and rolled back", 0),
        ("starts-in-doubt", "rows are out of order", 1),
        ("skips-failure", "rows are out of order", 13),
        ("rolls-back-in-doubt", "and rolled back", 0),
        ("decides-without-flush", "without its row", 0),
        ("concludes-chain-unordered", "sends are out of order", 0),
        ("forgets-chains", "sends are out of order", 249),
        ("waits-for-commits", "is left after the last fault", 129),
        ("clears-markers-early", "and rolled back", 0),
        ("infers-rollback", "and rolled back", 14),
        ("fences-only-head", "and rolled back", 0),
        ("looks-without-fence", "and rolled back", 3),
        ("blames-followers", "blamed before its turn", 1),
        ("never-recalls", "a paused worker keeps", 0),
    ];
    for (name, words, first) in expected {
        let mutant = Mutant::of_name(name).unwrap();
        handfast_mutants::choose(if let Mutant::Core(core) = mutant { Some(core) } else { None });
        let seen = (first..first + 2_000).find(|seed| play(*seed, mutant).is_err_and(|it| it.fact.contains(words)));
        println!("{name}: seed {seen:?}");
        assert!(seen.is_some(), "{name}");
    }
}
