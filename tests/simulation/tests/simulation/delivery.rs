//! Tests forwarding between two queue managers.
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation delivery::`

use handfast_simulation::delivery::{Violation, play, play_clusters};

const SEEDS: u64 = 1_000;

#[test]
fn each_message_arrives_once_and_in_order() {
    let violations: Vec<(u64, Violation)> = crate::seeds("HANDFAST_DELIVERY_SEEDS", SEEDS / 4, SEEDS)
        .filter_map(|seed| Some((seed, play(seed).err()?)))
        .take(3)
        .collect();
    assert_eq!(violations, []);
}

#[test]
fn each_message_arrives_once_and_in_order_between_clusters() {
    let violations: Vec<(u64, Violation)> = crate::seeds("HANDFAST_DELIVERY_SEEDS", SEEDS / 8, SEEDS / 2)
        .filter_map(|seed| Some((seed, play_clusters(seed).err()?)))
        .take(3)
        .collect();
    assert_eq!(violations, []);
}

#[cfg(feature = "mutants")]
mod mutants {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use handfast_mutants::{Mutant, choose};

    use super::*;

    /// Each mutant, with the property that notices it.
    const EXPECTED: [(Mutant, &str); 15] = [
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

    #[test]
    fn each_mutant_is_detected() {
        let is_seen = |mutant, property: &str| {
            choose(Some(mutant));
            let mut seeds = 0..SEEDS;
            let seen = seeds.find(|seed| {
                let played = catch_unwind(AssertUnwindSafe(|| play(*seed)));
                matches!(&played, Ok(Err(violation)) if violation.property == property)
            });
            choose(None);
            println!("{mutant:?}: seed {seen:?}");
            seen.is_some()
        };
        let missed: Vec<Mutant> =
            EXPECTED.into_iter().filter(|(mutant, property)| !is_seen(*mutant, property)).map(|(m, _)| m).collect();
        assert_eq!(missed, []);
    }
}
