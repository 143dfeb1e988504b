//! Early markers, when the queues end a transaction's local branch by themselves (P128).

use std::time::Duration;

use handfast_coordinator::{EarlyMarker, Request, RequestRefused, ResourceResponse, Response};
use handfast_protocol::{GlobalId, MarkerState, ResourceKind, ResourceName, RollbackReason};
use handfast_queue::leader;
use handfast_state_machine::{Event, Refusal};

use crate::marker::is_check;
use crate::world::{World, queue, resource};

/// A transaction of an exclusive reader, which has received the only order.
fn reading() -> (World, GlobalId) {
    let mut world = World::new();
    world.create("orders");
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
    world.now = world.now.after(Duration::from_mins(10));
    world.step(Event::Tick);
    world.settle();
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
