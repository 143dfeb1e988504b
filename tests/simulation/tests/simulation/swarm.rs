//! Runs random seeds with crashes, power loss, disk failures and corruption, leadership changes, broken streams, and
//! lost or duplicated calls. `handfast-simulation soak` runs more seeds.

use std::collections::BTreeMap;

use handfast_checker::check_history;
use handfast_simulation::probes::Probe;
use handfast_simulation::swarm::{self, Swarm};
use handfast_simulation::trial::try_plan;

fn seeds() -> u64 {
    if std::env::var_os("HANDFAST_NIGHTLY").is_some() { 20_000 } else { 6_000 }
}

/// A run with clusters takes longer, so `.ci/run` has fewer of them.
fn cluster_seeds() -> u64 {
    if std::env::var_os("HANDFAST_NIGHTLY").is_some() { 20_000 } else { 1_200 }
}

/// The average number of received messages for each seed.
const MESSAGES: u64 = 50;

/// The seeds must also reach every rare state, because runs in which nothing happens prove nothing.
#[test]
fn random_seeds_pass() {
    let run = |seeds, plan| swarm::run(0..seeds, plan).unwrap_or_else(|failed| panic!("{failed}"));
    let Swarm { mut probes, throughput } = run(seeds(), swarm::plan);
    println!("{probes}\n{throughput}");
    assert!(probes[Probe::Worked] >= seeds() * MESSAGES, "these are too few messages: {probes}");
    let of_clusters = run(cluster_seeds(), swarm::cluster).probes;
    println!("{of_clusters}");
    probes.add(&of_clusters);
    let never: Vec<&str> =
        Probe::ALL.into_iter().filter(|(probe, _)| probes[*probe] == 0).map(|(_, what)| what).collect();
    assert!(never.is_empty(), "never reached: {never:?}");
}

/// Every property must be checked often enough, including those that need rare events. The exceptions need an earlier
/// version (`upgrade.rs`) and express sends (`express.rs`).
#[test]
fn properties_are_not_idle() {
    let mut checked: BTreeMap<&str, u64> = BTreeMap::new();
    for plan in (0..500).map(swarm::plan).chain((0..200).map(swarm::cluster)) {
        let ran = try_plan(&plan).unwrap_or_else(|failed| panic!("{failed}"));
        for verdict in check_history(&ran.history).verdicts {
            *checked.entry(verdict.id).or_default() += verdict.checks;
        }
    }
    println!("{checked:?}");
    let few: Vec<(&str, u64)> = checked.into_iter().filter(|(_, count)| *count < CHECKS_MIN).collect();
    assert_eq!(few, [("A19", 0), ("A45", 0)]);
}

const CHECKS_MIN: u64 = 50;
