//! Users and their objects, across revocations and restarts.

use std::sync::Arc;
use std::time::Duration;

use handfast_access as access;
use handfast_coordinator::Identity;
use handfast_protocol::{
    Bqual, ConnectionId, CoordinatorId, GlobalId, Gtrid, Incarnation, ProducerName, ProducerSequence, QueueName,
    Rights, SENDER_HEADER, UserId, UserName, Xid,
};
use handfast_queue::leader::{self, RequestRefused};
use handfast_state_machine::{Approach, Attached, Refusal, Request, Response};
use handfast_test_requests::{peek_request, receive_request};
use uuid::Uuid;

use crate::rights::{add, grant};
use crate::world::{World, message, queue};

fn receive(wait: Duration) -> Request {
    Request::Queue(receive_request(None, queue("orders"), wait))
}

fn bodies(reply: Result<Response, Refusal>) -> Vec<String> {
    match reply {
        Ok(Response::Queue(leader::Response::Peeked(page))) => {
            page.iter().map(|found| String::from_utf8(found.message.body.to_vec()).unwrap()).collect()
        }
        other => panic!("{other:?}"),
    }
}

/// Sixteen receives are waiting when their permission is revoked. None of them gets a message that arrives later.
#[test]
fn s6_revoking_a_permission_ends_waiting_receives() {
    let mut world = World::with_queues(&["orders"]);
    let ann = add(&mut world, "ann");
    let remove = access::Request::Remove { name: UserName::new("ann").unwrap(), heir: None };
    for ends in [false, true] {
        grant(&mut world, Some("orders"), "ann", Rights::RECEIVE_MESSAGE, Rights::NONE);
        let wait = || receive(Duration::from_secs(60));
        let waiting: Vec<_> = (0..16).map(|_| world.ask_as(ann, ConnectionId(9), wait())).collect();
        if ends {
            world.get(Request::Access(remove.clone())).unwrap();
        } else {
            grant(&mut world, Some("orders"), "ann", Rights::WRITE_MESSAGE, Rights::DELETE_MESSAGE);
        }
        world.send(None, "orders", "late");
        for request in waiting {
            assert_eq!(world.response(request), Some(Ok(Response::Queue(leader::Response::NoMessage(None)))));
        }
        assert_eq!(world.receive(None, "orders").as_deref(), Some("late"));
    }
    assert_eq!(world.get_as(ann, receive(Duration::ZERO)), Err(Refusal::NoUser));
    world.check();
}

#[test]
fn s6_revoking_a_permission_ends_only_that_users_waiting_peeks() {
    let mut world = World::with_queues(&["orders"]);
    let waiting = ["ann", "bob"].map(|name| {
        let user = add(&mut world, name);
        grant(&mut world, Some("orders"), name, Rights::PEEK_MESSAGE, Rights::NONE);
        let wait = Duration::from_secs(60);
        let peek =
            leader::Request::PeekNext { queue: queue("orders"), after: None, held: false, wait, in_order: false };
        world.ask_as(user, ConnectionId(9), Request::Queue(peek))
    });
    grant(&mut world, Some("orders"), "ann", Rights::WRITE_MESSAGE, Rights::PEEK_MESSAGE);
    world.send(None, "orders", "late");
    assert_eq!(waiting.map(|request| bodies(world.response(request).unwrap())), [vec![], vec!["late".to_owned()]]);
    world.check();
}

#[test]
fn s7_a_queue_without_any_permission_appears_not_to_exist() {
    let mut world = World::with_queues(&["orders"]);
    let ann = add(&mut world, "ann");
    let not_there = RequestRefused::QueueNotFound { name: queue("orders") };
    assert_eq!(world.get_as(ann, receive(Duration::ZERO)), Err(Refusal::Queue(not_there)));
    let queues = world.get_as(ann, Request::Queue(leader::Request::ListQueues));
    assert_eq!(queues, Ok(Response::Queue(leader::Response::Queues(Vec::new()))));
    grant(&mut world, Some("orders"), "ann", Rights::WRITE_MESSAGE, Rights::NONE);
    let denied = world.get_as(ann, receive(Duration::ZERO)).unwrap_err().to_string();
    let expected = "ann may not receive from orders: ReceiveMessage is missing; an administrator grants it with: handfast \
                    queue grant orders ann ReceiveMessage";
    assert_eq!(denied, expected);
}

/// Half of the memory for branches is left for others (S16).
#[test]
fn s16_a_user_who_begins_without_end_does_not_stop_the_others() {
    let mut world = World::new();
    let (till, shop) = (add(&mut world, "till"), add(&mut world, "shop"));
    for name in ["till", "shop"] {
        grant(&mut world, None, name, Rights::COORDINATE, Rights::NONE);
    }
    let start = |number: u64| {
        let gtrid = Gtrid::new(number.to_be_bytes().to_vec()).unwrap();
        let xid = Xid { format_id: 9, gtrid, bqual: Bqual::new(&b"1"[..]).unwrap() };
        Request::Queue(leader::Request::Start { xid, timeout: Duration::from_secs(60) })
    };
    let begun = (0..200_000).find(|number| world.get_as(till, start(*number)).is_err());
    let refused = world.get_as(till, start(300_000));
    assert!(matches!(refused, Err(Refusal::Queue(RequestRefused::TooMuchActive { .. }))), "{refused:?}");
    assert!(begun.is_some_and(|begun| begun > 10_000), "{begun:?}");
    assert!(world.get_as(shop, start(400_000)).is_ok());
}

