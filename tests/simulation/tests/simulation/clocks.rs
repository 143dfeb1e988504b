//! Tests timers under one wrong clock.
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation clocks::`

use handfast_simulation::clocks::play;

const SEEDS: u64 = 300;

#[test]
fn every_timer_ends_at_its_real_time() {
    crate::play_each(0..SEEDS, play);
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::Mutant;

    for (mutant, word) in [
        (Mutant::TrustsLeadersClock, "early"),
        (Mutant::FollowsClockJump, "early"),
        (Mutant::ForgetsClockAtRestart, "early"),
        (Mutant::IgnoresClockRepair, "late"),
        (Mutant::SchedulesByLogAhead, "early"),
    ] {
        crate::detection::assert_detected(mutant, 0..SEEDS, play, |seen| seen.fact.ends_with(word));
    }
}
