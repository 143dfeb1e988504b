//! Proves that the simulation detects every mutant within `SEEDS` seeds, and for the expected reason.
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation mutants::`

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use handfast_simulation::plan::{Mutant, Plan};
use handfast_simulation::swarm;
use handfast_simulation::trial::{Failed, try_plan};

const SEEDS: u64 = 10_000;

/// A plan that detects each mutant. If one no longer does, the seeds are searched, which is slow in `.ci/run` because it
/// compiles the mutants without optimisation. `UPDATE=1` stores the plans that the search finds.
const KNOWN: &str = include_str!("mutant_plans.txt");

/// A search begins with these seeds of the stored plan's scenario, which is far more likely to succeed than a random one.
const SEEDS_OF_KNOWN: u64 = 200;

/// The threads share the search for each mutant, because a few mutants take a hundred times as many seeds as most.
const THREADS: usize = 2;

/// Each mutant with its expected failure: the property that does not hold or the way in which the run gets stuck, and
/// sometimes words of the message.
const EXPECTED: [(&str, &str); 87] = [
    ("answers-before-sync", "A11"),
    ("purges-before-flush", "broken"),
    ("skips-replay", "A10"),
    ("presumes-delegated", "A7"),
    ("looks-without-fence", "A7"),
    ("trusts-visible-row", "A1"),
    ("decides-without-flush", "A1"),
    ("takes-unknown-for-rolled-back", "A3"),
    ("reports-what-it-hopes", "A1"),
    ("goes-on-undecided", "A4"),
    ("sweeps-everything", "A11"),
    ("acknowledges-undone", "A1"),
    ("votes-before-sync", "A2"),
    ("forgets-to-roll-back", "not done"),
    ("waits-for-everybody", "A24"),
    ("takes-rollback-for-commit", "A1"),
    ("goes-on-after-error", "A4"),
    ("trusts-any-transaction", "A1"),
    ("writes-outside", "A1"),
    ("marks-unflushed", "A4"),
    ("blames-for-outages", "A9"),
    ("applies-twice", "A18"),
    ("trusts-tail", "broken"),
    ("skips-directory-sync", "broken"),
    ("goes-on-after-sync-error", "A10"),
    ("takes-torn-for-whole", "broken"),
    ("takes-damage-for-the-end", "A22"),
    ("freezes-clock", "not done"),
    ("writes-in-two", "A10"),
    ("applies-stale-epochs", "A15"),
    ("serves-behind", "A8"),
    ("shows-held-sends", "A5"),
    ("reuses-transaction-ids", "A15"),
    ("decides-before-votes", "A2"),
    ("takes-refusal-for-vote", "A2"),
    ("commits-for-anybody", "A1"),
    ("believes-anybody", "A1"),
    ("goes-before-delegated", "A1"),
    ("takes-silence-for-rollback", "A7"),
    ("takes-doubt-for-rollback", "A7"),
    ("takes-unreachable-for-rollback", "A7"),
    ("sweeps-live", "A7"),
    ("sweeps-once", "not done"),
    ("presumes-commit", "A1"),
    ("takes-silence-for-vote", "A2"),
    ("forgets-heuristics", "A12"),
    ("forgets-before-acknowledged", "A11"),
    ("responds-before-services", "A11"),
    ("notifies-out-of-order", "A8"),
    ("commits-beside-databases", "A41"),
    ("ignores-hold", "A5"),
    ("commits-backwards", "A8"),
    ("adopts-without-operator", "A7"),
    ("clears-markers-early", "A7"),
    ("drops-prepared", "A1"),
    ("expires-held", "invariant"),
    ("hands-out-newest", "A8"),
    ("redelivers-last", "A8"),
    ("reads-past-held", "A8"),
    ("counts-no-attempt", "not done"),
    ("blames-messages", "A9"),
    ("leaks-memory-budget", "A17"),
    ("keeps-read-only", "A16"),
    ("wakes-nobody", "not done"),
    ("takes-repeated-for-new", "A7"),
    ("sends-backwards", "A8"),
    ("takes-any-stream", "A17: P24"),
    ("commits-unsent", "A1"),
    ("commits-unjoined", "A1"),
    ("keeps-dead-lettered", "not done"),
    ("moves-in-two", "A7"),
    ("moves-held", "invariant"),
    ("journals-at-receive", "A42"),
    ("drops-without-target", "A9"),
    ("refuses-prepared-when-full", "A40"),
    ("overtakes-refusal", "A17: Q5"),
    ("reads-past-undecided", "A8"),
    ("batches-failed", "not done"),
    ("passes-locked-key", "A41: was delivered from"),
    ("passes-retrying-key", "A41: was delivered from"),
    ("stalls-key", "not done"),
    ("reorders-non-empty", "invariant: Keys"),
    ("releases-key-early", "A41: had committed"),
    ("authorizes-only-at-connect", "A50"),
    ("skips-permission-check", "A50"),
    ("records-after-change", "A51"),
    ("overtakes-lookup", "A8"),
];

/// The same for the mutants that only the seeds with clusters can show.
const IN_CLUSTERS: [(&str, &str); 6] = [
    ("ignores-refusals", "panicked: applied in the order in which they were proposed"),
    ("own-incarnation", "not done"),
    ("own-level", "panicked: newer version"),
    ("keeps-mirrors", "A18"),
    ("absence-unasked", "A11: before queues had"),
    ("outcome-unasked", "A25"),
];

/// The same for those that need an incident.
const IN_INCIDENTS: [(&str, &str); 19] = [
    ("accepts-commit-at-copy", "A17: lost"),
    ("forgets-commit-at-copy", "A17: repeated"),
    ("commits-unprobed", "A17: repeated"),
    ("prepares-unprobed", "A17: repeated"),
    ("ignores-not-writable", "A17: lost"),
    ("trusts-recreated-tables", "A17: repeated"),
    ("forgets-missing-tables", "A17: repeated"),
    ("verifies-dropped-markers", "A17: reports the loss"),
    ("verifies-forced-commits", "A17: reports the loss"),
    ("compares-with-other-copy", "A17: repeated"),
    ("ignores-watermark-beyond", "A17: repeated"),
    ("ignores-unknown-series", "A17: repeated"),
    ("ignores-unknown-markers", "A17: repeated"),
    ("attaches-before-verdict", "not done"),
    ("trusts-absence-after-restore", "A17: repeated"),
    ("trusts-verdict-after-drop", "A17: repeated"),
    ("applies-before-standby", "A17: that this server lacks"),
    ("acts-ahead-of-standby", "A17: that this server lacks"),
    ("releases-at-epoch-end", "panicked: P24"),
];

/// The same for those that need send rows.
const WITH_SAVEPOINTS: [(&str, &str); 4] = [
    ("keeps-undone-sends", "A6: undone"),
    ("undoes-without-marker", "A17: lost"),
    ("forgets-send-rows", "A6: undone"),
    ("clears-send-rows-early", "A7: is lost from"),
];

/// The line of a mutant that the main simulation detects.
fn line_of(mutant: Mutant) -> Option<&'static (&'static str, &'static str)> {
    EXPECTED
        .iter()
        .chain(&IN_CLUSTERS)
        .chain(&IN_INCIDENTS)
        .chain(&WITH_SAVEPOINTS)
        .find(|(name, _)| *name == mutant.name())
}

/// Returns a plan that detects the mutant for the expected reason.
fn detect(mutant: Mutant) -> Option<Plan> {
    let line @ (name, expected) = line_of(mutant).expect("the mutant has a line");
    let plan_of = match line {
        _ if IN_CLUSTERS.contains(line) => swarm::cluster,
        _ if IN_INCIDENTS.contains(line) => swarm::incidents,
        _ if WITH_SAVEPOINTS.contains(line) => swarm::savepoints,
        _ => swarm::plan,
    };
    let (kind, words) = expected.split_once(": ").unwrap_or((expected, ""));
    let is_it = |failed: &Failed| failed.kinds.contains(kind) && failed.why.iter().any(|why| why.contains(words));
    let known = KNOWN.lines().map(|line| Plan::of_text(line).expect("it is a plan"));
    let known: Vec<Plan> = known.filter(|plan| plan.scenario.mutant == mutant).collect();
    if let Some(plan) = known.iter().find(|plan| try_plan(plan).is_err_and(|failed| is_it(&failed))) {
        return Some(plan.clone());
    }
    println!("{name:32} is no longer detected by its plan");
    let try_seed = |seed| {
        let similar = known.first().filter(|_| seed < SEEDS_OF_KNOWN).cloned().map(|mut plan| {
            plan.scenario.random_faults.iter_mut().for_each(|random_faults| random_faults.seed = seed);
            plan
        });
        let mut plan = similar.unwrap_or_else(|| plan_of(seed.saturating_sub(SEEDS_OF_KNOWN)));
        plan.scenario.mutant = mutant;
        try_plan(&plan)
    };
    let is_seen = AtomicBool::new(false);
    let look = |first| {
        let mut seeds =
            (first..SEEDS_OF_KNOWN + SEEDS).step_by(THREADS).take_while(|_| !is_seen.load(Ordering::Relaxed));
        let failed = seeds.find_map(|seed| try_seed(seed).err().filter(is_it));
        is_seen.fetch_or(failed.is_some(), Ordering::Relaxed);
        failed
    };
    let failed = thread::scope(|scope| {
        let looking: Vec<_> = (0..THREADS as u64).map(|first| scope.spawn(move || look(first))).collect();
        looking.into_iter().find_map(|thread| thread.join().expect("a run that panics is a result"))
    });
    println!("{name:32} {}", failed.as_ref().map_or("not seen".to_owned(), |failed| failed.to_string()));
    failed.map(|failed| *failed.plan)
}

#[test]
#[cfg_attr(not(feature = "mutants"), ignore = "needs --features mutants")]
fn every_mutant_is_detected_for_the_expected_reason() {
    let (mut plans, mut missed) = (BTreeMap::new(), Vec::new());
    for mutant in Mutant::every().filter(|mutant| line_of(*mutant).is_some()) {
        match detect(mutant) {
            Some(plan) => drop(plans.insert(mutant.name(), format!("{plan}\n"))),
            None => missed.push(mutant),
        }
    }
    assert_eq!(missed, []);
    if std::env::var_os("UPDATE").is_some() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/simulation/mutant_plans.txt");
        std::fs::write(path, plans.into_values().collect::<String>()).unwrap();
    }
}

/// The smaller simulations detect the mutants that have no line here, and name them by keyword or by variant.
#[test]
fn every_other_mutant_is_named_by_another_test() {
    let files = std::fs::read_dir("tests/simulation").unwrap().map(|entry| entry.unwrap().path());
    let lists = ["mutants.rs", "mutant_plans.txt", "rules.rs"];
    let tests = files.filter(|file| file.is_file() && !lists.iter().any(|list| file.ends_with(list)));
    let text: String = tests.map(|file| std::fs::read_to_string(file).unwrap()).collect();
    let words = BTreeSet::from_iter(text.split(|sign: char| !sign.is_alphanumeric() && sign != '-'));
    for mutant in Mutant::every().filter(|mutant| line_of(*mutant).is_none()) {
        let variant = if let Mutant::Core(core) = mutant { format!("{core:?}") } else { format!("{mutant:?}") };
        assert!(words.contains(mutant.name()) || words.contains(variant.as_str()), "no test detects {variant}");
    }
}

/// Each stored plan fails if the code has its mutant's bug, so these few runs stand for many seeds.
#[test]
fn the_stored_plans_pass_without_their_bugs() {
    for line in KNOWN.lines() {
        let words: Vec<&str> = line.split(' ').filter(|word| !word.starts_with("mutant=")).collect();
        if let Err(failed) = try_plan(&Plan::of_text(&words.join(" ")).unwrap()) {
            panic!("{failed}");
        }
    }
}
