//! What a dependent of another user may do in a transaction (P106, S8).

use std::time::Duration;

use handfast_coordinator::limits::TOKENS_MAX;
use handfast_coordinator::{self as coordinator, KnownOutcome, Token};
use handfast_protocol::{GlobalId, Rights, RollbackReason, UserId};
use handfast_queue::Blame;
use handfast_queue::leader::{self, MoveTarget, Received, RequestRefused};
use handfast_state_machine::{Refusal, Request, Response, local_branch};
use handfast_test_requests::begin_receive_request;

use crate::rights::{add, grant};
use crate::world::{World, message, queue};

fn token(id: GlobalId, secret: usize) -> Token {
    Token { id, secret: (secret as u128).to_be_bytes() }
}

/// A transaction that has received an order, and a user who has joined it and may only send to `picks`.
fn joined() -> (World, GlobalId, Received, UserId) {
    let mut world = World::with_queues(&["orders", "picks"]);
    let bob = add(&mut world, "bob");
    grant(&mut world, Some("picks"), "bob", Rights::WRITE_MESSAGE, Rights::NONE);
    world.send(None, "orders", "order");
    let begin = begin_receive_request(Duration::ZERO, queue("orders"), Duration::ZERO);
    let Ok(Response::Begun { id, received, .. }) = world.get(begin) else { panic!("no order") };
    world.coordinator(coordinator::Request::Export { token: token(id, 0) }).unwrap();
    assert!(is_hidden(&send(&mut world, bob, id, "picks")));
    world.get_as(bob, Request::Coordinator(coordinator::Request::Join { token: Some(token(id, 0)) })).unwrap();
    (world, id, *received, bob)
}

fn send(world: &mut World, user: UserId, id: GlobalId, to: &str) -> Result<Response, Refusal> {
    let send = leader::Request::Send { xid: Some(local_branch(id)), producer: None, messages: vec![message(to, "x")] };
    world.get_as(user, Request::Queue(send))
}

fn is_hidden(response: &Result<Response, Refusal>) -> bool {
    matches!(
        response,
        Err(Refusal::Queue(RequestRefused::TransactionNotActive { .. } | RequestRefused::QueueNotFound { .. }))
    )
}

fn commit(world: &mut World, id: GlobalId) -> coordinator::Response {
    world.coordinator(coordinator::Request::Commit { id, votes: Default::default() }).unwrap()
}

/// The `attempts` and `abandoned` of the order.
fn counts(world: &mut World) -> (u32, u32) {
    let message = world.first_held("orders").message;
    (message.attempts, message.abandoned)
}

#[test]
fn s8_a_dependent_works_with_its_own_permissions_until_it_finishes() {
    let (mut world, id, order, bob) = joined();
    send(&mut world, bob, id, "picks").unwrap();
    assert!(is_hidden(&send(&mut world, bob, id, "orders")));
    let way = MoveTarget::To(queue("picks"));
    let take = leader::Request::MoveReceived { xid: local_branch(id), id: order.message.id, from: order.key, way };
    assert!(is_hidden(&world.get_as(bob, Request::Queue(take))));
    let discard = leader::Request::DiscardSends { xid: local_branch(id), ids: Vec::new() };
    assert!(is_hidden(&world.get_as(bob, Request::Queue(discard))));

    let finish = coordinator::Request::Finish { id, dependent: 1, prepared: Vec::new() };
    world.get_as(bob, Request::Coordinator(finish)).unwrap();
    assert!(is_hidden(&send(&mut world, bob, id, "picks")));
    world.get_as(bob, Request::Rollback { id, blame: None }).unwrap_err();
    assert_eq!(commit(&mut world, id), coordinator::Response::Outcome(KnownOutcome::Committed));
    assert_eq!((world.count("orders"), world.count("picks")), (0, 1));
}

#[test]
fn q60_the_owner_cannot_discard_the_sends_of_another_user() {
    let (mut world, id, _, bob) = joined();
    let Ok(Response::Queue(leader::Response::Sent { ids, .. })) = send(&mut world, bob, id, "picks") else {
        panic!("not sent")
    };
    let finish = coordinator::Request::Finish { id, dependent: 1, prepared: Vec::new() };
    world.get_as(bob, Request::Coordinator(finish)).unwrap();
    world.queues(leader::Request::DiscardSends { xid: local_branch(id), ids }).unwrap();
    assert_eq!(commit(&mut world, id), coordinator::Response::Outcome(KnownOutcome::Committed));
    assert_eq!(world.count("picks"), 1);
}

#[test]
fn s8_a_dependent_passes_on_the_transaction_but_not_its_permissions() {
    let (mut world, id, _, bob) = joined();
    let carol = add(&mut world, "carol");
    let export = |secret| Request::Coordinator(coordinator::Request::Export { token: token(id, secret) });
    let finish = |dependent| Request::Coordinator(coordinator::Request::Finish { id, dependent, prepared: Vec::new() });
    world.get_as(carol, export(1)).unwrap_err();
    world.get_as(bob, export(1)).unwrap();
    world.get_as(bob, finish(1)).unwrap();
    world.get_as(bob, export(2)).unwrap_err();

    world.get_as(carol, Request::Coordinator(coordinator::Request::Join { token: Some(token(id, 1)) })).unwrap();
    assert!(is_hidden(&send(&mut world, carol, id, "picks")));
    world.get_as(carol, finish(2)).unwrap();
    assert_eq!(commit(&mut world, id), coordinator::Response::Outcome(KnownOutcome::Committed));
}

#[test]
fn p106_the_reject_of_another_users_dependent_is_one_failed_attempt() {
    let (mut world, id, _, bob) = joined();
    world.get_as(bob, Request::Rollback { id, blame: Some(Blame::Reject { error: "no".to_owned() }) }).unwrap();
    assert_eq!(counts(&mut world), (1, 0));
}

#[test]
fn p106_tokens_are_limited_and_an_unfinished_one_counts_as_abandoned() {
    let (mut world, id, ..) = joined();
    let exported =
        (1..=TOKENS_MAX).map(|secret| world.coordinator(coordinator::Request::Export { token: token(id, secret) }));
    assert_eq!(exported.filter(Result::is_ok).count(), TOKENS_MAX - 1);
    let unfinished = KnownOutcome::RolledBack(RollbackReason::Unfinished { dependent: 1 });
    assert_eq!(commit(&mut world, id), coordinator::Response::Outcome(unfinished));
    assert_eq!(counts(&mut world), (0, 1));
}
