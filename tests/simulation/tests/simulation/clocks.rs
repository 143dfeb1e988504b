//! Tests timers under one wrong clock.
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation clocks::`

use handfast_simulation::clocks::play;

const SEEDS: u64 = 300;

#[test]
fn every_timer_ends_at_its_real_time() {
    assert_eq!(Vec::from_iter((0..SEEDS).filter_map(|seed| Some((seed, play(seed).err()?))).take(5)), []);
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::{Mutant, choose};

    for (mutant, word) in [
        (Mutant::TrustsLeadersClock, "early"),
        (Mutant::FollowsClockJump, "early"),
        (Mutant::ForgetsClockAtRestart, "early"),
        (Mutant::IgnoresClockRepair, "late"),
        (Mutant::SchedulesByLogAhead, "early"),
    ] {
        choose(Some(mutant));
        let is_seen = (0..SEEDS).any(|seed| play(seed).is_err_and(|seen| seen.fact.ends_with(word)));
        choose(None);
        assert!(is_seen, "{mutant:?}");
    }
}