#[test]
fn a_message_names_the_user_who_sent_it_whatever_it_says_itself() {
    let mut world = World::new();
    let ann = add(&mut world, "ann");
    let create = leader::Request::CreateQueue { name: queue("orders"), settings: Arc::default() };
    world.get_as(ann, Request::Queue(create)).unwrap();
    let mut forged = message("orders", "1");
    forged.properties.extension = vec![(SENDER_HEADER.to_owned(), "boss".into()), ("till".to_owned(), "4".into())];
    let send = leader::Request::Send { xid: None, producer: None, messages: vec![forged] };
    world.get_as(ann, Request::Queue(send)).unwrap();
    let received = match world.get_as(ann, receive(Duration::ZERO)) {
        Ok(Response::Queue(leader::Response::Received(received))) => received.message.properties.extension,
        other => panic!("{other:?}"),
    };
    assert_eq!(received, [("till".to_owned(), "4".into()), (SENDER_HEADER.to_owned(), "ann".into())]);
}

/// No user can act for the queue manager's own coordinator, even with permission to coordinate (S9).
#[test]
fn s9_nobody_ends_a_branch_of_the_servers_own_coordinator() {
    let mut world = World::new();
    let ann = add(&mut world, "ann");
    grant(&mut world, None, "ann", Rights::COORDINATE, Rights::NONE);
    let begin = handfast_coordinator::Request::Begin { timeout: Duration::from_secs(60) };
    let id = match world.get(Request::Coordinator(begin)) {
        Ok(Response::Coordinator(handfast_coordinator::Response::Begun { id, .. })) => id,
        other => panic!("{other:?}"),
    };
    let rollback = leader::Request::Rollback { xid: handfast_state_machine::local_branch(id), blame: None };
    assert_eq!(world.get_as(ann, Request::Queue(rollback)), Err(Refusal::OtherUsers));
}

/// An import continues under its producer name when the first user is created, and no user takes over a stream that the
/// administrator starts later (S11).
#[test]
fn s11_an_administrators_stream_is_not_taken_over() {
    let mut world = World::with_queues(&["orders"]);
    let send = |sequence| {
        let producer = ProducerName::new("import").unwrap();
        let producer = Some(ProducerSequence { producer, epoch: 1, sequence, mark: 0 });
        Request::Queue(leader::Request::Send { xid: None, producer, messages: vec![message("orders", "row")] })
    };
    world.get(send(0)).unwrap();
    let ann = add(&mut world, "ann");
    grant(&mut world, Some("orders"), "ann", Rights::WRITE_MESSAGE, Rights::NONE);
    world.get(send(1)).unwrap();
    assert!(matches!(world.get_as(ann, send(2)), Err(Refusal::Queue(_))), "ann has a stream of her own");
    world.get_as(ann, send(0)).unwrap();
    world.get(send(2)).unwrap();
    let show = Request::Queue(leader::Request::ShowQueue { name: queue("orders") });
    match world.get(show) {
        Ok(Response::Queue(leader::Response::Queue(shown))) => assert_eq!(shown.messages, 4),
        other => panic!("{other:?}"),
    }
}

/// A pipelined send does not overtake an earlier refused one, even if the permission was granted in between (Q5).
#[test]
fn q5_a_late_grant_lets_no_message_overtake() {
    let mut world = World::with_queues(&["orders"]);
    let ann = add(&mut world, "ann");
    let send = || Request::Queue(leader::Request::SendPipelined { line: 1, messages: vec![message("orders", "1")] });
    assert!(world.get_as(ann, send()).is_err());
    grant(&mut world, Some("orders"), "ann", Rights::WRITE_MESSAGE, Rights::NONE);
    assert_eq!(world.get_as(ann, send()), Err(Refusal::Queue(RequestRefused::BehindRefused)));
}

/// Owners and permissions survive a restart. A queue from an earlier version belongs to the administrators.
#[test]
fn rights_are_as_durable_as_queues() {
    let mut world = World::with_queues(&["old"]);
    let ann = add(&mut world, "ann");
    let create = leader::Request::CreateQueue { name: queue("orders"), settings: Arc::default() };
    world.get_as(ann, Request::Queue(create)).unwrap();
    for kept in [0, usize::MAX] {
        world = world.crash(kept);
        let owners = ["old", "orders"].map(|name| {
            let show = access::Request::ShowRights { on: Some(queue(name)) };
            match world.get(Request::Access(show)) {
                Ok(Response::Access(access::Response::Rights(lines))) => (lines[0].name.to_string(), lines[0].owns),
                other => panic!("{other:?}"),
            }
        });
        assert_eq!(owners, [("administrators".to_owned(), true), ("ann".to_owned(), true)]);
    }
    // A new queue with the same name inherits nothing from the deleted one.
    let delete = leader::Request::DeleteQueue { name: queue("orders"), discard: true, journal: false };
    world.get_as(ann, Request::Queue(delete)).unwrap();
    world.create("orders");
    assert!(matches!(world.get_as(ann, receive(Duration::ZERO)), Err(Refusal::Queue(_))));
}

