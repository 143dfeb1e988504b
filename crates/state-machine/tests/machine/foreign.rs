//! The queue manager as a participant of other coordinators.

use std::time::Duration;

use handfast_coordinator::Identity;
use handfast_protocol::{
    AbortCause, Bqual, ConnectionId, CoordinatorId, CountedBlame, GlobalId, Gtrid, Incarnation, Outcome, PrepareVote,
    ResourceKind, Rights, Timestamp, UserId, Xid,
};
use handfast_queue::leader;
use handfast_state_machine::{
    Approach, Attached, Attachment, Event, ForeignBranch, ForeignState, Refusal, Request, Response, local_branch,
};
use handfast_test_requests::receive_request;
use uuid::Uuid;

use crate::rights::{add, grant};
use crate::world::{World, message, queue, resource};

pub fn identity_of(coordinator: u128, incarnation: u64, epoch: u64) -> Identity {
    Identity { coordinator: CoordinatorId(Uuid::from_u128(coordinator)), incarnation: Incarnation(incarnation), epoch }
}

pub fn attach(world: &mut World, identity: Identity, approach: Approach) -> Result<Response, Refusal> {
    world.get(Request::Attach { coordinator_identity: identity, approach })
}

pub fn branch(coordinator: u128, sequence: u64) -> Xid {
    let coordinator = CoordinatorId(Uuid::from_u128(coordinator));
    GlobalId { coordinator, incarnation: Incarnation(1), epoch: 1, sequence }.branch(Bqual::new("north").unwrap())
}

/// A prepared branch that received one message.
fn prepare(world: &mut World, xid: &Xid) {
    let (xid, wait) = (xid.clone(), Duration::ZERO);
    world.send(None, "orders", "order");
    world.queues(leader::Request::Start { xid: xid.clone(), timeout: Duration::from_secs(60) }).unwrap();
    world.queues(receive_request(Some(xid.clone()), queue("orders"), wait)).unwrap();
    world.queues(leader::Request::End { xid: xid.clone() }).unwrap();
    let voted = world.get(Request::Participant(leader::Request::Prepare { xid }));
    assert_eq!(voted, Ok(Response::Queue(leader::Response::Voted(PrepareVote::Commit))));
}

pub fn recover(world: &mut World, coordinator: u128, after: Option<&Xid>, limit: usize) -> Vec<Xid> {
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
    let mut world = World::with_queues(&["orders"]);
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
    let mut world = World::with_queues(&["orders"]);
    world.add(resource("ledger", ResourceKind::SqliteMarker));
    let own = world.begin();
    world.send(Some(own), "orders", "own");
    world.enlist(own, "ledger");
    let commit = handfast_coordinator::Request::Commit { id: own, votes: handfast_coordinator::Votes::default() };
    assert!(matches!(world.coordinator(commit), Ok(handfast_coordinator::Response::Go { .. })));
    assert!(world.node.state().queue.is_prepared(&local_branch(own)));

    prepare(&mut world, &branch(3, 1));
    world.now = Timestamp(world.now.0 + 5_000);
    let list = world.get(Request::ListForeign { unprepared: false, after: None, limit: 10 });
    let prepared_at = Timestamp(world.now.0 - 5_000);
    let age = Duration::from_secs(5);
    let expected = ForeignBranch {
        xid: branch(3, 1),
        since: prepared_at,
        age,
        state: ForeignState::Prepared { received: 1, sent: 0 },
    };
    assert_eq!(list, Ok(Response::Foreign(vec![expected])));
    let after = Some(branch(3, 1));
    assert_eq!(
        world.get(Request::ListForeign { unprepared: false, after, limit: 10 }),
        Ok(Response::Foreign(Vec::new()))
    );
    let foreign = GlobalId::try_from(&branch(3, 1)).unwrap();
    assert_ne!(foreign.coordinator, own.coordinator);
}

