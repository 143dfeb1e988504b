//! Generates the seed corpus with Handfast's own encoders.

mod amqp;
mod archive;
mod directory;
mod discovery;
mod entries;
mod envelopes;
mod logs;
mod messages;
mod raft;
mod srmp;
mod texts;
mod users;

use handfast_protocol::{CoordinatorId, GlobalId, Incarnation};
use uuid::Uuid;

/// Target, name, bytes.
pub type Seed = (&'static str, String, Vec<u8>);

pub fn all() -> Vec<Seed> {
    let seeds = [
        amqp::seeds(),
        archive::seeds(),
        directory::seeds(),
        discovery::seeds(),
        envelopes::seeds(),
        entries::seeds(),
        logs::seeds(),
        messages::seeds(),
        raft::seeds(),
        srmp::seeds(),
        texts::seeds(),
        users::seeds(),
        schedules(),
    ];
    seeds.into_iter().flatten().collect()
}

fn seed(target: &'static str, name: &str, bytes: impl Into<Vec<u8>>) -> Seed {
    (target, name.to_owned(), bytes.into())
}

fn id() -> GlobalId {
    GlobalId {
        coordinator: CoordinatorId(Uuid::from_u128(0x0198_c5f2_a6b7_7c10_b3f1_a2b3_c4d5_e6f7)),
        incarnation: Incarnation(300),
        epoch: 2,
        sequence: 70_000,
    }
}

/// Each commit mode: three orders, one of them poisonous, two clients; then a fault at each victim.
fn schedules() -> Vec<Seed> {
    const SIZES: [u8; 10] = [0; 10];
    // Orders, poisons, expiring, padding, clients, onward, imported, the sizes, no nemesis.
    let scenario = |commit_mode: u8| [&[commit_mode, 2, 1, 0, 40, 1, 1, 1], &SIZES[..], &[0]].concat();
    let fault = |victim: u8| [victim, 0, 12, 1, 0, 0];
    let fault_free = (0..6).map(|commit_mode| seed("schedule", &format!("calm_{commit_mode}"), scenario(commit_mode)));
    let with_fault = (0..6).map(|commit_mode| {
        let bytes = scenario(commit_mode).into_iter().chain((0..5).flat_map(fault));
        seed("schedule", &format!("struck_{commit_mode}"), bytes.collect::<Vec<_>>())
    });
    fault_free.chain(with_fault).collect()
}
