//! Tests the failure policy (P130 to P135, P190, Q31, Q33 to Q36).
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation outages::`

use handfast_simulation::delivery::Violation;
use handfast_simulation::outages::{
    ORDERS, Order, bad_deployment, bad_message, blocked_thread, late_migration, long_restart, overrun, postponements,
    restart, restart_in_commit, retries_in_order, seen_outage, unseen_outage,
};

/// Enough for each blame, before and after the delegation.
const SEEDS: u64 = 6;

fn play(run: impl Fn(u64) -> Result<(), Violation>) -> Result<(), Violation> {
    (0..SEEDS).try_for_each(run)
}

fn in_each_order(run: fn(Order, u64) -> Result<(), Violation>) {
    for order in ORDERS {
        for seed in 0..SEEDS {
            assert_eq!(run(order, seed), Ok(()), "{order:?}, seed {seed}");
        }
    }
}

#[test]
fn two_hours_of_a_seen_outage_make_no_dead_letter() {
    in_each_order(seen_outage);
}

#[test]
fn fifty_minutes_of_a_reported_outage_make_no_dead_letter() {
    in_each_order(unseen_outage);
}

#[test]
fn a_bad_message_blocks_no_unordered_queue_and_no_ordered_one_silently() {
    in_each_order(bad_message);
}

#[test]
fn messages_that_wait_for_a_migration_are_passed_only_where_order_allows() {
    in_each_order(late_migration);
}

#[test]
fn a_restart_of_the_database_reorders_nothing_for_a_lone_consumer() {
    in_each_order(restart);
    in_each_order(long_restart);
    in_each_order(restart_in_commit);
}

#[test]
fn a_bad_deployment_is_reported_within_a_minute_whatever_the_blame() {
    in_each_order(bad_deployment);
}

#[test]
fn a_receive_in_order_keeps_the_order_over_retries() {
    assert_eq!(play(retries_in_order), Ok(()));
}

#[test]
fn a_message_that_blocks_its_process_takes_no_other_to_the_dead_letters() {
    assert_eq!(play(blocked_thread), Ok(()));
}

#[test]
fn a_postponed_message_counts_no_failure_and_keeps_a_promised_order() {
    for order in [Order::Any, Order::Keys, Order::Strict] {
        assert_eq!(play(|seed| postponements(order, seed)), Ok(()), "{order:?}");
    }
}

#[test]
fn a_timed_out_handler_keeps_its_message_until_it_ends() {
    assert_eq!(play(overrun), Ok(()));
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::Mutant;
    type Run = fn(u64) -> Result<(), Violation>;
    let expected: [(Mutant, Run, &str); 17] = [
        (Mutant::ReturnsWhileRunning, overrun, "A8"),
        (Mutant::PassesInRestart, |seed| restart_in_commit(Order::Receives, seed), "A8"),
        (Mutant::PassesPostponed, |seed| postponements(Order::Keys, seed), "A8"),
        (Mutant::IgnoresStrictOrder, |seed| bad_deployment(Order::Strict, seed), "A8"),
        (Mutant::CountsInOutages, |seed| seen_outage(Order::Any, seed), "A9"),
        (Mutant::DeadLettersUnprobed, |seed| seen_outage(Order::Any, seed), "A9"),
        (Mutant::PassesNoOutage, |seed| bad_message(Order::Any, seed), "A61"),
        (Mutant::PassesInStrictOrder, |seed| unseen_outage(Order::Exclusive, seed), "A8"),
        (Mutant::CountsUnseenOutages, |seed| unseen_outage(Order::Any, seed), "A9"),
        (Mutant::PassesNoOutage, |seed| late_migration(Order::Any, seed), "A61"),
        (Mutant::PassesInStrictOrder, |seed| late_migration(Order::Exclusive, seed), "A8"),
        (Mutant::PassesInStrictOrder, |seed| late_migration(Order::Receives, seed), "A8"),
        (Mutant::CountsUnseenOutages, |seed| unseen_outage(Order::Any, 3 + seed), "A9"),
        (Mutant::BlocksSilently, |seed| bad_message(Order::Keys, seed), "A61"),
        (Mutant::RedeliversTogether, blocked_thread, "A9"),
        (Mutant::PassesReturning, retries_in_order, "A8"),
        (Mutant::SetsAsideInOrder, retries_in_order, "A8"),
    ];
    for (mutant, run, property) in expected {
        let seen = crate::detection::with_mutant(mutant, || play(run));
        assert_eq!(seen.map_err(|violation| violation.property), Err(property), "{mutant:?}");
    }
}
