//! Decisions that carry the local branch's work in the same entry (design D8).

use std::time::Duration;

use handfast_coordinator::{KnownOutcome, Request, ResourceRequest, ResourceResponse, Response, Votes};
use handfast_protocol::{GlobalId, Heuristic, ResourceKind, ResourceName, RollbackReason};
use handfast_queue::leader;
use handfast_state_machine::local_branch;
use handfast_store::{Family, Overlay};
use handfast_test_requests::receive_request;

use crate::world::{World, queue, resource};

fn committed() -> Response {
    Response::Outcome(KnownOutcome::Committed)
}

fn commit(id: GlobalId, prepared: &[&str]) -> Request {
    let prepared = prepared.iter().map(|name| ResourceName::new(*name).unwrap()).collect();
    Request::Commit { id, votes: Votes { prepared, ..Votes::default() } }
}

#[test]
fn a_local_transaction_is_one_entry() {
    let mut world = World::with_queues(&["orders", "shipments"]);
    world.send(None, "orders", "one");
    let before = world.log.len();
    let id = world.begin();
    assert_eq!(world.receive(Some(id), "orders").as_deref(), Some("one"));
    world.send(Some(id), "shipments", "one");
    assert_eq!(world.count("shipments"), 0, "invisible before commit");
    assert_eq!(world.coordinator(commit(id, &[])), Ok(committed()));
    assert_eq!(world.log.len(), before + 1, "one fsync");
    assert_eq!((world.count("orders"), world.count("shipments")), (0, 1));
    world.check();
}

#[test]
fn dropping_it_puts_the_message_back() {
    let mut world = World::with_queues(&["orders"]);
    world.send(None, "orders", "one");
    world.send(None, "orders", "two");
    let id = world.begin();
    assert_eq!(world.receive(Some(id), "orders").as_deref(), Some("one"));
    world.get(handfast_state_machine::Request::Rollback { id, blame: None }).unwrap();
    assert_eq!(world.receive(None, "orders").as_deref(), Some("one"));
}

/// An operator has rolled back the prepared branch by hand while the server was down.
#[test]
fn a_heuristic_outcome_names_its_message_over_restarts_until_it_is_forgotten() {
    let (world, id) = decided();
    let mut world = world.crash(0).crash(usize::MAX);
    world.attach();
    world.told(|request| matches!(request, ResourceRequest::Scan { .. }), Ok(ResourceResponse::Scanned(Vec::new())));
    world.told(
        |request| matches!(request, ResourceRequest::Commit { .. }),
        Ok(ResourceResponse::Heuristic(Heuristic::Hazard)),
    );
    let (_, received) = world.notes.last().unwrap();
    assert!(received.as_ref().unwrap().contains("in queue orders"), "{received:?}");
    let mut world = world.crash(usize::MAX);
    let Ok(Response::Transaction(shown)) = world.coordinator(Request::ShowTransaction { id }) else { panic!() };
    assert!(shown.suggestion.contains("in queue orders"), "{}", shown.suggestion);
    assert_eq!(stored_names(&world), 1);
    world.coordinator(Request::Forget { id }).unwrap();
    assert_eq!(stored_names(&world), 0);
}

#[test]
fn a_transaction_that_ends_well_leaves_no_names() {
    let (mut world, _) = decided();
    assert_eq!(stored_names(&world), 1);
    world.told(|request| matches!(request, ResourceRequest::Commit { .. }), Ok(ResourceResponse::Done));
    assert_eq!(stored_names(&world), 0);
}

/// Sets up a committed transaction that has received an order. Its database has not responded yet.
fn decided() -> (World, GlobalId) {
    let mut world = World::with_queues(&["orders"]);
    world.add(resource("ledger", ResourceKind::PostgresTwoPhase));
    world.send(None, "orders", "one");
    let id = world.begin();
    world.enlist(id, "ledger");
    assert_eq!(world.receive(Some(id), "orders").as_deref(), Some("one"));
    assert_eq!(world.coordinator(commit(id, &["ledger"])), Ok(committed()));
    (world, id)
}

