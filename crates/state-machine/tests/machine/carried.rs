//! Carried sends (P260 to P264), in the cases that the simulation of chains does not have.

use std::time::Duration;

use handfast_coordinator::{self as coordinator, ResourceRequest, ResourceResponse, Votes};
use handfast_protocol::{GlobalId, Incarnation, MarkerState, Outcome, RequestId, ResourceKind, ResourceName};
use handfast_queue::leader::Batch;
use handfast_state_machine::{CarryingKey, Event, Request, Response, Sizes};

use crate::marker::is_check;
use crate::world::{World, queue, resource};

fn shop(mut world: World) -> World {
    ["orders", "refunds", "shipments"].into_iter().for_each(|name| world.create(name));
    world.add(resource("ledger", ResourceKind::PostgresMarker));
    for name in ["orders", "refunds"] {
        (0..8).for_each(|number| world.send(None, name, &number.to_string()));
    }
    world
}

fn follower(world: &mut World, name: &str, after: GlobalId) -> GlobalId {
    let (timeout, batch, carrying_key) = (Duration::ZERO, Batch::of(1), Some(CarryingKey([7; 32])));
    let ahead =
        Request::BeginAhead { after, transactions: 1, timeout, queue: queue(name), batch, hold: false, carrying_key };
    let Ok(Response::BegunAhead(all)) = world.get(ahead) else { panic!("refused") };
    all[0].id
}

fn request_commit(world: &mut World, id: GlobalId) -> RequestId {
    world.enlist(id, "ledger");
    world.send(Some(id), "shipments", "shipped");
    world.send_request(Request::Coordinator(coordinator::Request::Commit { id, votes: Votes::default() }))
}

fn commit(world: &mut World, id: GlobalId) {
    request_commit(world, id);
    world.settle();
    world.send_request(Request::ReportAhead { id });
    world.pass(Duration::from_millis(50));
}

/// Commits two transactions, and returns the third, whose delivery the leader can log.
fn delivered(world: &mut World, name: &str) -> GlobalId {
    let first = world.begin();
    world.receive(Some(first), name).unwrap();
    let second = follower(world, name, first);
    commit(world, first);
    let third = follower(world, name, second);
    commit(world, second);
    third
}

/// The carried row of a `Go` that has not waited for the log.
fn row_of(world: &mut World, request: RequestId) -> Option<Vec<u8>> {
    let Ok(Response::Coordinator(coordinator::Response::Go { carried, .. })) = world.response(request)? else {
        panic!("no Go");
    };
    Some(carried.expect("it has sends").2)
}

fn carry(world: &mut World, id: GlobalId) -> Option<Vec<u8>> {
    let request = request_commit(world, id);
    row_of(world, request)
}

fn is_unfinished(world: &World, id: GlobalId) -> bool {
    world.node.state().coordinator.transaction(id).is_some()
}

#[test]
fn p261_in_a_cluster_go_waits_for_a_barrier() {
    let mut world = shop(World::new()).in_cluster();
    world.attach();
    let id = delivered(&mut world, "orders");
    let request = request_commit(&mut world, id);
    assert_eq!(row_of(&mut world, request), None);
    world.pass_barrier();
    assert!(row_of(&mut world, request).is_some());
}

#[test]
fn p261_the_chains_of_two_queues_do_not_carry_to_one_queue_together() {
    let mut world = shop(World::new());
    let [order, refund] = ["orders", "refunds"].map(|name| delivered(&mut world, name));
    world.enlist(order, "ledger");
    world.send(Some(order), "shipments", "shipped");
    assert!(carry(&mut world, refund).is_some());
    let request =
        world.send_request(Request::Coordinator(coordinator::Request::Commit { id: order, votes: Votes::default() }));
    assert_eq!(row_of(&mut world, request), None);
}

#[test]
fn p261_a_database_of_another_kind_under_the_same_name_carries_nothing() {
    let mut world = shop(World::new());
    let id = delivered(&mut world, "orders");
    world.coordinator(coordinator::Request::RemoveResource { name: ResourceName::new("ledger").unwrap() }).unwrap();
    world.calls.clear();
    world.add(resource("ledger", ResourceKind::MysqlMarker));
    assert_eq!(carry(&mut world, id), None);
}

#[test]
fn p262_a_new_incarnation_restores_no_delivery() {
    let mut world = shop(World::new());
    let id = delivered(&mut world, "orders");
    assert!(is_unfinished(&world.copy(Incarnation(1)), id));
    let mut restored = World::reopened(world, 0);
    restored.incarnation = Incarnation(2);
    restored.lead();
    restored.commit_one();
    assert!(!is_unfinished(&restored, id));
    assert!(!is_unfinished(&restored.crash(0), id), "not even if a crash has kept the record");
}

#[test]
fn p262_a_leader_that_waits_for_a_standby_logs_no_delivery() {
    let mut world = World::new();
    world.step(Event::Follow);
    world.node = world.node.waiting_for_standby(Duration::MAX);
    world.lead();
    world.step(Event::StandbySynced { index: u64::MAX });
    world.settle();
    let mut world = shop(world);
    let id = delivered(&mut world, "orders");
    assert_eq!(carry(&mut world, id), None);
}

#[test]
fn p263_a_second_crash_after_any_command_of_the_recovery_loses_no_send() {
    fn recover(world: &mut World, id: GlobalId, row: &[u8]) {
        world.attach();
        world.told(is_check, Ok(ResourceResponse::Inspected(vec![MarkerState::Stored])));
        let fence = ResourceRequest::FenceAll { ids: vec![id] };
        world.told(|it| *it == fence, Ok(ResourceResponse::FencedAll(vec![Outcome::Committed])));
        let read = ResourceRequest::ReadCarried { id };
        world.told_unsettled(|it| *it == read, Ok(ResourceResponse::Carried(Some(row.to_vec()))));
    }
    for durable in 0..4 {
        let mut world = shop(World::new());
        let id = delivered(&mut world, "orders");
        let row = carry(&mut world, id).unwrap();
        let mut world = world.reopened(0).with_sizes(Sizes { batch_bytes: 1, ..Sizes::default() });
        recover(&mut world, id, &row);
        (0..durable).for_each(|_| _ = world.commit_one());
        let mut world = world.crash(0);
        if is_unfinished(&world, id) {
            recover(&mut world, id, &row);
        }
        world.pass(Duration::from_millis(50));
        assert_eq!((world.count("orders"), world.count("shipments")), (5, 3), "{durable}");
        world.check();
    }
}
