//! Leaderships (P2) and time (P4).

use bytes::Bytes;
use handfast_protocol::{Incarnation, Timestamp};
use handfast_queue::leader::{self, RequestRefused};
use handfast_state_machine::limits::FEATURE_LEVEL;
use handfast_state_machine::{Batch, Command, Entry, Event, Fatal, Node, Refusal, Request, Response, encode_batch};
use handfast_store::MemStore;
use std::sync::Arc;

use uuid::Uuid;

use crate::world::{World, queue};

fn create(name: &str) -> Request {
    Request::Queue(leader::Request::CreateQueue { name: queue(name), settings: Arc::default() })
}

#[test]
fn nothing_is_served_before_the_epoch_has_begun() {
    let mut world = World::new();
    world.lead();
    let request = world.send_request(create("orders"));
    assert_eq!(world.response(request), Some(Err(Refusal::NotLeader)));
    world.settle();
    assert_eq!(world.get(create("orders")), Ok(Response::Queue(leader::Response::Done)));
    assert_eq!(world.node.identity().unwrap().epoch, 2);
}

/// The leader has no checks for the levels up to 32, so it must never work at the level of such data.
#[test]
fn p64_a_stopped_cluster_of_an_older_level_serves_nothing_before_its_first_epoch() {
    let mut stopped = World::at_level(31);
    stopped.create("orders");
    stopped.send(None, "orders", "one");
    let mut world = stopped.reopened(0);
    world.node = world.node.in_cluster();
    let as_follower = world.send_request(create("early"));
    let (leadership, manager_id) = (Uuid::from_u128(2), Uuid::from_u128(7));
    world.step(Event::Lead { leadership, manager_id, incarnation: Incarnation(1), level: 32 });
    let as_elected = world.send_request(create("early"));
    assert_eq!(world.node.state().level(), 31);
    for request in [as_follower, as_elected] {
        assert_eq!(world.response(request), Some(Err(Refusal::NotLeader)));
    }
    world.settle();
    assert_eq!(world.node.state().level(), 32);
    assert_eq!(world.get(create("later")), Ok(Response::Queue(leader::Response::Done)));
    assert_eq!(world.node.state().queue.queue_named(&queue("orders")).unwrap().messages, 1);
    world.check();
}

/// A command that was proposed in one epoch has no effect in another. Its caller gets an unknown result (P2).
#[test]
fn p2_what_an_older_epoch_proposed_is_without_effect() {
    let mut world = World::new();
    let request = world.send_request(create("orders"));
    let mut out = Vec::new();
    world.node.flush(world.now, &mut out);
    let [handfast_state_machine::Action::Propose(late)] = out.as_slice() else { panic!("{out:?}") };
    let late = late.clone();

    world.lead();
    world.settle();
    let unknown = Err(Refusal::Queue(RequestRefused::Unknown));
    assert_eq!(world.response(request), Some(unknown));

    world.proposed.push(late);
    world.settle();
    let show = leader::Request::ShowQueue { name: queue("orders") };
    let missing = RequestRefused::QueueNotFound { name: queue("orders") };
    assert_eq!(world.queues(show), Err(Refusal::Queue(missing)));
    world.check();
}

/// A member may become leader again before its first epoch has started. The leadership that is later in the log serves
/// requests (P2).
#[test]
fn p2_the_second_of_two_leaderships_in_a_row_serves() {
    for followed_between in [false, true] {
        let mut world = World::new();
        world.lead();
        if followed_between {
            world.step(Event::Follow);
        }
        world.lead();
        world.settle();
        assert_eq!(world.node.identity().map(|identity| identity.epoch), Some(3), "{followed_between}");
        world.create("orders");
        world.check();
    }
}

/// A host is restored together with its disks, and begins an epoch whose number was used before (P1).
#[test]
fn p1_an_epoch_that_was_lost_gave_other_ids() {
    let [lost, again] = [100, 200].map(|leaderships| {
        let mut world = World::new();
        world.leaderships = leaderships;
        world.crash(0).begin()
    });
    assert_eq!(lost.epoch, again.epoch);
    assert_ne!(lost.sequence, again.sequence);
}

/// An entry from a newer binary stops an older one, which applies none of it (P31).
#[test]
fn p31_an_older_binary_stops_at_an_entry_from_a_newer_one() {
    let level = FEATURE_LEVEL + 1;
    let (leadership, manager_id, incarnation) = (Uuid::from_u128(1), Uuid::from_u128(7), Incarnation(1));
    let begin = Command::BeginEpoch { leadership, manager_id, incarnation, level };
    let batch = Batch { epoch: 0, now: Timestamp(1), number: 0, commands: vec![begin] };
    let entry = Entry { index: 1, position: Bytes::from_static(b"1"), payload: Some(encode_batch(&batch)) };
    let mut node = Node::open(MemStore::default()).unwrap();
    let result = node.step(Timestamp(1), Event::Committed { entries: vec![entry] }, &mut Vec::new());
    assert!(matches!(result, Err(Fatal::Newer { level: found }) if found == level), "{result:?}");
    assert_eq!(node.state().position(), None);
}

/// If the clock is set back, the time of the log is not (P4).
#[test]
fn p4_time_never_goes_back() {
    let mut world = World::new();
    world.now = Timestamp(10_000);
    world.create("orders");
    world.now = Timestamp(5_000);
    world.create("shipments");
    let Ok(leader::Response::Queues(views)) = world.queues(leader::Request::ListQueues) else { panic!() };
    let created: Vec<_> =
        views.iter().filter(|view| view.name != queue("dead-letter")).map(|view| view.created_at).collect();
    assert_eq!(created, vec![Timestamp(10_000); 2]);
}

/// Replaying the log gives the same state, whatever the store lost (A18).
#[test]
fn replay_gives_the_same_state() {
    let build = || {
        let mut world = World::with_queues(&["orders"]);
        world.send(None, "orders", "one");
        let id = world.begin();
        world.send(Some(id), "orders", "two");
        world
            .coordinator(handfast_coordinator::Request::Commit { id, votes: handfast_coordinator::Votes::default() })
            .unwrap();
        world
    };
    let writes = build().node.store().unflushed();
    for kept in 0..=writes {
        let mut world = build().crash(kept);
        world.check();
        assert_eq!(world.count("orders"), 2, "{kept} of {writes} writes kept");
        assert_eq!(world.receive(None, "orders").as_deref(), Some("one"));
        assert_eq!(world.receive(None, "orders").as_deref(), Some("two"));
    }
}