fn stored_names(world: &World) -> usize {
    Overlay::new(world.node.store()).scan(Family::State, &[0xF3], &[0xF4], 10).unwrap().len()
}

/// The shipment is stored, but cannot be received until the order's row is visible (P10).
#[test]
fn p10_sends_beside_a_two_phase_branch_wait_for_its_acknowledgment() {
    let mut world = World::with_queues(&["shipments"]);
    world.add(resource("ledger", ResourceKind::PostgresTwoPhase));
    let id = world.begin();
    world.enlist(id, "ledger");
    world.send(Some(id), "shipments", "one");
    assert_eq!(world.coordinator(commit(id, &["ledger"])), Ok(committed()));
    assert_eq!(world.count("shipments"), 1);
    assert_eq!(world.receive(None, "shipments"), None);

    // The same after a restart: the lock is in the state.
    let mut world = world.crash(0);
    world.attach();
    assert_eq!(world.receive(None, "shipments"), None);
    world.told(|request| matches!(request, ResourceRequest::Commit { .. }), Ok(ResourceResponse::Done));
    assert_eq!(world.receive(None, "shipments").as_deref(), Some("one"));
    world.check();
}

/// Two databases acknowledge in one entry, the later transaction's first. An exclusive reader still gets the earlier message
/// first, because both are free by then (P23, G4).
#[test]
fn p10_sends_released_in_one_entry_are_handed_out_in_their_order() {
    let mut world = World::with_queues(&["shipments"]);
    world.add(resource("ledger", ResourceKind::PostgresTwoPhase));
    let [first, second] = ["one", "two"].map(|body| {
        let id = world.begin();
        world.enlist(id, "ledger");
        world.send(Some(id), "shipments", body);
        id
    });
    for id in [first, second] {
        assert_eq!(world.coordinator(commit(id, &["ledger"])), Ok(committed()));
    }
    assert_eq!(world.receive(None, "shipments"), None, "both are passed over");
    let name = queue("shipments");
    world.queues(leader::Request::OpenExclusive { queue: name.clone(), wait: Duration::ZERO }).unwrap();
    let reader = Some(local_branch(world.begin()));
    let receive = receive_request(reader, name, Duration::from_secs(5));
    let receive = world.send_request(handfast_state_machine::Request::Queue(receive));
    for id in [second, first] {
        let of = |request: &ResourceRequest| matches!(request, ResourceRequest::Commit { xid } if GlobalId::try_from(xid) == Ok(id));
        world.told_unsettled(of, Ok(ResourceResponse::Done));
    }
    assert!(world.commit_one());
    let Some(Ok(handfast_state_machine::Response::Queue(leader::Response::Received(received)))) =
        world.response(receive)
    else {
        panic!("both are free, and nothing is handed out");
    };
    assert_eq!(received.message.body, "one");
}

/// The queue was deleted under the transaction, so its database branch must not commit (P17).
#[test]
fn p17_a_conflict_at_apply_rolls_everything_back() {
    let mut world = World::with_queues(&["shipments"]);
    world.add(resource("ledger", ResourceKind::PostgresTwoPhase));
    let id = world.begin();
    world.enlist(id, "ledger");
    world.send(Some(id), "shipments", "one");
    let delete = leader::Request::DeleteQueue { name: queue("shipments"), discard: true, journal: false };
    let (deleting, deciding) = (
        world.send_request(handfast_state_machine::Request::Queue(delete)),
        world.send_request(handfast_state_machine::Request::Coordinator(commit(id, &["ledger"]))),
    );
    world.settle();
    assert!(world.response(deleting).unwrap().is_ok());
    let rolled_back = Response::Outcome(KnownOutcome::RolledBack(RollbackReason::Conflict));
    assert_eq!(world.response(deciding), Some(Ok(handfast_state_machine::Response::Coordinator(rolled_back))));
    assert!(
        world.calls.iter().any(|(_, _, request)| matches!(request, ResourceRequest::Rollback { .. })),
        "{:?}",
        world.calls
    );
    assert!(
        !world.calls.iter().any(|(_, _, request)| matches!(request, ResourceRequest::Commit { .. })),
        "{:?}",
        world.calls
    );
    world.check();
}
