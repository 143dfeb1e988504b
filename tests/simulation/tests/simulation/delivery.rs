//! Tests forwarding between two queue managers.
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation delivery::`

use handfast_simulation::delivery::{play, play_clusters};

const SEEDS: u64 = 1_000;

#[test]
fn each_message_arrives_once_and_in_order() {
    crate::play_each(crate::seeds("HANDFAST_DELIVERY_SEEDS", SEEDS / 4, SEEDS), play);
}

#[test]
fn each_message_arrives_once_and_in_order_between_clusters() {
    crate::play_each(crate::seeds("HANDFAST_DELIVERY_SEEDS", SEEDS / 8, SEEDS / 2), play_clusters);
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::Mutant;

    let expected = [
        (Mutant::GivesOutgoingToSender, "A50"),
        (Mutant::ExpiresInFlight, "A30"),
        (Mutant::NumbersWithoutLeadership, "A30"),
        (Mutant::LeavesUncleared, "A30"),
        (Mutant::ArrivesInTwo, "A30"),
        (Mutant::TakesGaps, "A30"),
        (Mutant::TakesDeliveredForNew, "A30"),
        (Mutant::ForgetsRefusals, "A30"),
        (Mutant::SplitsBundles, "A32"),
        (Mutant::AcknowledgesInTwo, "A43"),
        (Mutant::AcknowledgesAcknowledgments, "A43"),
        (Mutant::ExpiresHalfBundle, "A35"),
        (Mutant::RefusesLateRepetition, "A30"),
        (Mutant::TrustsSourceName, "A50"),
        (Mutant::FetchesAnywhere, "A50"),
    ];
    // A mutant may also cause a panic, which does not count.
    let play = |seed| std::panic::catch_unwind(|| play(seed)).unwrap_or(Ok(()));
    for (mutant, property) in expected {
        crate::detection::assert_detected(mutant, 0..SEEDS, play, |seen| seen.property == property);
    }
}
