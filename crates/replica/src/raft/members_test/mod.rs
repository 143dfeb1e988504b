//! Deterministic simulation of a cluster, with random faults drawn from one seed, and with scripted ones.
//!
//! [`Member`](crate::Member), openraft, the log (driven without its thread) and the queue manager's state machine are
//! the production code, on an in-memory store. The disks, the byte streams between members, the clock, the randomness
//! and the processes (one runtime each) are simulated. The code under test differs only in openraft's async runtime
//! (`type_config.rs`) and in the switches of a few [`Mutant`]s.
//!
//! Every run begins with a single server, which the others join. One thread runs the cluster tick by tick: faults,
//! connections, clients, and then each member and its disk. The same seed always gives the same run.
//!
//! The tests are in this crate because no other crate may use openraft.

mod checker;
mod clients;
mod counts;
mod host;
mod mutant;
mod network;
mod peers;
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
pub(super) use mutant::Mutant;
use plan::Plan;
pub(crate) use runtime::SeededRuntime;
use trace::Trace;
use world::{World, scenarios};

/// One step of simulated time. Events within it are seen at its end.
const TICK: Duration = Duration::from_millis(5);

/// The server's default election timeout, in ticks.
const TIMEOUT: u64 = 120;

fn time_of(ticks: u64) -> Duration {
    TICK * u32::try_from(ticks).expect("a run is short")
}

/// The seeds of the runs with random faults. `HANDFAST_MEMBERS_SEEDS=FIRST..END` selects others.
fn seeds() -> Range<u64> {
    let Ok(range) = env::var("HANDFAST_MEMBERS_SEEDS") else {
        return 0..if env::var_os("HANDFAST_NIGHTLY").is_some() { 400 } else { 20 };
    };
    let (first, end) = range.split_once("..").expect("FIRST..END");
    first.parse().unwrap()..end.parse().unwrap()
}

/// Each scenario runs with this many seeds, and one of them must expose each of its mutants.
const SEEDS_PER_SCENARIO: u64 = 3;

const REPLAY: &str = "scripts/cargo.sh test -p handfast-replica --lib a_cluster_survives_every_seed -- --nocapture";

/// Events that must happen in some run. Otherwise the runs prove too little.
const REACHED: [&str; 24] = [
    "barriers passed",
    "blackouts",
    "connections broken",
    "crashes",
    "crashes within a change",
    "directions cut",
    "disks failed",
    "disks full",
    "disks hung",
    "disks lost",
    "ends of logs lost",
    "entries committed",
    "members removed",
    "operations",
    "pauses",
    "purges",
    "restarts within an election timeout",
    "sends acknowledged",
    "snapshots received",
    "starts cut off",
    "tenures in a term that had one",
    "terms led",
    "transfers",
    "uncommitted ends taken back",
];

type Scenario = fn(&mut World) -> Result<(), Violation>;

fn run(plan: Plan, scenario: Scenario, trace: Trace) -> (Result<(), Violation>, World) {
    let mut world = World::new(plan, trace);
    (scenario(&mut world).and_then(|()| world.finish()), world)
}

/// Runs seeds until one fails, and adds up what happened in them.
fn run_all(seeds: impl Iterator<Item = u64>) -> Counts {
    let mut counts = Counts::default();
    for seed in seeds {
        let (result, world) = run(Plan::new(seed), scenarios::random_faults, Trace::silent());
        if let Err(violation) = result {
            let (plan, commit) = (Plan::new(seed), commit());
            panic!("{plan:?}: {violation}\nat commit {commit}, to see it:\n    HANDFAST_MEMBERS_SEED={seed} {REPLAY}");
        }
        counts.merge(&world.counts);
    }
    counts
}

#[test]
fn a_cluster_survives_every_seed() {
    if let Some(seed) = env::var("HANDFAST_MEMBERS_SEED").ok().and_then(|seed| seed.parse().ok()) {
        let (result, world) = run(Plan::new(seed), scenarios::random_faults, Trace::verbose());
        println!("{:?}\n{:?}\n{result:?}", Plan::new(seed), world.counts);
        return result.unwrap();
    }
    let counts = thread::scope(|scope| {
        let halves = [0, 1].map(|half| scope.spawn(move || run_all(seeds().skip(half).step_by(2))));
        let mut counts = Counts::default();
        halves.into_iter().for_each(|half| counts.merge(&half.join().expect("its message is above")));
        counts
    });
    println!("seeds {:?}: {counts:?}", seeds());
    assert_eq!(counts.missing(&REACHED), [""; 0]);
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in 0..4 {
        let [first, second] = [(); 2].map(|()| {
            let (result, world) = run(Plan::new(seed), scenarios::random_faults, Trace::silent());
            (result, world.counts.clone(), world.trace.sum())
        });
        assert_eq!(first, second, "seed {seed}");
    }
}

