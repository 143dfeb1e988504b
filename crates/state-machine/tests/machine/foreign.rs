//! The queue manager as a participant of other coordinators.

use std::time::Duration;

use handfast_coordinator::Identity;
use handfast_protocol::{
    Bqual, CoordinatorId, GlobalId, Gtrid, Incarnation, PrepareVote, ResourceKind, Timestamp, Xid,
};
use handfast_queue::leader;
use handfast_state_machine::{Approach, Attached, Attachment, ForeignBranch, Refusal, Request, Response, local_branch};
use uuid::Uuid;

use crate::world::{World, queue, resource};

fn identity_of(coordinator: u128, incarnation: u64, epoch: u64) -> Identity {
    Identity { coordinator: CoordinatorId(Uuid::from_u128(coordinator)), incarnation: Incarnation(incarnation), epoch }
}

fn attach(world: &mut World, identity: Identity, approach: Approach) -> Result<Response, Refusal> {
    world.get(Request::Attach { coordinator_identity: identity, approach })
}

fn branch(coordinator: u128, sequence: u64) -> Xid {
    let coordinator = CoordinatorId(Uuid::from_u128(coordinator));
    GlobalId { coordinator, incarnation: Incarnation(1), epoch: 1, sequence }.branch(Bqual::new("north").unwrap())
}

/// A prepared branch that received one message.
fn prepare(world: &mut World, xid: &Xid) {
    let (xid, wait) = (xid.clone(), Duration::ZERO);
    world.send(None, "orders", "order");
    world.queues(leader::Request::Start { xid: xid.clone(), timeout: Duration::from_secs(60) }).unwrap();
    world.queues(leader::Request::Receive { xid: Some(xid.clone()), queue: queue("orders"), wait }).unwrap();
    world.queues(leader::Request::End { xid: xid.clone() }).unwrap();
    let voted = world.get(Request::Participant(leader::Request::Prepare { xid }));
    assert_eq!(voted, Ok(Response::Queue(leader::Response::Voted(PrepareVote::Commit))));
}

fn recover(world: &mut World, coordinator: u128, after: Option<&Xid>, limit: usize) -> Vec<Xid> {
    let coordinator = CoordinatorId(Uuid::from_u128(coordinator));
    match world.get(Request::Recover { coordinator, after: after.cloned(), limit }) {
        Ok(Response::Recovered(xids)) => xids,
        other => panic!("not recovered: {other:?}"),
    }
}

/// The last attachment survives any crash, because it is in the log before the response is sent (P3).
#[test]
fn p3_an_attachment_is_durable_before_the_response() {
    let mut world = World::new();
    let request =
        world.send_request(Request::Attach { coordinator_identity: identity_of(3, 1, 4), approach: Approach::First });
    assert_eq!(world.response(request), None, "it is only proposed");
    world.settle();
    assert_eq!(world.response(request), Some(Ok(Response::Attached(Attached::Recorded))));
    for kept in [0, 1, usize::MAX] {
        world = world.crash(kept);
        let ahead = Attached::Ahead(Attachment { incarnation: Incarnation(1), epoch: 4 });
        let table = [
            (identity_of(3, 1, 3), Approach::Again, ahead),
            (identity_of(3, 2, 9), Approach::Again, ahead),
            (identity_of(4, 1, 1), Approach::Again, Attached::Unknown),
        ];
        for (identity, approach, expected) in table {
            assert_eq!(attach(&mut world, identity, approach), Ok(Response::Attached(expected)), "{identity:?}");
        }
    }
}

#[test]
fn a_recorded_attachment_needs_no_entry() {
    let mut world = World::new();
    attach(&mut world, identity_of(3, 1, 4), Approach::First).unwrap();
    let entries = world.log.len();
    assert_eq!(attach(&mut world, identity_of(3, 1, 4), Approach::Again), Ok(Response::Attached(Attached::Recorded)));
    assert_eq!(world.log.len(), entries);
    assert_eq!(attach(&mut world, identity_of(3, 1, 5), Approach::Again), Ok(Response::Attached(Attached::Recorded)));
    assert_eq!(world.log.len(), entries + 1);
    let own = identity_of(7, 1, 1);
    assert_eq!(attach(&mut world, own, Approach::First), Err(Refusal::OwnCoordinator));
}

#[test]
fn an_attach_in_flight_gets_a_response_when_the_leadership_ends() {
    let mut world = World::new();
    let request =
        world.send_request(Request::Attach { coordinator_identity: identity_of(3, 1, 4), approach: Approach::First });
    world.lead();
    assert_eq!(world.response(request), Some(Err(Refusal::NotLeader)));
    world.settle();
    assert_eq!(
        attach(&mut world, identity_of(3, 1, 4), Approach::Again),
        Ok(Response::Attached(Attached::Unknown)),
        "what an older epoch proposed has no effect (P2)"
    );
}