#[test]
fn s9_a_coordinator_belongs_to_the_first_user_who_attached_as_it() {
    let mut world = World::new();
    let (north, thief) = (add(&mut world, "north"), add(&mut world, "thief"));
    for name in ["north", "thief"] {
        grant(&mut world, None, name, Rights::COORDINATE, Rights::NONE);
    }
    let coordinator = CoordinatorId(Uuid::from_u128(3));
    let coordinator_identity = Identity { coordinator, incarnation: Incarnation(1), epoch: 1 };
    let attach = |approach| Request::Attach { coordinator_identity, approach };
    assert_eq!(world.get_as(north, attach(Approach::First)), Ok(Response::Attached(Attached::Recorded)));
    world = world.crash(0);
    assert_eq!(world.get_as(thief, attach(Approach::Adopt)), Err(Refusal::OtherUsers));
    let id = GlobalId { coordinator, incarnation: Incarnation(1), epoch: 1, sequence: 1 };
    let commit = |user: UserId, world: &mut World| {
        let xid = id.branch(Bqual::new("north").unwrap());
        world.get_as(user, Request::Participant(leader::Request::Commit { xid, one_phase: false }))
    };
    assert_eq!(commit(thief, &mut world), Err(Refusal::OtherUsers));
    assert!(matches!(commit(north, &mut world), Err(Refusal::Queue(RequestRefused::BranchLost { .. }))));
}

/// A new queue with the same name gives no access to the dead letters of the deleted one.
#[test]
fn s12_dead_letters_keep_the_rights_of_their_queue() {
    let mut world = World::with_queues(&["payroll"]);
    let (ann, bob) = (add(&mut world, "ann"), add(&mut world, "bob"));
    grant(&mut world, Some("payroll"), "ann", Rights::PEEK_MESSAGE, Rights::NONE);
    world.now.0 += 1;
    world.send(None, "payroll", "secret");
    world.queues(leader::Request::Purge { name: queue("payroll"), to_dead_letter: true, within: None }).unwrap();
    let name = QueueName::dead_letter();
    let peek = Request::Queue(peek_request(name, 9, 9));
    assert_eq!(bodies(world.get_as(ann, peek.clone())), ["secret"]);
    assert_eq!(bodies(world.get_as(bob, peek.clone())), [""; 0]);
    world.queues(leader::Request::DeleteQueue { name: queue("payroll"), discard: true, journal: false }).unwrap();
    world.now.0 += 1;
    let create = leader::Request::CreateQueue { name: queue("payroll"), settings: Arc::default() };
    world.get_as(bob, Request::Queue(create)).unwrap();
    assert_eq!(bodies(world.get_as(bob, peek)), [""; 0]);
}

/// The ids of separately stored bodies are sequential, so a session may only read the bodies of messages that it has
/// seen.
#[test]
fn s10_a_body_is_read_through_its_message() {
    let mut world = World::with_queues(&["orders"]);
    let (ann, bob) = (add(&mut world, "ann"), add(&mut world, "bob"));
    grant(&mut world, Some("orders"), "ann", Rights::PEEK_MESSAGE, Rights::NONE);
    let large = "x".repeat(100_000);
    let send = leader::Request::Send { xid: None, producer: None, messages: vec![message("orders", &large)] };
    world.queues(send).unwrap();
    let peek = peek_request(queue("orders"), 1, 0);
    let body = match world.queues(peek.clone()) {
        Ok(leader::Response::Peeked(page)) => page[0].apart.unwrap().0,
        other => panic!("{other:?}"),
    };
    let read = Request::Queue(leader::Request::ReadBody { body, part: 0 });
    let refused = Err(Refusal::Queue(RequestRefused::BodyNotStaged { body }));
    assert_eq!([ann, bob].map(|user| world.get_as(user, read.clone())), [refused.clone(), refused.clone()]);
    world.get_as(ann, Request::Queue(peek)).unwrap();
    assert!(world.get_as(ann, read.clone()).is_ok());
    assert_eq!(world.get_as(bob, read), refused);
}

#[test]
fn a_new_owner_never_has_the_permissions_that_are_withheld() {
    let mut world = World::with_queues(&["orders"]);
    let ann = add(&mut world, "ann");
    let (owner, withheld) = (UserName::new("ann").unwrap(), Rights::WRITE_MESSAGE);
    world.get(Request::Access(access::Request::SetOwner { queue: queue("orders"), owner, withheld })).unwrap();
    let send = leader::Request::Send { xid: None, producer: None, messages: vec![message("orders", "one")] };
    assert!(matches!(world.get_as(ann, Request::Queue(send)), Err(Refusal::Denied(_))));
    assert!(world.get_as(ann, receive(Duration::ZERO)).is_ok());
}
