//! Rollbacks of unknown cause, transactions that time out (P103), and outages (P130, P131).

use std::time::Duration;

use handfast_coordinator::{CallFailed, ResourceRequest, ResourceResponse};
use handfast_protocol::{DeadLetterReason, GlobalId, Message, ResourceKind, ResourceName, Rights, Settings};
use handfast_queue::{Blame, leader};
use handfast_state_machine::{Event, Request, Response, local_branch};
use handfast_test_requests::begin_receive_request;

use crate::rights::{add, grant};
use crate::world::{World, message, queue, resource};

fn with_order() -> World {
    let mut world = World::with_queues(&["orders"]);
    let changes = Settings::new().set("max-abandoned", "3").unwrap().set("retry", "5s").unwrap();
    world.queues(leader::Request::SetQueue { name: queue("orders"), changes }).unwrap();
    world.send(None, "orders", "bad");
    world
}

fn take(world: &mut World) -> GlobalId {
    let id = world.begin();
    assert_eq!(world.receive(Some(id), "orders").as_deref(), Some("bad"));
    id
}

fn give_up(world: &mut World, id: GlobalId, error: &str) {
    world.get(Request::Rollback { id, blame: Some(Blame::Unknown { error: error.to_owned() }) }).unwrap();
}

fn first(world: &mut World, name: &str) -> Message {
    world.peek(queue(name), 1, 9).remove(0).message
}

#[test]
fn a_rollback_that_counts_is_answered_when_its_message_is_back() {
    let mut world = with_order();
    world.send(None, "orders", "later");
    let id = take(&mut world);
    let blame = Some(Blame::Unknown { error: "KeyError".to_owned() });
    let rollback = world.send_request(Request::Rollback { id, blame });
    assert_eq!(world.response(rollback), None);
    world.settle();
    world.response(rollback).unwrap().unwrap();
    take(&mut world);
}

#[test]
fn q64_a_message_counts_from_its_second_drop() {
    let mut world = with_order();
    for abandoned in [0, 1, 2] {
        let id = take(&mut world);
        world.get(Request::Rollback { id, blame: Some(Blame::Dropped) }).unwrap();
        world.pass(Duration::from_secs(5));
        assert_eq!(first(&mut world, "orders").abandoned, abandoned);
    }
}

#[test]
fn p103_the_first_count_has_no_delay_and_the_last_one_dead_letters() {
    let mut world = with_order();
    take(&mut world);
    world.pass(Duration::from_secs(60));
    let id = take(&mut world);
    give_up(&mut world, id, "KeyError");
    world.send(None, "orders", "good");
    world.pass(Duration::from_secs(4));
    assert_eq!(world.receive(None, "orders"), None);
    world.pass(Duration::from_secs(1));
    world = world.crash(0);
    let id = take(&mut world);
    give_up(&mut world, id, "ValueError");
    let dead = first(&mut world, "dead-letter");
    let letter = dead.dead_letter.unwrap();
    assert_eq!((dead.attempts, dead.abandoned), (0, 3));
    assert_eq!((letter.reason, letter.error.as_str()), (DeadLetterReason::MaxAbandoned, "ValueError"));
    world.check();
}

#[test]
fn p103_a_database_that_is_down_explains_a_timeout() {
    let mut world = with_order();
    world.add(resource("ledger", ResourceKind::PostgresTwoPhase));
    let stock = resource("stock", ResourceKind::PostgresTwoPhase);
    let stock = handfast_coordinator::Resource { id: uuid::Uuid::from_u128(98), ..stock };
    world.add(stock);
    world.pass(Duration::from_secs(2));
    let down = CallFailed::Unreachable { resource: ResourceName::new("stock").unwrap(), cause: "refused".to_owned() };
    let (call, ..) = world.calls.iter().find(|(_, name, _)| name.as_str() == "stock").unwrap().clone();
    world.step(Event::Called { call, result: Err(down) });

    let id = take(&mut world);
    give_up(&mut world, id, "");
    take(&mut world);
    world.pass(Duration::from_secs(60));
    assert_eq!(first(&mut world, "orders").abandoned, 0);

    let id = take(&mut world);
    world.enlist(id, "ledger");
    give_up(&mut world, id, "");
    assert_eq!(first(&mut world, "orders").abandoned, 1, "the database that it has joined is up");

    world.pass(Duration::from_secs(3600));
    take(&mut world);
    world.pass(Duration::from_secs(60));
    assert_eq!(first(&mut world, "orders").abandoned, 2, "an old outage explains nothing");
}