/// A coordinator recovers its branches in pages, and never sees those of other coordinators (D9).
#[test]
fn d9_a_coordinator_recovers_its_own_branches_after_a_crash() {
    let mut world = World::new();
    world.create("orders");
    let other_format = Xid { format_id: 9, ..branch(3, 9) };
    let short = Xid { gtrid: Gtrid::new(vec![0; 16]).unwrap(), ..branch(3, 9) };
    let all = [branch(2, 1), branch(3, 1), branch(3, 2), branch(3, 3), branch(4, 1), other_format, short];
    all.iter().for_each(|xid| prepare(&mut world, xid));
    world = world.crash(0);
    let (one, two, three) = (branch(3, 1), branch(3, 2), branch(3, 3));
    assert_eq!(recover(&mut world, 3, None, 2), [one.clone(), two.clone()]);
    assert_eq!(recover(&mut world, 3, Some(&two), 2), std::slice::from_ref(&three));
    assert_eq!(
        recover(&mut world, 3, Some(&branch(2, 1)), 9),
        [one, two, three],
        "another coordinator's cursor precedes all"
    );
    assert_eq!(recover(&mut world, 0, None, 9), [], "a gtrid that is not of our form");
    assert_eq!(recover(&mut world, 5, None, 9), []);
    world.check();
}

/// The list has the branches that wait for other coordinators. Our own coordinator shows those that it decides (G6).
#[test]
fn g6_branches_of_other_coordinators_are_listed() {
    let mut world = World::new();
    world.create("orders");
    world.add(resource("ledger", ResourceKind::SqliteMarker));
    let own = world.begin();
    world.send(Some(own), "orders", "own");
    world.enlist(own, "ledger");
    let commit = handfast_coordinator::Request::Commit { id: own, votes: handfast_coordinator::Votes::default() };
    assert!(matches!(world.coordinator(commit), Ok(handfast_coordinator::Response::Go)));
    assert!(world.node.state().queue.is_prepared(&local_branch(own)));

    prepare(&mut world, &branch(3, 1));
    world.now = Timestamp(world.now.0 + 5_000);
    let list = world.get(Request::ListForeign { after: None, limit: 10 });
    let prepared_at = Timestamp(world.now.0 - 5_000);
    let age = Duration::from_secs(5);
    let expected = ForeignBranch { xid: branch(3, 1), prepared_at, age, received: 1, sent: 0 };
    assert_eq!(list, Ok(Response::Foreign(vec![expected])));
    let after = Some(branch(3, 1));
    assert_eq!(world.get(Request::ListForeign { after, limit: 10 }), Ok(Response::Foreign(Vec::new())));
    let foreign = GlobalId::try_from(&branch(3, 1)).unwrap();
    assert_ne!(foreign.coordinator, own.coordinator);
}

#[test]
fn p100_a_session_neither_lists_nor_ends_the_branches_of_handfasts_coordinators() {
    let mut world = World::new();
    world.create("orders");
    world.add(resource("ledger", ResourceKind::SqliteMarker));
    let own = world.begin();
    world.send(Some(own), "orders", "own");
    world.enlist(own, "ledger");
    world.coordinator(handfast_coordinator::Request::Commit { id: own, votes: Default::default() }).unwrap();
    let (own, standalone, foreign) = (local_branch(own), branch(3, 1), Xid { format_id: u32::MAX - 1, ..branch(3, 2) });
    prepare(&mut world, &standalone);
    prepare(&mut world, &foreign);

    let listed = world.queues(leader::Request::Recover { after: None, limit: 1 });
    assert_eq!(listed, Ok(leader::Response::Branches(vec![foreign.clone()])));
    let verbs = |xid: &Xid| {
        [
            leader::Request::Rollback { xid: xid.clone(), blame: None },
            leader::Request::Commit { xid: xid.clone(), one_phase: false },
            leader::Request::Prepare { xid: xid.clone() },
            leader::Request::Forget { xid: xid.clone() },
        ]
    };
    for xid in [&own, &standalone] {
        for verb in verbs(xid) {
            assert_eq!(world.queues(verb), Err(Refusal::ReservedXid { xid: xid.clone() }));
        }
    }
    for verb in verbs(&own) {
        assert_eq!(world.get(Request::Participant(verb)), Err(Refusal::ReservedXid { xid: own.clone() }));
    }
    let active = local_branch(world.begin());
    assert_eq!(world.queues(leader::Request::End { xid: active.clone() }), Err(Refusal::ReservedXid { xid: active }));
    assert!([&own, &standalone].iter().all(|xid| world.node.state().queue.is_prepared(xid)));

    let [rollback, ..] = verbs(&standalone);
    world.get(Request::Participant(rollback)).unwrap();
    let [rollback, ..] = verbs(&foreign);
    world.queues(rollback).unwrap();
    world.check();
}
