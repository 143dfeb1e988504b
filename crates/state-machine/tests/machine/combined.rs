//! Combined requests: begin with the first receive, and commit with the last sends.

use std::time::Duration;

use handfast_coordinator::{self as coordinator, KnownOutcome, Votes};
use handfast_protocol::{ConnectionId, GlobalId, ResourceKind, RollbackReason, Timestamp};
use handfast_queue::leader::{self, RequestRefused, Space};
use handfast_state_machine::inspection::{Inspected, Inspection};
use handfast_state_machine::{Event, Refusal, Request, Response};
use handfast_test_requests::begin_receive_request;

use crate::world::{World, message, queue, resource};

fn begin_receive(wait: u64) -> Request {
    begin_receive_request(Duration::from_secs(20), queue("orders"), Duration::from_secs(wait))
}

fn send_commit(id: GlobalId, to: &str) -> Request {
    Request::SendCommit { id, votes: Votes::default(), messages: vec![message(to, "done")] }
}

/// Returns the started transaction and the body of its message.
fn begun(reply: Result<Response, Refusal>) -> (GlobalId, String) {
    match reply {
        Ok(Response::Begun { id, received, .. }) => (id, String::from_utf8(received.message.body.to_vec()).unwrap()),
        other => panic!("not begun: {other:?}"),
    }
}

fn open_transactions(world: &mut World) -> usize {
    let list = coordinator::Request::ListTransactions { in_doubt: false, after: None, limit: 10 };
    match world.coordinator(list) {
        Ok(coordinator::Response::Transactions(open)) => open.len(),
        other => panic!("no list: {other:?}"),
    }
}

#[test]
fn two_requests_and_one_entry_move_a_message() {
    let mut world = World::with_queues(&["orders", "shipments"]);
    world.send(None, "orders", "one");
    let before = world.log.len();
    let (id, body) = begun(world.get(begin_receive(0)));
    assert_eq!(body, "one");
    let committed = Ok(Response::Coordinator(coordinator::Response::Outcome(KnownOutcome::Committed)));
    assert_eq!(world.get(send_commit(id, "shipments")), committed);
    assert_eq!(world.log.len(), before + 1, "one fsync");
    assert_eq!((world.count("orders"), world.count("shipments")), (0, 1));
    // The response may have been lost. A retried request sends nothing again.
    assert_eq!(world.get(send_commit(id, "shipments")), committed);
    assert_eq!(world.count("shipments"), 1);
    world.check();
}

#[test]
fn without_a_message_there_is_no_transaction() {
    let mut world = World::with_queues(&["orders", "shipments"]);
    let none = Ok(Response::Queue(leader::Response::NoMessage(None)));
    assert_eq!(world.get(begin_receive(0)), none);
    let waiting = world.send_request(begin_receive(5));
    world.settle();
    assert_eq!(world.response(waiting), None);
    assert_eq!(open_transactions(&mut world), 1);
    world.now = Timestamp(world.now.0 + 5_000);
    world.step(Event::Tick);
    assert_eq!(world.response(waiting), Some(none));
    assert_eq!(open_transactions(&mut world), 0);

    let nowhere = begin_receive_request(Duration::ZERO, queue("none"), Duration::ZERO);
    assert!(matches!(world.get(nowhere), Err(Refusal::Queue(_))));
    assert_eq!(open_transactions(&mut world), 0);
}

#[test]
fn who_waits_gets_the_message_that_comes() {
    let mut world = World::with_queues(&["orders", "shipments"]);
    let waiting = world.send_request(begin_receive(5));
    world.settle();
    world.send(None, "orders", "one");
    let (id, body) = begun(world.response(waiting).unwrap());
    assert_eq!(body, "one");
    world.get(Request::Rollback { id, blame: None }).unwrap();
    assert_eq!(world.receive(None, "orders").as_deref(), Some("one"), "back in its place");
}

#[test]
fn its_time_begins_with_its_message() {
    let mut world = World::with_queues(&["orders", "shipments"]);
    let waiting = world.send_request(begin_receive(60));
    world.settle();
    let later = |world: &mut World, seconds: u64| {
        world.now = Timestamp(world.now.0 + 1_000 * seconds);
        world.step(Event::Tick);
    };
    later(&mut world, 59);
    world.send(None, "orders", "one");
    let (id, _) = begun(world.response(waiting).unwrap());
    later(&mut world, 19);
    assert_eq!(open_transactions(&mut world), 1);
    later(&mut world, 1);
    assert_eq!(open_transactions(&mut world), 0);
    let timed_out = Request::Coordinator(coordinator::Request::Outcome { id, wait: Duration::ZERO });
    let rolled_back = KnownOutcome::RolledBack(RollbackReason::TimedOut);
    assert_eq!(world.get(timed_out), Ok(Response::Coordinator(coordinator::Response::Outcome(rolled_back))));
    assert_eq!(world.receive(None, "orders").as_deref(), Some("one"), "back in its place");
}