fn marks(world: &mut World) -> (u32, bool) {
    let first = world.first_held("orders");
    (first.deliveries, first.maybe_redelivered)
}

#[test]
fn p130_every_return_counts_until_the_epoch_ends() {
    let mut world = World::new();
    world.pass(Duration::from_secs(1));
    world.create("orders");
    let changes = Settings::new().set("retry", "2m").unwrap();
    world.queues(leader::Request::SetQueue { name: queue("orders"), changes }).unwrap();
    world.send(None, "orders", "bad");
    assert_eq!(marks(&mut world), (0, false));
    for blame in [None, Some(Blame::Message { error: "no".to_owned() })] {
        let id = take(&mut world);
        world.get(Request::Rollback { id, blame }).unwrap();
    }
    assert_eq!((world.receive(None, "orders"), world.count("orders")), (None, 1));
    world.pass(Duration::from_secs(120));
    let id = take(&mut world);
    world.get(Request::Rollback { id, blame: None }).unwrap();
    assert_eq!(marks(&mut world), (3, false));
    assert_eq!(marks(&mut world.crash(0)), (0, true));
}

#[test]
fn p131_a_dead_letter_waits_for_a_probe_that_began_after_its_failure() {
    let is_probe = |request: &ResourceRequest| matches!(request, ResourceRequest::Scan { .. });
    let mut world = with_order();
    world.send(None, "orders", "bad");
    let changes = Settings::new().max_abandoned(1);
    world.queues(leader::Request::SetQueue { name: queue("orders"), changes }).unwrap();
    world.add(resource("ledger", ResourceKind::SqliteMarker));
    let rollbacks = [take(&mut world), take(&mut world)]
        .map(|id| world.send_request(Request::Rollback { id, blame: Some(Blame::Unknown { error: "no".to_owned() }) }));
    world.settle();
    assert_eq!((world.response(rollbacks[0]), world.receive(None, "orders")), (None, None));

    world.told(is_probe, Ok(ResourceResponse::Scanned(Vec::new())));
    assert_eq!(rollbacks.map(|rollback| world.response(rollback).is_some()), [true, false]);
    world.told(is_probe, Err(CallFailed::TimedOut { resource: ResourceName::new("ledger").unwrap() }));
    world.response(rollbacks[1]).unwrap().unwrap();
    assert_eq!((world.count("dead-letter"), first(&mut world, "orders").abandoned), (1, 0));
    world.check();
}

/// A hidden queue has the same effects, or the response would reveal it (S7).
#[test]
fn p227_a_missing_queue_or_resource_makes_messages_wait() {
    let mut world = with_order();
    world.create("hidden");
    let user = add(&mut world, "worker");
    grant(&mut world, Some("orders"), "worker", Rights::RECEIVE_MESSAGE, Rights::NONE);
    let mut attempt = |refused: &dyn Fn(GlobalId) -> Request, blame: Blame| {
        let (timeout, queue, wait) = (Duration::from_secs(60), queue("orders"), Duration::ZERO);
        let begin = begin_receive_request(timeout, queue, wait);
        let Ok(Response::Begun { id, .. }) = world.get_as(user, begin) else { panic!("no message") };
        world.get_as(user, refused(id)).unwrap_err();
        let response = world.get_as(user, Request::Rollback { id, blame: Some(blame) }).unwrap();
        world.pass(Duration::from_secs(10));
        let Message { attempts, abandoned, .. } = first(&mut world, "orders");
        (matches!(response, Response::Delayed(_)), attempts, abandoned)
    };
    let send = |name: &'static str| {
        move |id| {
            let messages = vec![message(name, "receipt")];
            Request::Queue(leader::Request::Send { xid: Some(local_branch(id)), producer: None, messages })
        }
    };
    let enlist = |id| {
        Request::Coordinator(handfast_coordinator::Request::Enlist { id, resource: ResourceName::new("no").unwrap() })
    };
    let unknown = || Blame::Unknown { error: "refused".to_owned() };
    for refused in [&send("missing") as &dyn Fn(GlobalId) -> Request, &send("hidden"), &send("q@no"), &enlist] {
        assert_eq!(attempt(refused, unknown()), (true, 0, 0));
    }
    assert_eq!(attempt(&send("missing"), Blame::Message { error: "no such tenant".to_owned() }), (false, 1, 0));
    assert_eq!(attempt(&send("dead-letter"), unknown()), (false, 1, 1));
}
