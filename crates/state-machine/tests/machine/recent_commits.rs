//! Requests that would miss a commit which has not reached the queues (P187).

use std::time::Duration;

use handfast_coordinator::{self as coordinator, CallFailed, ResourceRequest, ResourceResponse, Votes};
use handfast_protocol::{ConnectionId, GlobalId, MessageId, RequestId, ResourceKind, ResourceName};
use handfast_queue::leader::{self, Deliver, NewMessage, RequestRefused};
use handfast_state_machine::limits::{LINGER, RECENT_COMMITS_AWAITED_FOR};
use handfast_state_machine::{Event, Refusal, Request, Response, local_branch};
use handfast_test_requests::peek_request;

use crate::marker::delegated;
use crate::world::{World, message, queue, resource};

/// A transaction that has scheduled a timeout, and has requested its commit with a database of this kind.
fn scheduling(kind: ResourceKind) -> (World, GlobalId, MessageId) {
    let mut world = World::with_queues(&["timeouts"]);
    world.add(resource("ledger", kind));
    let id = world.begin();
    world.enlist(id, "ledger");
    let timeout = NewMessage { deliver: Some(Deliver::After(Duration::from_hours(1))), ..message("timeouts", "one") };
    let send = leader::Request::Send { xid: Some(local_branch(id)), producer: None, messages: vec![timeout] };
    let Ok(leader::Response::Sent { ids, .. }) = world.queues(send) else { panic!("not sent") };
    let prepared = Vec::from_iter((!kind.is_last_resource()).then(|| ResourceName::new("ledger").unwrap()));
    world.coordinator(coordinator::Request::Commit { id, votes: Votes { prepared, ..Votes::default() } }).unwrap();
    (world, id, ids[0])
}

/// Requests a cancel, which has to wait.
fn cancel(world: &mut World, id: MessageId) -> RequestId {
    let xid = local_branch(world.begin());
    let request = world.send_request(Request::Queue(leader::Request::Cancel { xid, queue: queue("timeouts"), id }));
    world.settle();
    assert_eq!(world.response(request), None);
    request
}

fn peek(world: &mut World, name: &str) -> RequestId {
    let (queue, limit, body_bytes) = (queue(name), 10, 100);
    let peek = peek_request(queue, limit, body_bytes);
    world.ask_on(ConnectionId(77), Request::Queue(peek))
}

const DONE: Option<Result<Response, Refusal>> = Some(Ok(Response::Queue(leader::Response::Done)));

#[test]
fn p187_a_cancel_finds_a_message_whose_commit_is_reported_before_or_after_it() {
    for is_reported in [true, false] {
        let (mut world, id, timeout) = scheduling(ResourceKind::SqliteMarker);
        if is_reported {
            world.send_request(Request::ReportAhead { id });
        }
        let request = cancel(&mut world, timeout);
        if !is_reported {
            world.send_request(Request::ReportAhead { id });
        }
        world.pass(LINGER);
        assert_eq!(world.response(request), DONE);
        world.check();
    }
}

#[test]
fn p187_a_cancel_waits_for_the_release_of_a_held_send() {
    let (mut world, _, timeout) = scheduling(ResourceKind::PostgresTwoPhase);
    let request = cancel(&mut world, timeout);
    world.told(|call| matches!(call, ResourceRequest::Commit { .. }), Ok(ResourceResponse::Done));
    world.pass(LINGER);
    assert_eq!(world.response(request), DONE);
}

#[test]
fn p187_an_enlist_and_a_peek_wait_for_phase_two_unless_the_database_fails() {
    let down = CallFailed::TimedOut { resource: ResourceName::new("ledger").unwrap() };
    for (result, is_early) in
        [(Ok(ResourceResponse::Done), false), (Ok(ResourceResponse::Done), true), (Err(down), false)]
    {
        let (mut world, ..) = scheduling(ResourceKind::PostgresTwoPhase);
        let (id, resource) = (world.begin(), ResourceName::new("ledger").unwrap());
        // Most clients ask for an early marker before they know the database's kind.
        let enlist = world.send_request(Request::Coordinator(match is_early {
            true => coordinator::Request::EnlistEarly {
                id,
                dependent: 0,
                resource,
                marker: coordinator::EarlyMarker::Joined,
                anchor: None,
            },
            false => coordinator::Request::Enlist { id, resource },
        }));
        let early = peek(&mut world, "timeouts");
        assert_eq!((world.response(enlist), world.response(early)), (None, None));
        world.told(|call| matches!(call, ResourceRequest::Commit { .. }), result);
        world.pass(LINGER);
        let later = peek(&mut world, "timeouts");
        assert!(world.response(enlist).is_some() && world.response(later).is_some());
    }
}

#[test]
fn p187_the_wait_ends_with_its_time_or_with_the_epoch() {
    let (mut world, _, timeout) = scheduling(ResourceKind::SqliteMarker);
    let request = cancel(&mut world, timeout);
    world.pass(RECENT_COMMITS_AWAITED_FOR);
    assert!(matches!(world.response(request), Some(Err(Refusal::Queue(RequestRefused::NotWaiting { .. })))));

    let (mut world, _, timeout) = scheduling(ResourceKind::SqliteMarker);
    let request = cancel(&mut world, timeout);
    world.step(Event::Follow);
    assert_eq!(world.response(request), Some(Err(Refusal::NotLeader)));
}

#[test]
fn p187_a_peek_in_any_session_waits_only_for_a_reported_commit_in_its_queue() {
    let (mut world, id) = delegated();
    world.create("others");
    let unreported = peek(&mut world, "shipments");
    let before = world.response(unreported).unwrap();
    world.send_request(Request::ReportAhead { id });
    let (request, elsewhere) = (peek(&mut world, "shipments"), peek(&mut world, "others"));
    assert_eq!((world.response(request), world.response(elsewhere)), (None, Some(before.clone())));
    world.pass(LINGER);
    let (seen, later) = (world.response(request).unwrap(), peek(&mut world, "shipments"));
    assert!(seen != before && Some(seen) == world.response(later));
}