/// The scenario must pass, and with each mutant it must end in a violation that contains the given text.
fn check(scenario: Scenario, mutants: &[(Mutant, &str)]) {
    let trace = || if env::var_os("HANDFAST_MEMBERS_TRACE").is_some() { Trace::verbose() } else { Trace::silent() };
    let violation = |seed| run(Plan::calm(seed), scenario, trace()).0.err().map(|Violation(what)| what);
    for seed in 0..SEEDS_PER_SCENARIO {
        assert_eq!(violation(seed), None, "seed {seed}");
    }
    for &(mutant, expected) in mutants {
        let seen = (0..SEEDS_PER_SCENARIO).filter_map(|seed| mutant.during(|| violation(seed)));
        let mut seen = seen.inspect(|what| println!("{mutant:?}: {what}"));
        assert!(seen.any(|what| what.contains(expected)), "{mutant:?} is not caught with {expected:?}");
    }
}

#[test]
fn a26_blackouts_lose_nothing() {
    let mutants = [
        (Mutant::AcknowledgesBeforeSync, "has lost acknowledged entries"),
        (Mutant::ForgetsVote, "has forgotten its vote"),
        (Mutant::FlushesPositionOnly, "was received"),
    ];
    check(scenarios::blackouts, &mutants);
}

#[test]
fn a26_the_leader_is_lost_for_good_and_replaced() {
    check(scenarios::leader_lost, &[]);
}

#[test]
fn p2_a_new_tenure_proposes_nothing_again() {
    check(scenarios::tenures_ended, &[(Mutant::ProposesAgain, "one proposal was committed")]);
}

#[test]
fn p2_a_restarted_leader_needs_a_new_term() {
    check(scenarios::leader_restarted, &[]);
}

#[test]
fn p60_a_leader_that_hears_no_replies_is_replaced() {
    check(scenarios::replies_cut, &[(Mutant::LeadsUnheard, "serves without a quorum")]);
    check(scenarios::replies_of_a_minority, &[(Mutant::NeverSilent, "another member leads")]);
}

#[test]
fn p60_a_leader_whose_disk_hangs_is_replaced() {
    check(scenarios::leader_disk_hung, &[]);
}

#[test]
fn p60_a_leader_whose_disk_is_slow_is_replaced() {
    check(scenarios::leader_disk_slow, &[]);
}

#[test]
fn p60_a_restarted_follower_does_not_help_to_depose_the_leader() {
    check(scenarios::follower_restarted, &[]);
}

#[test]
fn p61_a_refusal_ends_the_tenure() {
    check(scenarios::replies_late, &[(Mutant::IgnoresRefusals, "without the proposal before it")]);
}

#[test]
fn p62_a_store_is_never_ahead_of_its_log() {
    check(scenarios::follower_disk_hung, &[(Mutant::AppliesBeforeOwnLog, "the log was lost or replaced")]);
}

#[test]
fn p66_p67_one_snapshot_brings_back_a_member_that_was_away() {
    let mutants = [
        (Mutant::KeepsAllLog, "bytes of log below its flush mark"),
        (Mutant::PurgesUnderSnapshot, "needs a second snapshot"),
        (Mutant::InstallsHalf, "the log was lost or replaced"),
    ];
    check(scenarios::follower_away, &mutants);
}

#[test]
fn p66_a_slow_member_does_not_make_the_log_grow() {
    check(scenarios::follower_slow, &[(Mutant::WaitsForSlowMember, "bytes of log below its flush mark")]);
}

#[test]
fn p69_a_new_leader_completes_a_change() {
    check(scenarios::leader_killed_within_change, &[(Mutant::LeavesJointConfiguration, "the members recover")]);
}

#[test]
fn p84_a_follower_whose_store_hangs_answers_heartbeats() {
    check(scenarios::follower_store_hung, &[(Mutant::IgnoresUnappliedEntries, "the follower answers heartbeats")]);
}

#[test]
fn openraft_tolerates_an_empty_read() {
    check(scenarios::reads_empty, &[]);
}

#[test]
fn a27_every_transfer_ends_with_a_leader() {
    check(scenarios::transfers, &[]);
}
