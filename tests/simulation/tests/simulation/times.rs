//! Messages for later, cancels, and sends with an id. `cargo test -p handfast-simulation --features mutants --test times`

use handfast_simulation::delivery::Fault;
use handfast_simulation::times::play;

const SEEDS: u64 = 2_000;

#[test]
fn a_message_comes_once_not_early_and_not_after_its_cancel() {
    let faults: Vec<(u64, Fault)> = (0..SEEDS).filter_map(|seed| Some((seed, play(seed).err()?))).take(3).collect();
    assert_eq!(faults, []);
}

#[cfg(feature = "mutants")]
#[test]
fn each_planted_mistake_is_seen() {
    use handfast_mutants::{Mutant, choose};

    let expected =
        [(Mutant::DeliversCancelled, "A20"), (Mutant::RemembersRefusals, "A47"), (Mutant::IgnoresUnknownCauses, "A9")];
    for (mutant, property) in expected {
        choose(Some(mutant));
        let seen = (0..SEEDS).find(|seed| matches!(play(*seed), Err(fault) if fault.property == property));
        choose(None);
        println!("{mutant:?}: seed {seen:?}");
        assert!(seen.is_some(), "{mutant:?}");
    }
}