#[test]
fn p100_a_session_neither_lists_nor_ends_the_branches_of_handfasts_coordinators() {
    let mut world = World::with_queues(&["orders"]);
    world.add(resource("ledger", ResourceKind::SqliteMarker));
    let own = world.begin();
    world.send(Some(own), "orders", "own");
    world.enlist(own, "ledger");
    world.coordinator(handfast_coordinator::Request::Commit { id: own, votes: Default::default() }).unwrap();
    let (own, standalone, foreign) = (local_branch(own), branch(3, 1), Xid { format_id: u32::MAX - 1, ..branch(3, 2) });
    prepare(&mut world, &standalone);
    prepare(&mut world, &foreign);

    let listed = world.queues(leader::Request::Recover { of: None, after: None, limit: 1 });
    assert_eq!(listed, Ok(leader::Response::Branches(vec![foreign.clone()])));
    let verbs = |xid: &Xid| {
        [
            leader::Request::Rollback { xid: xid.clone(), blame: None },
            leader::Request::Commit { xid: xid.clone(), one_phase: false },
            leader::Request::Prepare { xid: xid.clone() },
            leader::Request::Forget { xid: xid.clone() },
            leader::Request::UndoSends { xid: xid.clone(), rows: [1].into() },
        ]
    };
    let resolve = leader::Request::Resolve { xid: own.clone(), outcome: Some(Outcome::RolledBack), force: true };
    assert_eq!(world.queues(resolve), Err(Refusal::ReservedXid { xid: own.clone() }));
    for xid in [&own, &standalone] {
        for verb in verbs(xid) {
            assert_eq!(world.queues(verb), Err(Refusal::ReservedXid { xid: xid.clone() }));
        }
    }
    for verb in verbs(&own) {
        assert_eq!(world.get(Request::Participant(verb)), Err(Refusal::ReservedXid { xid: own.clone() }));
    }
    let active = local_branch(world.begin());
    for verb in [leader::Request::Join { xid: active.clone() }, leader::Request::End { xid: active.clone() }] {
        assert_eq!(world.queues(verb), Err(Refusal::ReservedXid { xid: active.clone() }));
    }
    assert!([&own, &standalone].iter().all(|xid| world.node.state().queue.is_prepared(xid)));

    let [rollback, ..] = verbs(&standalone);
    world.get(Request::Participant(rollback)).unwrap();
    let [rollback, ..] = verbs(&foreign);
    world.queues(rollback).unwrap();
    world.check();
}

/// Such a rollback would wait for the prepare (P102), and then end a branch that has voted to commit.
#[test]
fn p100_a_session_cannot_roll_back_a_branch_while_its_coordinator_prepares_it() {
    let mut world = World::with_queues(&["orders"]);
    let xid = branch(3, 1);
    work(&mut world, UserId::ADMINISTRATOR, &xid);
    world.send_request(Request::Participant(leader::Request::Prepare { xid: xid.clone() }));
    let refused = world.queues(leader::Request::Rollback { xid: xid.clone(), blame: None });
    assert_eq!(refused, Err(Refusal::ReservedXid { xid: xid.clone() }));
    assert!(world.node.state().queue.is_prepared(&xid));
}

/// Leaves an ended branch that has sent a message.
fn work(world: &mut World, user: UserId, xid: &Xid) {
    for request in [
        leader::Request::Start { xid: xid.clone(), timeout: Duration::ZERO },
        leader::Request::Send { xid: Some(xid.clone()), producer: None, messages: vec![message("orders", "order")] },
        leader::Request::End { xid: xid.clone() },
    ] {
        world.get_as(user, Request::Queue(request)).unwrap();
    }
}

