//! Deterministic simulation of a three-member Raft cluster, with random faults drawn from one seed.
//!
//! The [`Replica`](crate::Replica), openraft, the log (driven without its thread) and the queue manager's state machine
//! are the production code, on an in-memory store. The disks, the network, the clock, the randomness and the processes
//! (one runtime each) are simulated. The code under test differs only in openraft's async runtime (`type_config.rs`).
//!
//! The server has no Raft transport yet: it passes `NoNetwork` to `Replica::member`, where these tests pass a simulated
//! network. They are in this crate because no other crate may use openraft or form a cluster.
//!
//! One thread runs the cluster tick by tick: faults, messages, clients, and then each member and its disk. A member's
//! clock advances only while it runs, so the same seed always gives the same run.
//!
//! The test server in `shell.rs` takes three precautions that a single-member server does not need. Each has a mutant
//! below that omits it.

mod checker;
mod clients;
mod counts;
mod member;
mod network;
mod plan;
mod runtime;
mod shell;
mod trace;
mod world;

use std::ops::Range;
use std::time::Duration;
use std::{env, thread};

use checker::Violation;
use counts::Counts;
use handfast_test_checkout::commit;
use plan::Plan;
pub(crate) use runtime::SeededRuntime;
use trace::Trace;
use world::World;

const MEMBERS: [u64; 3] = [1, 2, 3];

/// One step of simulated time. Events within it are seen at its end.
const TICK: Duration = Duration::from_millis(5);

/// The nightly runs take half a minute on two processors.
fn seeds() -> u64 {
    if std::env::var_os("HANDFAST_NIGHTLY").is_some() { 100 } else { 40 }
}

/// Each mutant must be caught within this many seeds. Otherwise the simulation is too weak.
const SEEDS_PER_MUTANT: u64 = 100;

const REPLAY: &str =
    "cargo test --profile ci -p handfast-replica --lib three_members_survive_every_seed -- --nocapture";

/// Deliberate bugs in storage and server, implemented in the test code, which prove that the checker detects them. The
/// last three omit a precaution that only a multi-member server needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mutant {
    /// The last commit of a log was acknowledged before its fsync.
    AcknowledgesBeforeSync,
    /// A restarted member does not know whom it has voted for.
    ForgetsVote,
    /// A store's position is durable without the effects.
    FlushesPositionOnly,
    /// The next leadership proposes the unanswered entries once more (P2).
    ProposesAgain,
    /// A leader proposes while no quorum is known to follow it. openraft drops such a proposal without an error.
    LeadsUnconfirmed,
    /// A log is purged before its leader knows that every member has the purged entries. The leader would then have to send
    /// a snapshot.
    PurgesUnconfirmed,
    /// A store is durable beyond its own log. This can happen because a quorum can commit without this member's disk.
    FlushesAheadOfLog,
}

/// Each mutant, with a fragment of the violation that must report it.
const MUTANTS: [(Mutant, &str); 7] = [
    (Mutant::AcknowledgesBeforeSync, "applied another entry"),
    (Mutant::ForgetsVote, "both led term"),
    (Mutant::FlushesPositionOnly, "has another state than its log gives"),
    (Mutant::ProposesAgain, "one proposal was committed"),
    (Mutant::LeadsUnconfirmed, "did not recover"),
    (Mutant::PurgesUnconfirmed, "did not recover"),
    (Mutant::FlushesAheadOfLog, "the log was lost or replaced"),
];

/// Events that must happen in some run. Otherwise the runs prove too little.
const REACHED: [&str; 15] = [
    "blackouts",
    "crashes",
    "directions cut",
    "disks failed",
    "ends of logs lost",
    "entries applied before the own log was durable",
    "entries committed",
    "messages doubled",
    "messages lost",
    "operations",
    "purges",
    "sends acknowledged",
    "starts cut off",
    "terms led",
    "uncommitted ends taken back",
];

/// Some mutants are exposed only by certain faults, so their plans make those faults more frequent.
fn plan_for(mutant: Mutant, seed: u64) -> Plan {
    let plan = Plan::new(seed);
    match mutant {
        Mutant::PurgesUnconfirmed => Plan { lost: Some(200), flushes: Some(50), ..plan },
        Mutant::FlushesAheadOfLog => Plan { power_losses: Some(200), slow_disks: Some(60), ..plan },
        Mutant::AcknowledgesBeforeSync
        | Mutant::ForgetsVote
        | Mutant::FlushesPositionOnly
        | Mutant::ProposesAgain
        | Mutant::LeadsUnconfirmed => plan,
    }
}

fn run(plan: Plan, mutant: Option<Mutant>, trace: Trace) -> (Result<(), Violation>, World) {
    let mut world = World::new(plan, mutant, trace);
    (world.run(), world)
}

/// Runs seeds until one fails, and adds up what happened in them.
fn run_all(seeds: Range<u64>) -> Counts {
    let mut counts = Counts::default();
    for seed in seeds {
        let (result, world) = run(Plan::new(seed), None, Trace::silent());
        if let Err(violation) = result {
            let plan = Plan::new(seed);
            panic!(
                "{plan:?}: {violation}\nat commit {}, to see it:\n    HANDFAST_MEMBERS_SEED={seed} {REPLAY}",
                commit()
            );
        }
        counts.merge(&world.counts);
    }
    counts
}

#[test]
fn three_members_survive_every_seed() {
    if let Some(seed) = env::var("HANDFAST_MEMBERS_SEED").ok().and_then(|seed| seed.parse().ok()) {
        let (result, world) = run(Plan::new(seed), None, Trace::verbose());
        println!("{:?}\n{:?}\n{result:?}", Plan::new(seed), world.counts);
        return result.unwrap();
    }
    let seeds = seeds();
    let counts = thread::scope(|scope| {
        let halves = [0..seeds / 2, seeds / 2..seeds].map(|seeds| scope.spawn(|| run_all(seeds)));
        let mut counts = Counts::default();
        halves.into_iter().for_each(|half| counts.merge(&half.join().expect("its message is above")));
        counts
    });
    println!("{seeds} seeds: {counts:?}");
    assert_eq!(counts.missing(&REACHED), [""; 0]);
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in 0..5 {
        let [first, second] = [(); 2].map(|()| {
            let (result, world) = run(Plan::new(seed), None, Trace::silent());
            (result, world.counts.clone(), world.trace.sum())
        });
        assert_eq!(first, second, "seed {seed}");
    }
}

#[test]
fn each_mutant_is_caught() {
    for (mutant, expected) in MUTANTS {
        let seen = (0..SEEDS_PER_MUTANT).find_map(|seed| {
            let (result, _) = run(plan_for(mutant, seed), Some(mutant), Trace::silent());
            let violation = result.err().map(|violation| violation.to_string()).unwrap_or_default();
            violation.contains(expected).then_some((seed, violation))
        });
        let (seed, violation) = seen.unwrap_or_else(|| panic!("{mutant:?} is not seen in {SEEDS_PER_MUTANT} seeds"));
        println!("{mutant:?}: seed {seed}: {violation}");
        let (result, _) = run(plan_for(mutant, seed), None, Trace::silent());
        assert_eq!(result.err().map(|violation| violation.to_string()), None, "{mutant:?}, and seed {seed} without it");
    }
}
