//! The leader of a cluster: held responses (P73), the end of an epoch (P74), and reports after applying (P80).

use std::time::Duration;

use handfast_coordinator as coordinator;
use handfast_coordinator::{Note, ResourceRequest, ResourceResponse, Votes};
use handfast_protocol::{ConnectionId, GlobalId, Heuristic, RequestId, ResourceKind, ResourceName};
use handfast_queue::leader::{self, RequestRefused};
use handfast_state_machine::{Event, Refusal, Request, Response, local_branch};
use handfast_test_requests::receive_request;

use crate::world::{World, message, queue, resource};

fn cluster() -> World {
    World::with_queues(&["orders"]).in_cluster()
}

fn list() -> Request {
    Request::Queue(leader::Request::ListQueues)
}

fn send(name: &str) -> Request {
    Request::Queue(leader::Request::SendPipelined { line: 1, messages: vec![message(name, "one")] })
}

fn held(world: &World) -> u64 {
    world.node.gauges().iter().find(|gauge| gauge.name == "responses_held").unwrap().value
}

fn answered(world: &World) -> Vec<RequestId> {
    world.responses.iter().map(|(request, _)| *request).collect()
}

#[test]
fn p73_a_single_server_holds_nothing() {
    let mut world = World::new();
    let request = world.send_request(list());
    assert_eq!(answered(&world), [request]);
    world.flush();
    assert!(world.barriers.is_empty());
}

#[test]
fn p73_a_barrier_releases_only_what_was_computed_before_it() {
    let mut world = cluster();
    let before = [world.send_request(list()), world.send_request(send("missing"))];
    world.flush();
    let after = world.send_request(list());
    assert_eq!((answered(&world), held(&world)), (Vec::new(), 3));
    world.pass_barrier();
    assert_eq!((answered(&world), held(&world)), (before.to_vec(), 1));
    world.pass_barrier();
    assert!(matches!(world.response(after), Some(Ok(_))));
}

#[test]
fn p73_logged_requests_and_work_in_a_transaction_need_no_barrier() {
    let mut world = cluster();
    world.send(None, "orders", "one");
    let id = world.begin();
    assert_eq!(world.receive(Some(id), "orders").as_deref(), Some("one"));
    world.send(Some(id), "orders", "two");
    world.coordinator(coordinator::Request::Commit { id, votes: Votes::default() }).unwrap();
    assert_eq!(world.receive(None, "orders").as_deref(), Some("two"));
    assert!(world.barriers.is_empty());
}

#[test]
fn p73_no_message_waits_for_a_barrier_after_the_wait() {
    let mut world = cluster();
    world.create("shipments");
    let (xid, wait) = (Some(local_branch(world.begin())), Duration::from_secs(1));
    let request = world.send_request(Request::Queue(receive_request(xid, queue("orders"), wait)));
    world.send(None, "shipments", "one");
    world.now = world.now.after(wait);
    world.step(Event::Tick);
    assert_eq!(world.response(request), None);
    world.pass_barrier();
    assert_eq!(world.response(request), Some(Ok(Response::Queue(leader::Response::NoMessage(None)))));
}

#[test]
fn p73_a_response_does_not_overtake_a_held_one_on_its_connection() {
    let mut world = cluster();
    let listed = world.send_request(list());
    let sent = world.send_request(send("orders"));
    let elsewhere = world.ask_on(ConnectionId(2), send("orders"));
    world.settle();
    assert_eq!(answered(&world), [elsewhere]);
    world.pass_barrier();
    assert_eq!(answered(&world), [elsewhere, listed, sent]);
}

#[test]
fn p73_a_barrier_of_an_earlier_epoch_releases_nothing() {
    let mut world = cluster();
    world.send_request(list());
    world.flush();
    let barrier = world.barriers.remove(0);
    world.lead();
    world.settle();
    let request = world.send_request(list());
    world.flush();
    world.step(Event::BarrierPassed { barrier });
    assert_eq!(world.response(request), None);
}

#[test]
fn p74_the_end_of_the_epoch_replaces_what_was_not_confirmed() {
    let mut world = cluster();
    let id = world.begin();
    let listed = world.send_request(list());
    let refused =
        world.send_request(Request::Coordinator(coordinator::Request::Forget { id: GlobalId { sequence: 0, ..id } }));
    let sent = world.send_request(send("orders"));
    world.settle();
    let rolled_back = world.send_request(Request::Rollback { id, blame: None });
    let in_flight = world.send_request(send("orders"));
    let missing = world.send_request(send("missing"));
    world.step(Event::Follow);
    assert_eq!(world.response(listed), Some(Err(Refusal::NotLeader)));
    assert!(matches!(world.response(refused), Some(Err(Refusal::Coordinator(_)))), "the log has refused it");
    assert!(matches!(world.response(sent), Some(Ok(_))));
    assert_eq!(world.response(rolled_back), Some(Err(Refusal::Unknown)));
    assert_eq!(world.response(in_flight), Some(Err(Refusal::Queue(RequestRefused::Unknown))));
    assert_eq!(world.response(missing), Some(Err(Refusal::NotLeader)));
    assert_eq!(held(&world), 0);
}

#[test]
fn p80_damage_is_reported_only_after_it_is_applied() {
    for is_deposed in [false, true] {
        let mut world = cluster();
        world.add(resource("ledger", ResourceKind::PostgresTwoPhase));
        let id = world.begin();
        world.enlist(id, "ledger");
        let votes = Votes { prepared: vec![ResourceName::new("ledger").unwrap()], ..Votes::default() };
        world.coordinator(coordinator::Request::Commit { id, votes }).unwrap();
        let hazard = Ok(ResourceResponse::Heuristic(Heuristic::Hazard));
        world.told_unsettled(|request| matches!(request, ResourceRequest::Commit { .. }), hazard);
        assert_eq!(world.notes, []);
        if is_deposed {
            world.step(Event::Follow);
        }
        world.settle();
        let reports = world.notes.iter().filter(|(note, _)| matches!(note, Note::Damage { .. }));
        assert_eq!(reports.count(), usize::from(!is_deposed));
    }
}
