//! Early markers, when the queues end a transaction's local branch by themselves (P128), and over restarts (P144).

use std::time::Duration;

use handfast_coordinator::{
    EarlyMarker, KnownOutcome, Request, RequestRefused, ResourceRequest, ResourceResponse, Response, Votes,
};
use handfast_protocol::{
    GlobalId, Incarnation, MarkerState, Outcome, RequestId, ResourceKind, ResourceName, RollbackReason,
};
use handfast_queue::leader;
use handfast_state_machine::{Event, Refusal, Request as Combined, local_branch};
use handfast_test_requests::{begin_receive_request, receive_request};

use crate::marker::is_check;
use crate::world::{World, queue, resource};

/// A transaction of an exclusive reader, which has received the only order.
fn reading() -> (World, GlobalId) {
    let mut world = World::with_queues(&["orders"]);
    world.add(resource("ledger", ResourceKind::SqliteMarker));
    world.send(None, "orders", "one");
    world.queues(leader::Request::OpenExclusive { queue: queue("orders"), wait: Duration::ZERO }).unwrap();
    let begun = world.coordinator(Request::Begin { timeout: Duration::from_hours(1) });
    let Ok(Response::Begun { id, .. }) = begun else { panic!("{begun:?}") };
    assert_eq!(world.receive(Some(id), "orders").as_deref(), Some("one"));
    (world, id)
}

fn enlist(world: &mut World, id: GlobalId) -> Result<Response, Refusal> {
    let resource = ResourceName::new("ledger").unwrap();
    world.coordinator(Request::EnlistEarly { id, dependent: 0, resource, marker: EarlyMarker::Within, anchor: None })
}

fn lose_lease(world: &mut World) {
    world.pass(Duration::from_mins(10));
}

#[test]
fn p128_a_transaction_whose_messages_have_returned_gets_no_opening_sql() {
    let (mut world, id) = reading();
    lose_lease(&mut world);
    let refused = RequestRefused::RolledBack { id, reason: RollbackReason::Conflict };
    assert_eq!(enlist(&mut world, id), Err(refused.into()));
    world.check();
}

#[test]
fn p128_a_lost_lease_returns_no_message_before_the_check() {
    let (mut world, id) = reading();
    enlist(&mut world, id).unwrap();
    lose_lease(&mut world);
    world.send_request(handfast_state_machine::Request::Rollback { id, blame: None });
    world.told(is_check, Ok(ResourceResponse::Inspected(vec![MarkerState::Stored])));
    assert_eq!((world.count("orders"), world.count("dead-letter")), (0, 1));
    world.check();
}

/// Takes a worker's next order through `within`, up to its report.
fn work_ahead(world: &mut World) -> Option<(GlobalId, RequestId)> {
    let (timeout, wait) = (Duration::from_mins(1), Duration::from_mins(1));
    let receive = world.send_request(begin_receive_request(timeout, queue("orders"), wait));
    let Ok(handfast_state_machine::Response::Begun { id, .. }) = world.response(receive)? else { panic!() };
    enlist(world, id).unwrap();
    world.send_request(Combined::Coordinator(Request::Commit { id, votes: Votes::default() }));
    world.told(is_check, Ok(ResourceResponse::Inspected(vec![MarkerState::Open])));
    Some((id, world.send_request(Combined::ReportAhead { id })))
}

#[test]
fn p157_reports_ahead_share_a_round_until_its_time_or_until_the_worker_waits() {
    for waits in [false, true] {
        let mut world = World::with_queues(&["orders"]);
        world.add(resource("ledger", ResourceKind::PostgresMarker));
        ["one", "two"].into_iter().for_each(|body| world.send(None, "orders", body));
        let (ids, reports): (Vec<_>, Vec<_>) = (0..2).map(|_| work_ahead(&mut world).unwrap()).unzip();
        assert!(!world.calls.iter().any(|(_, _, call)| is_check(call)));
        if waits {
            assert_eq!(work_ahead(&mut world), None);
        } else {
            world.now = world.now.after(Duration::from_millis(10));
            world.step(Event::Tick);
        }
        world.told(is_check, Ok(ResourceResponse::Inspected(vec![MarkerState::Stored, MarkerState::Absent])));
        let (fence, outcomes) = (ResourceRequest::FenceAll { ids }, vec![Outcome::Committed, Outcome::RolledBack]);
        world.told(|call| *call == fence, Ok(ResourceResponse::FencedAll(outcomes)));
        let committed = handfast_state_machine::Response::Coordinator(Response::Outcome(KnownOutcome::Committed));
        assert_eq!(world.response(reports[0]), Some(Ok(committed.clone())));
        assert_ne!(world.response(reports[1]), Some(Ok(committed)), "a report is not believed");
        world.check();
    }
}

/// A server that has restarted while a transaction with an early marker had two orders, one from after its enlist.
fn restarted(kind: ResourceKind) -> (World, GlobalId) {
    let mut world = World::with_queues(&["orders"]);
    world.add(resource("ledger", kind));
    ["one", "two"].into_iter().for_each(|body| world.send(None, "orders", body));
    let id = world.begin();
    world.receive(Some(id), "orders").unwrap();
    enlist(&mut world, id).unwrap();
    world.receive(Some(id), "orders").unwrap();
    (world.crash(0), id)
}

#[test]
fn p144_rows_that_are_stored_after_restarts_make_dead_letters() {
    let (world, id) = restarted(ResourceKind::MysqlMarker);
    let mut world = world.crash(0);
    assert_eq!(world.receive(None, "orders"), None);
    let rolled_back = Response::Outcome(KnownOutcome::RolledBack(RollbackReason::EpochEnded));
    assert_eq!(world.coordinator(Request::Outcome { id, wait: Duration::ZERO }), Ok(rolled_back));
    world.attach();
    world.told(is_check, Ok(ResourceResponse::Inspected(vec![MarkerState::Stored])));
    assert_eq!((world.count("orders"), world.count("dead-letter")), (0, 2));
    world.check();
    let stored = KnownOutcome::RolledBack(RollbackReason::RowsStored { resource: "ledger".to_owned() });
    assert_eq!(world.coordinator(Request::Outcome { id, wait: Duration::ZERO }), Ok(Response::Outcome(stored)));
    let list = Request::ListTransactions { in_doubt: false, after: None, limit: 1 };
    assert_eq!(world.crash(0).coordinator(list), Ok(Response::Transactions(Vec::new())));
}

#[test]
fn p144_nothing_stays_locked_under_a_guard_or_after_a_restore() {
    let guarded = restarted(ResourceKind::PostgresMarker).0;
    let restored = restarted(ResourceKind::MysqlMarker).0.copy(Incarnation(99));
    for mut world in [guarded, restored] {
        assert_eq!(world.receive(None, "orders").as_deref(), Some("one"));
    }
}

#[test]
fn p144_a_receive_after_the_enlist_is_answered_only_when_its_lock_is_logged() {
    let (mut world, id) = reading();
    enlist(&mut world, id).unwrap();
    world.send(None, "orders", "two");
    let xid = Some(local_branch(id));
    let receive = receive_request(xid, queue("orders"), Duration::ZERO);
    let request = world.send_request(handfast_state_machine::Request::Queue(receive));
    world.step(Event::Follow);
    assert_eq!(world.response(request), Some(Err(Refusal::Unknown)));
}
