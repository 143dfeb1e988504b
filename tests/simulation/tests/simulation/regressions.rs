//! Regression tests: plans that once failed, each with the bug that it found.

use std::collections::BTreeSet;

use handfast_checker::history::{EventKind, Fact, Op};
use handfast_simulation::plan::{Mutant, Plan};
use handfast_simulation::swarm;
use handfast_simulation::trial::try_plan;

const FOUND: [(&str, &str); 15] = [
    (
        "a session whose first branch was rolled back by hand passed for a copy, and no failure counted any more",
        "two-phase orders=3 clients=3 flush-every=3 window=1 poisons=1 attempts=4 expiring=1 imported=3 onward=2 \
         combined=4 seed=16932337185047316451 only=8",
    ),
    (
        "the simulated worker kept its rows when a promoted server had forgotten their transaction",
        "marker-mysql orders=11 clients=1 imported=10 combined=1 older=1 site=1 early=1 seed=1799139400091479 only= \
         23:promotion:kill:arrive:late 48:session:nothing:arrive:late",
    ),
    (
        "the checker let no commit pass a keyed receive whose branch at the database was later resolved by hand",
        "standalone-two-phase orders=5 clients=3 work=16 attempts=1 imported=1 onward=2 combined=4 invoices=1 \
         settings=1 keys=3 by-key=1 seed=4370713561531403076 only=2,5,10,16,17,18,20,21,49",
    ),
    (
        "later commits passed a keyed receive whose database was down",
        "standalone-two-phase orders=42 clients=3 flush-every=2 imported=5 ballast=66 combined=2 settings=1 journal=1 \
         keys=3 by-key=1 seed=6540557078783623494 only=3",
    ),
    (
        "the simulated SQLite failed the probe beside a writer, so a poison message's last attempt never counted",
        "marker-sqlite orders=50 clients=3 flush-every=1 ready=2 delayed=1 work=0 poisons=3 attempts=5 expiring=6 \
         imported=40 ballast=749 journal=2 receives=2 seed=17122749016879028019 only=38",
    ),
    (
        "within was judged as if it could end without SQLite's write lock, which a paused client held",
        "marker-sqlite orders=32 clients=2 attempts=1 imported=13 combined=1 journal=1 early=2 cluster=1 \
         seed=2509189180976401038 only=8",
    ),
    (
        "the loss of a client's old connection, heard after its new one had asked for commit, kept the go from it: the client \
         waited with SQLite locked, the coordinator for the lock",
        "marker-sqlite 13:session:kill:arrive:soon",
    ),
    (
        "a trigger that stood still for longer than its lease never opened its queue again",
        "local 1:client:pause:arrive:late",
    ),
    (
        "a server that stood still while it started was judged by its start's time",
        "standalone-marker 3:server:nothing:arrive:at-once 7:server:pause:arrive:at-once",
    ),
    (
        "a transaction that had found no message was judged as if it could end without the queue manager, which stood still",
        "standalone-two-phase orders=3 clients=3 poisons=1 imported=3 onward=2 seed=2882303761517117875 only=2,6,11,26,29,30",
    ),
    (
        "with too many retries pending, a batch that ended at its byte limit let later messages overtake the next one",
        "local orders=24 clients=2 delayed=1 poisons=1 receives=3",
    ),
    (
        "a learner that had caught up without a quorum got no vote when the third member came back",
        "two-phase orders=1 clients=1 attempts=5 imported=1 ballast=390 combined=1 moves=1 journal=2 cluster=1 \
         seed=2602936625090189691 only=4,7,9,10,12,15,16,26,27,28,34,35,37,40,43,46,48,56,59,62,64,69,79,83,106,111",
    ),
    (
        "the checker expected the order of a receive that had passed an expired message, although a crash undid both",
        "standalone-two-phase orders=27 clients=3 work=0 attempts=2 expiring=6 imported=16 ballast=175 combined=2 \
         moves=1 letters=1 cluster=1 seed=12519049343152911615 only=1,2,3,5,6,7,10,11,12,15,16,17,18,19,20",
    ),
    (
        "the simulated SQLite kept the lock of a crashed server's fence for several transactions",
        "marker-sqlite orders=77 clients=3 flush-every=13 attempts=1 imported=42 ballast=1199 onward=1 combined=4 \
         invoices=1 settings=1 journal=1 cluster=1 seed=9852356647159532077 only=1,3,4,6,7,8,9,10,11,12,13,16,17",
    ),
    (
        "the workers left while an order waited in +later",
        "standalone-marker orders=19 clients=3 attempts=3 imported=11 onward=1 combined=4 journal=2 \
         seed=7182016256318098109 only=1,2,6,7,8,9,10,11,12,13,14,15,16,17,19,21,22,26",
    ),
];

#[test]
fn fixed_bugs_stay_fixed() {
    for (what, text) in FOUND {
        let plan = Plan::of_text(text).expect("it is a plan");
        if let Err(failed) = try_plan(&plan) {
            panic!("once: {what}\n{failed}");
        }
    }
}

const SERVERS: [&str; 2] = ["queues", "coordinator"];

/// When a question to a server is lost, the server counts as away for a moment. The history once said afterwards that it was
/// back, although it was down.
#[test]
fn a_crashed_server_is_unavailable_until_it_starts() {
    for seed in 0..200 {
        let ran = swarm::try_seed(seed, Mutant::None).unwrap_or_else(|failed| panic!("{failed}"));
        let mut down = BTreeSet::new();
        for event in ran.history.events.iter().filter(|event| SERVERS.contains(&event.process.as_str())) {
            match &event.what {
                EventKind::Info(Fact::Crashed { .. }) => _ = down.insert(&event.process),
                EventKind::Ok(Op::Start) => _ = down.remove(&event.process),
                EventKind::Info(Fact::Available) => assert!(!down.contains(&event.process), "seed {seed}: {event:?}"),
                _ => {}
            }
        }
    }
}
