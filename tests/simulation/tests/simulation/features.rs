//! Tests express sends, joined transactions, replies, signatures, scheduled messages and topics, alone and together.
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation features::`

use std::panic::catch_unwind;

use handfast_simulation::features::{EXPRESS, Features, PARTIES, REPLIES, SIGNATURES, TIMES, TOPICS};
use handfast_simulation::features::{
    Reached, configures_all_or_nothing, features_of, is_cluster, largest_entry, play, play_accounts, play_revocations,
    play_unique_jobs, reroutes_exactly_once,
};

const VARIABLE: &str = "HANDFAST_FEATURES_SEEDS";

/// So many seeds have each set of features once, on a single server and on a cluster.
const ROUND: u64 = 126;
const SEEDS: u64 = 2 * ROUND;

/// A backlog with 2,400 copies, and the most that one entry may make of them.
const BACKLOG: usize = 800;
const COPIES_MAX: u64 = 1_000;

/// Messages that must arrive, with the features that they have used.
const MEETINGS: [(Features, &str); 18] = [
    (EXPRESS | PARTIES, "an express send beside a prepared branch"),
    (EXPRESS | REPLIES, "a reply to an express request"),
    (EXPRESS | SIGNATURES, "a signed express send"),
    (EXPRESS | TIMES, "a scheduled express send"),
    (EXPRESS | TOPICS, "an express send to a topic"),
    (PARTIES | REPLIES, "a reply from a connection that has joined the branch"),
    (PARTIES | SIGNATURES, "a signed message in a joined transaction"),
    (PARTIES | TIMES, "a scheduled message in a joined transaction"),
    (PARTIES | TOPICS, "a joined transaction that publishes"),
    (REPLIES | SIGNATURES, "a signed reply"),
    (REPLIES | TIMES, "a scheduled reply"),
    (REPLIES | TOPICS, "a reply to a topic"),
    (SIGNATURES | TIMES, "a signed scheduled message"),
    (SIGNATURES | TOPICS, "a signed message through a topic"),
    (TIMES | TOPICS, "a scheduled message to a topic"),
    (SIGNATURES | TIMES | TOPICS, "a signed scheduled message through a topic"),
    (PARTIES | TIMES | TOPICS, "a joined transaction that schedules a message for a topic"),
    (REPLIES | SIGNATURES | TOPICS, "a signed reply through a topic"),
];

/// Plays each seed, and panics with all violations.
fn play_all(seeds: impl Iterator<Item = u64>) -> Vec<(u64, Reached)> {
    let (mut runs, mut failed) = (Vec::new(), Vec::new());
    for seed in seeds {
        let repeat = format!("repeat it with {VARIABLE}={seed}..{} ./check where_features_meet", seed + 1);
        match catch_unwind(|| play(seed)) {
            Ok(Ok(reached)) => runs.push((seed, reached)),
            Ok(Err(violation)) => failed.push(format!("{violation}; {repeat}")),
            Err(_) => failed.push(format!("a run has panicked; {repeat}")),
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    runs
}

/// These workloads have rare interleavings of their own, and their runs alone are short.
#[test]
fn the_properties_hold_for_one_feature_alone() {
    let one_in = if std::env::var_os("HANDFAST_NIGHTLY").is_some() { 1 } else { 4 };
    for (feature, runs) in [(TIMES, 2_000), (PARTIES, 1_000), (EXPRESS, 400)] {
        play_all((SEEDS..).filter(|seed| features_of(*seed) == feature).take(runs / one_in));
    }
}

#[test]
fn the_properties_hold_where_features_meet() {
    let runs = play_all(crate::seeds(VARIABLE, SEEDS, 100 * ROUND));
    let expect = |what: &str, count: usize, least: usize| {
        println!("{count:6} of at least {least:4}: {what}");
        assert!(count >= least || (runs.len() as u64) < SEEDS, "too few runs have {what}");
    };
    for (features, what) in MEETINGS {
        let arrivals = runs.iter().flat_map(|(_, reached)| &reached.arrivals);
        expect(what, arrivals.filter(|used| **used & features == features).count(), 1);
    }
    for cluster in [false, true] {
        let runs = || runs.iter().filter(|(seed, _)| is_cluster(*seed) == cluster);
        let total = |count: fn(&Reached) -> usize| runs().map(|(_, reached)| count(reached)).sum();
        let with = |feature: Features| runs().filter(|(seed, _)| features_of(*seed) & feature != 0).count();
        expect("a lost express message", total(|reached| reached.lost), 1);
        expect("a reply", total(|reached| reached.replies), 5 * with(REPLIES));
        expect("an admitted message", total(|reached| reached.admitted), 3 * with(SIGNATURES));
        expect("a copy", total(|reached| reached.copies), 9 * with(TOPICS));
    }
}

#[test]
fn a_seed_repeats_its_run() {
    (ROUND - 2..ROUND).for_each(|seed| assert_eq!(play(seed), play(seed)));
}

#[test]
fn changes_in_one_step_leave_no_message_without_a_route() {
    (0..10).for_each(|seed| assert!(configures_all_or_nothing(seed), "seed {seed}"));
}

#[test]
fn a_filter_moves_to_another_subscriber_without_a_gap() {
    (0..10).for_each(|seed| assert!(reroutes_exactly_once(seed), "seed {seed}"));
}

#[test]
fn accounts_have_their_own_users_and_the_groups_of_their_tokens() {
    (0..20).for_each(|seed| assert_eq!(play_accounts(seed), Ok(()), "seed {seed}"));
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected_among_accounts() {
    use handfast_mutants::Mutant::{
        AdmitsWithoutGroup, BelievesOlderTokens, GivesKeysToAccounts, IdentifiesByName, SharesGroupsAmongTokens,
    };

    for mutant in
        [IdentifiesByName, AdmitsWithoutGroup, BelievesOlderTokens, GivesKeysToAccounts, SharesGroupsAmongTokens]
    {
        let violation = crate::detection::with_mutant(mutant, || (0..20).find_map(|seed| play_accounts(seed).err()));
        assert_eq!(violation.map(|violation| violation.property), Some("A62"), "{mutant:?}");
    }
}

#[test]
fn no_file_restores_a_revoked_credential() {
    (0..10).for_each(|seed| assert_eq!(play_revocations(seed), Ok(()), "seed {seed}"));
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected_among_revocations() {
    use handfast_mutants::Mutant::{RestoresBindings, TakesRevokedKeys};

    for mutant in [TakesRevokedKeys, RestoresBindings] {
        let violation = crate::detection::with_mutant(mutant, || (0..10).find_map(|seed| play_revocations(seed).err()));
        assert_eq!(violation.map(|violation| violation.property), Some("A50"), "{mutant:?}");
    }
}

#[test]
fn the_first_commit_takes_an_idempotency_key() {
    (0..20).for_each(|seed| assert_eq!(play_unique_jobs(seed), Ok(()), "seed {seed}"));
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected_among_idempotency_keys() {
    use handfast_mutants::Mutant::{ComparesOnlyAtSend, DropsDifferentSends, RemembersRollbacks};

    for mutant in [ComparesOnlyAtSend, DropsDifferentSends, RemembersRollbacks] {
        let violation = crate::detection::with_mutant(mutant, || (0..20).find_map(|seed| play_unique_jobs(seed).err()));
        assert_eq!(violation.map(|violation| violation.property), Some("A47"), "{mutant:?}");
    }
}

#[test]
fn an_entry_makes_a_bounded_number_of_copies() {
    assert!(largest_entry(BACKLOG) <= COPIES_MAX);
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::Mutant;

    use crate::detection::{assert_detected, with_mutant};

    let expected = [
        (Mutant::ExpressIgnoresDelete, EXPRESS, "A45", "has survived"),
        (Mutant::ExpressIgnoresRemoval, EXPRESS, "A45", "has survived"),
        (Mutant::ExpressWhileStopping, EXPRESS, "A45", "stopped cleanly"),
        (Mutant::ForgivesLostAssociation, PARTIES, "A55", ""),
        (Mutant::OvertakesCommand, PARTIES, "A13", ""),
        (Mutant::ForgivesPrepared, PARTIES, "A9", ""),
        (Mutant::CommitsUnfinished, PARTIES, "A55", ""),
        (Mutant::ReusesTokens, PARTIES, "A55", ""),
        (Mutant::ForgivesPassedTokens, PARTIES, "A55", ""),
        (Mutant::RefusesLateReplies, REPLIES, "A44", "was refused"),
        (Mutant::DropsUndeliverableReplies, REPLIES, "A44", "is lost"),
        (Mutant::RepliesAnywhere, REPLIES, "A44", "may not be in payments"),
        (Mutant::AdmitsAnyKey, SIGNATURES, "A52", "no current key of its sender"),
        (Mutant::AdmitsOtherQueues, SIGNATURES, "A52", "was signed for inbox"),
        (Mutant::MovesIntoSigned, SIGNATURES, "A52", "is not signed"),
        (Mutant::DeliversCancelled, TIMES, "A20", ""),
        (Mutant::RemembersRefusals, TIMES, "A47", ""),
        (Mutant::KeepsStagedSends, TIMES, "A47", ""),
        (Mutant::DropsRejectedSends, TIMES, "A47", ""),
        (Mutant::IgnoresUnknownCauses, TIMES, "A9", ""),
        (Mutant::CopiesKeepId, TOPICS, "A46", "has the id of a copy"),
        (Mutant::DistributesInTwo, TOPICS, "A46", "has no copy"),
        (Mutant::DropsRefusedCopies, TOPICS, "A46", "small was subscribed"),
        (Mutant::CopiesOlderMessages, TOPICS, "A46", "was not subscribed"),
    ];
    // A mutant may also cause a panic, which does not count.
    let play = |seed| catch_unwind(|| play(seed).map(drop)).unwrap_or(Ok(()));
    for (mutant, feature, property, words) in expected {
        // The runs with few features are the shortest.
        let mut seeds: Vec<u64> = (0..SEEDS).filter(|seed| features_of(*seed) & feature != 0).collect();
        seeds.sort_by_key(|seed| features_of(*seed).count_ones());
        assert_detected(mutant, seeds, play, |seen| seen.property == property && seen.fact.contains(words));
    }
    assert!(with_mutant(Mutant::DistributesAllAtOnce, || largest_entry(BACKLOG)) > COPIES_MAX);
    assert!(!with_mutant(Mutant::ReroutesWithoutBacklog, || (0..10).all(reroutes_exactly_once)));
    for mutant in [Mutant::ConfiguresInParts, Mutant::ConfiguresOnStaleState, Mutant::IgnoresRevision] {
        assert!(!with_mutant(mutant, || (0..10).all(configures_all_or_nothing)), "{mutant:?}");
    }
}
