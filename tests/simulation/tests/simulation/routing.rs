//! Tests a directory of machines, and delivery over its routers.
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation routing::`

use handfast_simulation::delivery::Violation;
use handfast_simulation::routing::{Trace, play, scenarios};

const SEEDS: u64 = 140;
const NIGHTLY_SEEDS: u64 = 20_000;

#[test]
fn each_message_arrives_once_and_in_order_over_routers() {
    let print: Trace = |line| println!("{line}");
    let trace = std::env::var_os("HANDFAST_ROUTING_TRACE").map(|_| print);
    let violation = |seed| match std::panic::catch_unwind(|| play(seed, trace)) {
        Ok(played) => played.err(),
        Err(_) => Some(Violation { property: "panic", fact: "see above".to_owned() }),
    };
    let seeds = crate::seeds("HANDFAST_ROUTING_SEEDS", SEEDS, NIGHTLY_SEEDS);
    let failed: Vec<String> = seeds.filter_map(|seed| Some(format!("seed {seed}: {}", violation(seed)?))).collect();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

#[test]
fn r4_a_site_needs_no_router_of_its_own() {
    assert_eq!(scenarios::a_site_has_no_router(), Ok(()));
}

#[test]
fn r7_messages_go_around_a_hop_that_is_down() {
    assert_eq!(scenarios::a_hop_is_down(), Ok(()));
}

#[test]
fn r8_the_two_ends_need_never_run_together() {
    assert_eq!(scenarios::the_destination_is_down(), Ok(()));
}

#[test]
fn r10_an_envelope_leaves_a_router_whose_way_is_gone() {
    assert_eq!(scenarios::the_way_is_removed(), Ok(()));
}

#[test]
fn r10_an_envelope_may_return_to_a_source_that_is_a_router() {
    assert_eq!(scenarios::the_way_leads_over_the_source(), Ok(()));
}

#[test]
fn p38_a_permission_does_not_pass_to_the_next_queue_of_its_name() {
    assert_eq!(scenarios::a_queue_is_replaced(), Ok(()));
}

#[test]
fn p42_an_adoption_reports_the_subscriptions() {
    assert_eq!(scenarios::a_subscription_is_lost(), Ok(()));
}

#[test]
fn p93_a_gap_is_a_loss_only_below_the_confirmed_place() {
    assert_eq!(scenarios::a_gap_is_no_loss(), Ok(()));
}

#[test]
fn p92_an_envelope_of_a_forgotten_leadership_is_not_taken() {
    assert_eq!(scenarios::an_envelope_is_very_late(), Ok(()));
}

#[test]
fn p44_the_time_at_a_router_counts() {
    assert_eq!(scenarios::a_message_is_late_at_a_router(), Ok(()));
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::Mutant;

    type Run = fn(u64) -> Result<(), Violation>;
    let random: Run = |seed| play(seed, None);
    // Each mutant, with the property that notices it and words of the violation.
    let expected: [(Mutant, Run, &str, &str); 9] = [
        (Mutant::TrustsRouters, random, "A30", "is [0, 0, 0] times"),
        (Mutant::TakesOlderDocuments, random, "A36", "has gone back"),
        (Mutant::TakesBackRouted, random, "A30", "1] times"),
        (Mutant::TrustsUnsignedAnswers, random, "A37", "forged answer"),
        (Mutant::JudgesLastHop, random, "A50", "to payroll"),
        (Mutant::TakesOldEnvelopes, |_| scenarios::an_envelope_is_very_late(), "A30", "message 0 is ["),
        (Mutant::EntersUncheckedQueue, |_| scenarios::a_queue_is_replaced(), "A50", "the new queue"),
        (Mutant::AdoptsWithoutSubscriptions, |_| scenarios::a_subscription_is_lost(), "P42", "is not reported"),
        (Mutant::ChecksNoPositions, |_| scenarios::a_subscription_is_lost(), "P42", "has not noticed"),
    ];
    for (mutant, run, property, words) in expected {
        crate::detection::assert_detected(mutant, 0..SEEDS, run, |seen| {
            seen.property == property && seen.fact.contains(words)
        });
    }
}