#[test]
fn p105_a_prepared_or_forced_branch_belongs_to_its_user() {
    let mut world = World::with_queues(&["orders"]);
    let (ann, bob) = (add(&mut world, "ann"), add(&mut world, "bob"));
    grant(&mut world, Some("orders"), "ann", Rights::WRITE_MESSAGE, Rights::NONE);
    for name in ["ann", "bob"] {
        grant(&mut world, None, name, Rights::COORDINATE, Rights::NONE);
    }
    let [prepared, forced] = [1, 2].map(|sequence| Xid { format_id: 9, ..branch(3, sequence) });
    for xid in [&prepared, &forced] {
        work(&mut world, ann, xid);
        world.get_as(ann, Request::Queue(leader::Request::Prepare { xid: xid.clone() })).unwrap();
    }
    world
        .queues(leader::Request::Resolve { xid: forced.clone(), outcome: Some(Outcome::RolledBack), force: true })
        .unwrap();
    world = world.crash(0);

    let both = vec![prepared.clone(), forced.clone()];
    for (user, xids) in [(ann, both.clone()), (bob, Vec::new()), (UserId::ADMINISTRATOR, both)] {
        let listed = world.get_as(user, Request::Queue(leader::Request::Recover { of: None, after: None, limit: 9 }));
        assert_eq!(listed, Ok(Response::Queue(leader::Response::Branches(xids))), "{user:?}");
    }
    let rollback = leader::Request::Rollback { xid: prepared.clone(), blame: None };
    assert_eq!(world.get_as(bob, Request::Queue(rollback)), Err(Refusal::OtherUsers));
    for verb in [leader::Request::Commit { xid: prepared, one_phase: false }, leader::Request::Forget { xid: forced }] {
        assert_eq!(world.get_as(bob, Request::Queue(verb.clone())), Err(Refusal::OtherUsers));
        assert_eq!(world.get_as(ann, Request::Queue(verb)), Ok(Response::Queue(leader::Response::Done)));
    }
    assert_eq!((world.count("orders"), world.node.state().queue.recoverable_after(None).count()), (1, 0));
    world.check();
}

#[test]
fn p104_branches_in_every_state_are_listed_in_pages() {
    let mut world = World::with_queues(&["orders"]);
    world.begin();
    let xids = [1, 2, 3, 4].map(|sequence| Xid { format_id: 9, ..branch(3, sequence) });
    prepare(&mut world, &xids[0]);
    world
        .queues(leader::Request::Resolve { xid: xids[0].clone(), outcome: Some(Outcome::Committed), force: true })
        .unwrap();
    work(&mut world, UserId::ADMINISTRATOR, &xids[1]);
    prepare(&mut world, &xids[2]);
    world.queues(leader::Request::Start { xid: xids[3].clone(), timeout: Duration::ZERO }).unwrap();

    let deadline = world.now.after(Duration::from_secs(60));
    let mut states = |unprepared, after: Option<&Xid>, limit| {
        let Ok(Response::Foreign(page)) = world.get(Request::ListForeign { unprepared, after: after.cloned(), limit })
        else {
            panic!("no list")
        };
        page.into_iter().map(|branch| branch.state).collect::<Vec<_>>()
    };
    let (forced, prepared) =
        (ForeignState::Forced(Outcome::Committed), ForeignState::Prepared { received: 1, sent: 0 });
    let unprepared = |is_active| ForeignState::Unprepared { is_active, deadline, received: 0 };
    assert_eq!(states(true, None, 2), [forced, unprepared(false)]);
    assert_eq!(states(true, Some(&xids[1]), 9), [prepared, unprepared(true)]);
    assert_eq!(states(false, None, 9), [forced, prepared]);
}

/// A branch that has received the only order, and whose consumer has vanished.
fn abandoned_branch() -> (World, Xid) {
    let (mut world, xid, connection) = (World::new(), branch(3, 1), ConnectionId(77));
    world.create("orders");
    world.send(None, "orders", "order");
    let start = leader::Request::Start { xid: xid.clone(), timeout: Duration::from_secs(60) };
    for request in [start, receive(Some(&xid), false)] {
        world.ask_on(connection, Request::Queue(request));
    }
    world.step(Event::Disconnected { connection });
    world.settle();
    (world, xid)
}

fn receive(xid: Option<&Xid>, in_order: bool) -> leader::Request {
    leader::Request::Receive {
        xid: xid.cloned(),
        queue: queue("orders"),
        wait: Duration::ZERO,
        passes_failed: !in_order,
    }
}

