//! Tests workers whose database carries their sends.
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation carried::`

use handfast_simulation::chains::play_carrying;

#[test]
fn carried_sends_are_neither_lost_nor_repeated_nor_passed() {
    let runs = crate::play_each(crate::seeds("HANDFAST_CARRIED_SEEDS", 100, 20_000), play_carrying);
    let carried: usize = runs.iter().map(|run| run.carried).sum();
    let recovered: usize = runs.iter().map(|run| run.recovered).sum();
    println!("{carried} rows were carried, and {recovered} read");
    assert!(recovered > 0 && carried > recovered);
}

/// Each mutant has words of its violation, and a seed that has detected it.
#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_simulation::plan::Mutant;
    let expected = [
        ("carries-unlogged", "and rolled back", 0),
        ("carries-beside-key", "has passed", 796),
        ("forgets-deliveries", "and rolled back", 0),
        ("passes-carried-sends", "has passed", 0),
        ("drops-carried-sends", "and rolled back", 0),
        ("adds-carried-again", "the shipments are", 74),
        ("opens-others-row", "the shipments are", 80),
    ];
    for (name, words, first) in expected {
        let Some(Mutant::Core(mutant)) = Mutant::of_name(name) else { panic!("{name}") };
        handfast_mutants::choose(Some(mutant));
        let seen = (first..first + 3_000).find(|seed| play_carrying(*seed).is_err_and(|it| it.fact.contains(words)));
        println!("{name}: seed {seen:?}");
        assert!(seen.is_some(), "{name}");
    }
}
