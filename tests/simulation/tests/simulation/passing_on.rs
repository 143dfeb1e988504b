//! Tests whose permissions count when a message is passed on (S26 to S30).
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation passing_on::`

use handfast_simulation::routing::passing_on::play;

const SEEDS: u64 = 8;

#[test]
fn a_message_has_the_permissions_of_the_user_who_passes_it_on() {
    crate::play_each(0..SEEDS, play);
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::Mutant;
    use handfast_simulation::delivery::Violation;

    let expected = [
        (Mutant::AuthorizesFirstSender, "is in refunds@berlin, although"),
        (Mutant::AuthorizesForwarder, "is in payouts, although"),
        (Mutant::LetsSubscribersRemove, "lacks SetQueueProperties"),
        (Mutant::KeepsRemoteSubscriptions, "is in mine, although"),
        (Mutant::DropsWithheldCopies, "is in no queue"),
        (Mutant::KeepsDeadLetterSetting, "is in payouts, although"),
    ];
    for (mutant, words) in expected {
        let is_expected = |seen: Violation| seen.property == "A53" && seen.fact.contains(words);
        crate::detection::assert_detected(mutant, 0..SEEDS, play, is_expected);
    }
}