#[test]
fn p136_the_messages_of_a_lost_consumer_wait_for_its_coordinator() {
    let (mut world, xid) = abandoned_branch();
    world.queues(leader::Request::Rollback { xid: xid.clone(), blame: None }).unwrap();
    for _ in 0..3 {
        world.pass(Duration::from_secs(9));
        assert_eq!(world.receive(None, "orders"), None);
        assert_eq!(recover(&mut world, 3, None, 10), std::slice::from_ref(&xid));
    }
    let blame = Some(CountedBlame::Reject { error: "rows are stored".to_owned() });
    let abort = leader::Request::Abort { xid, cause: AbortCause { reason: String::new(), blame, is_outage: false } };
    world.get(Request::Participant(abort)).unwrap();
    assert_eq!((world.count("orders"), world.count("dead-letter")), (0, 1));
    world.check();
}

#[test]
fn p228_a_rollback_of_unknown_cause_waits_for_what_the_coordinator_knows() {
    let unknown = || Some(CountedBlame::Unknown { error: "refused".to_owned() });
    let schema = Some(CountedBlame::Schema { error: "refused".to_owned() });
    for (cause, abandoned) in
        [(Some((unknown(), true)), 0), (Some((schema, false)), 0), (Some((unknown(), false)), 1), (None, 1)]
    {
        let (mut world, xid) = (World::new(), branch(3, 1));
        world.create("orders");
        world.send(None, "orders", "order");
        world.queues(leader::Request::Start { xid: xid.clone(), timeout: Duration::from_secs(60) }).unwrap();
        world.queues(receive(Some(&xid), false)).unwrap();
        world.queues(leader::Request::Rollback { xid: xid.clone(), blame: unknown() }).unwrap();
        assert_eq!(world.receive(None, "orders"), None);
        match cause {
            Some((blame, is_outage)) => {
                let cause = AbortCause { reason: String::new(), blame, is_outage };
                world.get(Request::Participant(leader::Request::Abort { xid, cause })).unwrap();
            }
            None => world.pass(Duration::from_secs(2)),
        }
        let Ok(leader::Response::Received(order)) = world.queues(receive(None, false)) else { panic!("it is held") };
        assert_eq!(order.message.abandoned, abandoned);
        world.check();
    }
}

#[test]
fn p136_held_messages_return_after_a_sweep_or_without_a_scan() {
    for is_swept in [true, false] {
        let (mut world, xid) = abandoned_branch();
        if is_swept {
            world.get(Request::Participant(leader::Request::Rollback { xid, blame: None })).unwrap();
        } else {
            world.pass(Duration::from_secs(9));
            assert_eq!(recover(&mut world, 4, None, 10), []);
            world.pass(Duration::from_secs(2));
        }
        assert_eq!(world.receive(None, "orders").as_deref(), Some("order"));
        world.check();
    }
}

#[test]
fn q31_no_receive_in_order_passes_a_message_whose_consumer_is_lost_during_its_prepare() {
    let (mut world, xid, connection) = (World::new(), branch(3, 1), ConnectionId(77));
    world.create("orders");
    world.send(None, "orders", "first");
    world.send(None, "orders", "second");
    let start = leader::Request::Start { xid: xid.clone(), timeout: Duration::from_secs(60) };
    for request in [start, receive(Some(&xid), true), leader::Request::End { xid: xid.clone() }] {
        world.ask_on(connection, Request::Queue(request));
    }
    world.send_request(Request::Participant(leader::Request::Prepare { xid: xid.clone() }));
    world.step(Event::Disconnected { connection });
    // Before and after the prepare is applied.
    for _ in 0..2 {
        assert_eq!(world.queues(receive(None, true)), Ok(leader::Response::NoMessage(None)));
    }
    world.get(Request::Participant(leader::Request::Commit { xid, one_phase: false })).unwrap();
    assert!(matches!(world.queues(receive(None, true)), Ok(leader::Response::Received(_))));
    world.check();
}
