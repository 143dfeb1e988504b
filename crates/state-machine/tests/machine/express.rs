//! Express sends (Q21): when they are acknowledged, and when their entry is proposed.

use std::time::Duration;

use handfast_protocol::Settings;
use handfast_queue::leader::limits::EXPRESS_BYTES_MAX;
use handfast_queue::leader::{self, RequestRefused};
use handfast_state_machine::limits::LINGER;
use handfast_state_machine::{Event, Refusal, Request, Response, Sizes};
use handfast_test_requests::receive_request;

use crate::world::{World, message, queue};

fn express(body: &str) -> Request {
    Request::Queue(leader::Request::SendExpress { messages: vec![message("readings", body)] })
}

/// Sends, commits nothing, and returns whether the send was acknowledged.
fn is_acknowledged(world: &mut World, body: &str) -> bool {
    let request = world.send_request(express(body));
    world.flush();
    matches!(world.response(request), Some(Ok(Response::Queue(leader::Response::Sent { ids, .. }))) if ids.len() == 1)
}

fn end_lingering(world: &mut World) {
    world.now = world.now.after(LINGER);
    world.step(Event::Tick);
    world.flush();
}

#[test]
fn sends_are_acknowledged_at_once_and_share_an_entry() {
    for mut world in [World::with_queues(&["readings"]), World::with_queues(&["readings"]).in_cluster()] {
        assert!((0..200).all(|number| is_acknowledged(&mut world, &number.to_string())));
        assert_eq!((world.proposed.len(), world.barriers.len()), (0, 0));
        end_lingering(&mut world);
        assert_eq!(world.proposed.len(), 1);
        world.settle();
        assert_eq!(world.responses, []);
        assert_eq!(world.receive(None, "readings").as_deref(), Some("0"));
    }
}

#[test]
fn a_waiting_receive_ends_the_lingering_and_gets_only_a_durable_message() {
    // With the smallest size, the send itself seals its entry.
    for batch_bytes in [1, Sizes::default().batch_bytes] {
        let mut world = World::with_queues(&["readings"]).with_sizes(Sizes { batch_bytes, ..Sizes::default() });
        let receive = receive_request(None, queue("readings"), Duration::from_secs(9));
        let request = world.send_request(Request::Queue(receive));
        assert!(is_acknowledged(&mut world, "1"));
        assert_eq!((world.proposed.len(), world.response(request)), (1, None));
        world.settle();
        assert!(matches!(world.response(request), Some(Ok(Response::Queue(leader::Response::Received(_))))));
    }
}

#[test]
fn a_durable_send_makes_the_earlier_ones_durable() {
    let mut world = World::with_queues(&["readings"]);
    assert!(is_acknowledged(&mut world, "1"));
    world.send(None, "readings", "2");
    assert!(is_acknowledged(&mut world, "3"));
    let mut world = world.crash(0);
    let received = Vec::from_iter(std::iter::from_fn(|| world.receive(None, "readings")));
    assert_eq!(received, ["1", "2"]);
}

#[test]
fn beyond_the_budget_a_sender_waits_for_the_disk() {
    let (mut world, body) = (World::with_queues(&["readings"]), "x".repeat(60 << 10));
    let acknowledged = (0..1_000).take_while(|_| is_acknowledged(&mut world, &body)).count();
    assert!((EXPRESS_BYTES_MAX * 9 / 10..=EXPRESS_BYTES_MAX).contains(&(acknowledged * body.len())), "{acknowledged}");
    world.settle();
    assert!(matches!(world.responses[..], [(_, Ok(_))]));
    assert_eq!(world.count("readings"), acknowledged as u64 + 1);
    assert!(is_acknowledged(&mut world, &body));
}

#[test]
fn acknowledged_messages_count_towards_the_quota() {
    let mut world = World::with_queues(&["readings"]);
    let changes = Settings::new().set("quota-messages", "1").unwrap();
    world.queues(leader::Request::SetQueue { name: queue("readings"), changes }).unwrap();
    assert!(is_acknowledged(&mut world, "1"));
    assert!(matches!(world.get(express("2")), Err(Refusal::Queue(RequestRefused::QueueFull { .. }))));
    world.check();
}

#[test]
fn the_end_of_an_epoch_answers_no_send_twice() {
    let mut world = World::with_queues(&["readings"]).in_cluster();
    assert!(is_acknowledged(&mut world, "1"));
    world.step(Event::Follow);
    assert_eq!(world.responses, []);
    assert!(world.node.drain_express());
}

#[test]
fn a_stop_carries_over_to_the_next_epoch() {
    let mut world = World::with_queues(&["readings"]);
    assert!(world.node.drain_express());
    world.lead();
    world.settle();
    assert!(!is_acknowledged(&mut world, "1"));
    world.settle();
    assert!(matches!(world.responses[..], [(_, Ok(_))]));
}
