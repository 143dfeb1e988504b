//! Runs random seeds with crashes, power loss, disk failures and corruption, leadership changes, broken streams, and
//! lost or duplicated calls. `handfast-simulation soak` runs more seeds.

use std::collections::BTreeMap;

use handfast_checker::check_history;
use handfast_simulation::plan::Keyword;
use handfast_simulation::probes::{Probe, Probes};
use handfast_simulation::swarm::{self, Swarm};
use handfast_simulation::trial::try_plan;

/// The seeds of one round, and those with clusters, whose runs take longer.
const SEEDS: u64 = 500;
const CLUSTER_SEEDS: u64 = 100;
/// `.ci/run` ends after the first round in which the seeds have done enough.
const ROUNDS_MAX: u64 = 12;
const NIGHTLY_SEEDS: u64 = 20_000;
const NIGHTLY_ROUNDS_MAX: u64 = 3;

/// The average number of received messages for each seed.
const MESSAGES: u64 = 50;

/// The seeds must also reach every rare state, because runs in which nothing happens prove nothing.
#[test]
fn random_seeds_pass() {
    let run = |seeds, plan| swarm::run(seeds, plan).unwrap_or_else(|failed| panic!("{failed}"));
    let is_nightly = std::env::var_os("HANDFAST_NIGHTLY").is_some();
    let (seeds, cluster_seeds) = if is_nightly { (NIGHTLY_SEEDS, NIGHTLY_SEEDS) } else { (SEEDS, CLUSTER_SEEDS) };
    let (mut all, mut messages, mut never) = (Probes::default(), 0, Vec::new());
    let rounds = if is_nightly { NIGHTLY_ROUNDS_MAX } else { ROUNDS_MAX };
    for round in 0..rounds {
        let Swarm { probes, throughput } = run(round * seeds..(round + 1) * seeds, swarm::plan);
        let of_clusters = run(round * cluster_seeds..(round + 1) * cluster_seeds, swarm::cluster).probes;
        let of_incidents = run(round * seeds..(round + 1) * seeds, swarm::incidents).probes;
        println!("{probes}\n{throughput}\n{of_clusters}\n{of_incidents}");
        messages += probes[Probe::Worked];
        all.add(&probes);
        all.add(&of_clusters);
        all.add(&of_incidents);
        never = Probe::all().filter(|probe| all[*probe] == 0).map(Probe::keyword).collect();
        if never.is_empty() && messages >= (round + 1) * seeds * MESSAGES {
            return;
        }
    }
    assert!(never.is_empty(), "never reached: {never:?}");
    panic!("{messages} messages are too few for {} seeds", rounds * seeds);
}

/// Every property must be checked often enough, including those that need rare events. The exceptions need an earlier
/// version (`upgrade.rs`), replies (`replies.rs`), signatures (`signatures.rs`), express sends (`express.rs`) and
/// careless frameworks (`frameworks.rs`).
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
    assert_eq!(few, [("A19", 0), ("A44", 0), ("A45", 0), ("A46", 0), ("A47", 0), ("A52", 0), ("A53", 0), ("A60", 0)]);
}

const CHECKS_MIN: u64 = 50;