#[test]
fn who_waits_and_hangs_up_leaves_nothing() {
    let mut world = World::with_queues(&["orders", "shipments"]);
    let connection = ConnectionId(7);
    let waiting = world.ask_on(connection, begin_receive(5));
    world.settle();
    world.step(Event::Disconnected { connection });
    world.settle();
    assert!(world.response(waiting).is_none_or(|reply| reply.is_err()));
    assert_eq!(open_transactions(&mut world), 0);
    world.send(None, "orders", "one");
    assert_eq!(world.receive(None, "orders").as_deref(), Some("one"));
}

#[test]
fn a_send_that_is_refused_refuses_the_commit() {
    let mut world = World::with_queues(&["orders", "shipments"]);
    world.send(None, "orders", "one");
    let (id, _) = begun(world.get(begin_receive(0)));
    assert!(matches!(world.get(send_commit(id, "none")), Err(Refusal::Queue(_))));
    world.step(Event::Space(Space::Exhausted));
    let refused = world.get(send_commit(id, "shipments"));
    assert!(matches!(refused, Err(Refusal::Queue(RequestRefused::NoSpace { .. }))), "{refused:?}");
    world.step(Event::Space(Space::Ample));
    world.get(send_commit(id, "shipments")).unwrap();
    assert_eq!((world.count("orders"), world.count("shipments")), (0, 1));
}

#[test]
fn a_commit_that_is_refused_has_sent_nothing() {
    let mut world = World::with_queues(&["orders", "shipments"]);
    world.add(resource("ledger", ResourceKind::PostgresTwoPhase));
    world.send(None, "orders", "one");
    let (id, _) = begun(world.get(begin_receive(0)));
    world.enlist(id, "ledger");
    assert!(matches!(world.get(send_commit(id, "shipments")), Err(Refusal::Coordinator(_))));
    world.get(Request::Rollback { id, blame: None }).unwrap();
    assert_eq!((world.count("orders"), world.count("shipments")), (1, 0));
}

/// A transaction that waits for its first message is listed, so another client can send in it. Discarding it then
/// proposes a command, after those that the queue leader proposed in the same step.
#[test]
fn sends_of_other_clients_are_discarded_with_the_transaction() {
    let mut world = World::with_queues(&["orders", "shipments"]);
    let waiting = world.send_request(begin_receive(5));
    world.settle();
    let list = coordinator::Request::ListTransactions { in_doubt: false, after: None, limit: 1 };
    let Ok(coordinator::Response::Transactions(open)) = world.coordinator(list) else { panic!("one is open") };
    // The message exceeds one log entry, so it is staged first.
    for _ in 0..20 {
        world.send(Some(open[0].id), "shipments", &"x".repeat(60 << 10));
    }
    let mut expiring = message("shipments", "late");
    expiring.properties.time_to_be_received = Some(Duration::from_secs(4));
    let send = leader::Request::Send { xid: None, producer: None, messages: vec![expiring] };
    world.queues(send).unwrap();
    world.pass(Duration::from_secs(5));
    assert_eq!(world.response(waiting), Some(Ok(Response::Queue(leader::Response::NoMessage(None)))));
    assert_eq!((world.count("shipments"), open_transactions(&mut world)), (0, 0));
    world.check();
}

#[test]
fn a_consumer_is_near_its_timeout_after_three_quarters_of_it_or_without_one() {
    for (limit, seconds, is_near) in [(900, 674, false), (900, 675, true), (86_400, 30, true)] {
        let (mut world, mut request) = (World::with_queues(&["orders", "shipments"]), begin_receive(0));
        world.send(None, "orders", "one");
        if let Request::BeginReceive { timeout, .. } = &mut request {
            *timeout = Duration::from_secs(limit);
        }
        begun(world.get(request));
        let of_all = Duration::from_secs(seconds);
        world.now = world.now.after(of_all);
        let mut inspect = |inspection| world.get(Request::Inspect(Box::new(inspection))).unwrap();
        let longest = Inspected::LongestHold { of_all, near_timeout: if is_near { of_all } else { Duration::ZERO } };
        assert_eq!(inspect(Inspection::LongestHold), Response::Inspected(longest));
        let found = inspect(Inspection::Consumers { queue: None, held_for: None, near_timeout: true });
        let expected = is_near.then_some(crate::world::CONNECTION).into_iter().collect();
        assert_eq!(found, Response::Inspected(Inspected::Consumers(expected)));
    }
}
