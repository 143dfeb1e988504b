//! Runs random histories that compare the real state with the model, crash at every write, and check that the same
//! commands produce the same bytes.

use std::collections::BTreeMap;

use handfast_protocol::Timestamp;
use handfast_queue::Done;
use handfast_queue::state::State;
use handfast_store::{MemStore, Store};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use crate::state::model::Model;
use crate::state::ops::{Drawer, Op, ops};
use crate::state::world::{Entry, World, dump, replay};

/// Runs a history on the state and the model, and compares them after every log entry.
fn run(ops: &[Op]) -> World {
    let mut world = World::new();
    let mut model = Model { now: world.now, ..Model::default() };
    model.begin_epoch();
    let mut drawer = Drawer::default();
    for (at, op) in ops.iter().enumerate() {
        let entry = match op {
            Op::Pass { millis } => {
                world.now = Timestamp(world.now.0 + u64::from(*millis));
                model.now = world.now;
                continue;
            }
            Op::Flush => {
                world.store.flush().unwrap();
                continue;
            }
            Op::BeginEpoch => Entry::BeginEpoch,
            Op::Command(command_op) => drawer.entry(&model, std::slice::from_ref(command_op)),
            Op::Several(operations) => drawer.entry(&model, operations),
        };
        let expected: Vec<_> = match &entry {
            Entry::BeginEpoch => {
                model.begin_epoch();
                Vec::new()
            }
            Entry::Commands(commands) => commands.iter().map(|command| model.apply(command.clone())).collect(),
        };
        let responses = world.apply_entry(entry);
        assert_eq!(responses, expected);
        world.responses.extend(responses);
        model.compare(&world, at % 16 == 0);
    }
    model.compare(&world, true);
    world
}

/// The random histories must produce every kind of result, not only refusals.
#[test]
fn histories_cover_every_kind_of_result() {
    let mut runner = TestRunner::deterministic();
    let mut reached: BTreeMap<String, u32> = BTreeMap::new();
    for _ in 0..256 {
        let world = run(&ops().new_tree(&mut runner).unwrap().current());
        for response in world.responses {
            let (Ok(Some(response)) | Err(response)) = response
                .map(|done| kind_of_done(&done))
                .map_err(|refused| format!("{refused:?}").split([' ', '(']).next().unwrap().to_owned())
            else {
                continue;
            };
            *reached.entry(response).or_default() += 1;
        }
    }
    let expected = [
        "Committed",
        "Conflict",
        "Created",
        "DeadLetterGone",
        "DeadLetterQueue",
        "Deleting",
        "DuplicateXid",
        "IdUsed",
        "OriginGone",
        "Prepared",
        "ProducerFenced",
        "ProducerGap",
        "ProducerUnknown",
        "QueueExists",
        "QueueGone",
        "QueueInDoubt",
        "Released",
        "Removed",
        "Repeated",
        "RolledBack",
        "Sent",
        "Set",
        "StageGone",
        "Staged",
        "Swept",
        "UnknownXid",
    ];
    assert_eq!(reached.keys().map(String::as_str).collect::<Vec<_>>(), expected, "{reached:?}");
}

/// `None`: nothing happened.
fn kind_of_done(done: &Done) -> Option<String> {
    let is_empty = match done {
        Done::Swept { removed, .. } => *removed == 0,
        Done::Removed(keys)
        | Done::Sent(keys)
        | Done::Committed(keys)
        | Done::RolledBack(keys)
        | Done::Released(keys) => keys.is_empty(),
        Done::Repeated(ids) => ids.is_empty(),
        Done::Created(_)
        | Done::Set
        | Done::Deleting
        | Done::Staged
        | Done::Prepared
        | Done::Remote
        | Done::Arrived(_) => false,
    };
    (!is_empty).then(|| format!("{done:?}").split([' ', '(']).next().unwrap().to_owned())
}

proptest! {
    /// G3, G4, G5, P10, P17, P22, P24-P27 over random histories; A18 and determinism on the same ones.
    #[test]
    fn state_matches_model(ops in ops(), kept in any::<prop::sample::Index>()) {
        let world = run(&ops);

        // A crash keeps some prefix of the writes since the last flush; the log above it is applied again.
        let unflushed = world.store.unflushed();
        let kept = kept.index(unflushed + 1);
        let mut store = world.store.crashed(kept);
        let mut state = State::open(&store).unwrap();
        for (now, entry) in &world.log[world.log.len() - unflushed + kept..] {
            replay(&mut store, &mut state, *now, entry.clone());
        }
        prop_assert_eq!(dump(&store), dump(&world.store));
        prop_assert_eq!(&state, &world.state);

        // The same commands give the same bytes.
        let mut store = MemStore::default();
        let mut state = State::open(&store).unwrap();
        for (now, entry) in &world.log {
            replay(&mut store, &mut state, *now, entry.clone());
        }
        prop_assert_eq!(dump(&store), dump(&world.store));
    }
}
