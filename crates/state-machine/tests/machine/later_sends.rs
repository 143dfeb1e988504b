//! Sends that follow one whose transaction may have committed (P210 to P214).

use std::time::Duration;

use handfast_coordinator::{self as coordinator, CallFailed, EarlyMarker, ResourceRequest, ResourceResponse, Votes};
use handfast_protocol::{
    ConnectionId, GlobalId, MarkerState, Outcome, ProducerName, ProducerSequence, ResourceKind, ResourceName, Settings,
    SettingsInForce,
};
use handfast_queue::leader::{self, NewMessage, RequestRefused};
use handfast_queue::limits::ORDER_LEVEL;
use handfast_queue::{ClientId, Refused};
use handfast_state_machine::{Event, Refusal, Request, Response, local_branch};
use handfast_test_requests::peek_request;

use crate::marker::is_check;
use crate::topics::distribute;
use crate::world::{CONNECTION, World, message, queue, resource};

const OTHER: ConnectionId = ConnectionId(2);
const NOTHING: [&str; 0] = [];

fn ledger() -> ResourceName {
    ResourceName::new("ledger").unwrap()
}

fn with_database(mut world: World, kind: ResourceKind) -> World {
    world.create("orders");
    world.add(resource("ledger", kind));
    world.step(Event::Connected { connection: CONNECTION, client: ClientId::of("shop") });
    world
}

fn shop() -> World {
    with_database(World::new(), ResourceKind::PostgresMarker)
}

fn order(body: &str, key: Option<&str>) -> NewMessage {
    NewMessage { order_key: key.map(str::to_owned), ..message("orders", body) }
}

fn send_on(world: &mut World, connection: ConnectionId, message: NewMessage) {
    let send = leader::Request::Send { xid: None, producer: None, messages: vec![message] };
    let request = world.ask_on(connection, Request::Queue(send));
    world.settle();
    assert!(matches!(world.response(request), Some(Ok(_))), "a send waits for no database");
}

fn sending(world: &mut World, message: NewMessage) -> GlobalId {
    let id = world.begin();
    world
        .queues(leader::Request::Send { xid: Some(local_branch(id)), producer: None, messages: vec![message] })
        .unwrap();
    id
}

/// A call of `within` that has ended.
fn within(world: &mut World, message: NewMessage) -> GlobalId {
    let (id, marker) = (sending(world, message), EarlyMarker::Within);
    let enlist = coordinator::Request::EnlistEarly { id, dependent: 0, resource: ledger(), marker, anchor: None };
    world.coordinator(enlist).unwrap();
    world.send_request(Request::Coordinator(coordinator::Request::Commit { id, votes: Votes::default() }));
    found(world, &[MarkerState::Open]);
    id
}

/// A transaction that has requested its commit, with a marker or in two phases.
fn joined(world: &mut World, message: NewMessage, prepared: &[ResourceName]) -> GlobalId {
    let id = sending(world, message);
    world.enlist(id, "ledger");
    let votes = Votes { prepared: prepared.to_vec(), ..Votes::default() };
    world.coordinator(coordinator::Request::Commit { id, votes }).unwrap();
    id
}

fn start_round(world: &mut World) {
    world.pass(Duration::from_millis(10));
}

fn found(world: &mut World, states: &[MarkerState]) {
    world.told(is_check, Ok(ResourceResponse::Inspected(states.to_vec())));
}

fn conclude(world: &mut World, count: usize) {
    start_round(world);
    found(world, &vec![MarkerState::Stored; count]);
    let outcomes = ResourceResponse::FencedAll(vec![Outcome::Committed; count]);
    world.told(|call| matches!(call, ResourceRequest::FenceAll { .. }), Ok(outcomes));
}

fn drain(world: &mut World) -> Vec<String> {
    world.check();
    std::iter::from_fn(|| world.receive(None, "orders")).collect()
}

#[test]
fn p210_every_kind_of_send_stays_behind_within() {
    let mut world = shop();
    within(&mut world, order("within", None));
    let (name, one) = (ProducerName::new("import").unwrap(), |body| vec![order(body, None)]);
    let producer = Some(ProducerSequence { producer: name.clone(), epoch: 1, sequence: 0, mark: 0 });
    let large = "large".repeat(100_000);
    for request in [
        leader::Request::Send { xid: None, producer: None, messages: [one("batch"), one(&large)].concat() },
        leader::Request::SendPipelined { line: 1, messages: one("pipelined") },
        leader::Request::Send { xid: None, producer: producer.clone(), messages: one("producer") },
        leader::Request::Send { xid: None, producer, messages: one("producer") },
        leader::Request::SendOnce { id: name.clone(), line: 0, messages: one("idempotent") },
        leader::Request::SendOnce { id: name, line: 0, messages: one("idempotent") },
        leader::Request::SendExpress { messages: one("express") },
    ] {
        world.queues(request).unwrap();
    }
    let id = sending(&mut world, order("local", None));
    world.coordinator(coordinator::Request::Commit { id, votes: Votes::default() }).unwrap();
    let id = joined(&mut world, order("join", None), &[]);
    world.coordinator(coordinator::Request::Report { id, report: coordinator::Report::Committed }).unwrap();
    assert_eq!((drain(&mut world).len(), world.count("orders")), (0, 8));

    conclude(&mut world, 1);
    world.check();
    // A large body is read apart from its receive, which takes a transaction.
    let reader = world.begin();
    let received = Vec::from_iter(std::iter::from_fn(|| world.receive(Some(reader), "orders")));
    assert_eq!(received, ["within", "batch", "", "pipelined", "producer", "idempotent", "express", "local", "join"]);
    assert!(world.node.state().queue.pending().is_empty());
}

#[test]
fn p210_only_the_same_client_or_key_waits_and_only_in_the_same_queue() {
    let mut world = shop();
    world.create("others");
    within(&mut world, order("created", Some("A")));
    send_on(&mut world, OTHER, order("other key", Some("B")));
    send_on(&mut world, OTHER, order("no key", None));
    send_on(&mut world, OTHER, order("paid", Some("A")));
    send_on(&mut world, OTHER, order("behind paid", None));
    world.send(None, "others", "other queue");
    assert_eq!(drain(&mut world), ["other key", "no key"]);
    assert_eq!(world.receive(None, "others").as_deref(), Some("other queue"));
    conclude(&mut world, 1);
    assert_eq!(drain(&mut world), ["created", "paid", "behind paid"]);
}

#[test]
fn p210_a_restarted_worker_stays_behind_the_waiting_sends_of_its_predecessor() {
    let mut world = shop();
    world.create("requests");
    ["first", "second"].into_iter().for_each(|body| world.send(None, "requests", body));
    within(&mut world, order("within", None));
    for successor in ["restarted", "stranger"] {
        let id = world.begin();
        let body = world.receive(Some(id), "requests").unwrap();
        world.send(Some(id), "orders", &body);
        world.coordinator(coordinator::Request::Commit { id, votes: Votes::default() }).unwrap();
        world.step(Event::Connected { connection: CONNECTION, client: ClientId::of(successor) });
    }
    world.send(None, "orders", "unrelated");
    assert_eq!(drain(&mut world), ["unrelated"]);
    conclude(&mut world, 1);
    assert_eq!(drain(&mut world), ["within", "first", "second"]);
}

#[test]
fn p210_a_send_to_a_topic_waits_too() {
    let mut world = shop();
    let mut settings = SettingsInForce::default();
    settings.topic = true;
    world.queues(leader::Request::CreateQueue { name: queue("events"), settings: settings.into() }).unwrap();
    let change = leader::SubscriptionChange::Add(Default::default());
    let subscription = leader::SubscriptionRequest { topic: queue("events"), queue: queue("orders"), change };
    world.queues(leader::Request::Subscription(Box::new(subscription))).unwrap();
    within(&mut world, message("events", "created"));
    world.send(None, "events", "paid");
    distribute(&mut world);
    assert_eq!(drain(&mut world), NOTHING);
    conclude(&mut world, 1);
    distribute(&mut world);
    assert_eq!(drain(&mut world), ["created", "paid"]);
}

#[test]
fn p212_a_send_passes_an_open_transaction_only_after_a_later_check() {
    let mut world = shop();
    within(&mut world, order("within", None));
    world.send(None, "orders", "before the check");
    start_round(&mut world);
    world.send(None, "orders", "during the check");
    found(&mut world, &[MarkerState::Open]);
    assert_eq!(drain(&mut world), ["before the check"]);
    conclude(&mut world, 1);
    assert_eq!(drain(&mut world), ["within", "during the check"]);
}

#[test]
fn p212_a_check_does_not_fence_a_join_that_may_still_commit() {
    let mut world = shop();
    let id = joined(&mut world, order("join", Some("A")), &[]);
    send_on(&mut world, OTHER, order("earlier", Some("A")));
    start_round(&mut world);
    found(&mut world, &[MarkerState::Absent]);
    send_on(&mut world, OTHER, order("later", Some("A")));
    start_round(&mut world);
    found(&mut world, &[MarkerState::Stored]);
    assert_eq!(drain(&mut world), ["earlier"]);
    let is_fence = |call: &_| matches!(call, ResourceRequest::Fence { .. } | ResourceRequest::FenceAll { .. });
    assert!(!world.calls.iter().any(|(_, _, call)| is_fence(call)));
    world.coordinator(coordinator::Request::Report { id, report: coordinator::Report::Committed }).unwrap();
    assert_eq!(drain(&mut world), ["join", "later"]);
}

#[test]
fn p213_a_session_waits_for_its_own_join_only_after_an_uncertain_report() {
    let mut world = shop();
    let id = joined(&mut world, order("join", None), &[]);
    world.send(None, "orders", "before the report");
    world.send_request(Request::Coordinator(coordinator::Request::Report {
        id,
        report: coordinator::Report::Uncertain,
    }));
    world.send(None, "orders", "after the report");
    assert_eq!(drain(&mut world), ["before the report"]);
    world.told(crate::marker::is_fence, Ok(ResourceResponse::Fenced(Outcome::RolledBack)));
    assert_eq!(drain(&mut world), ["after the report"]);
}

#[test]
fn p210_a_send_waits_for_the_release_of_a_held_one() {
    let mut world = with_database(World::new(), ResourceKind::PostgresTwoPhase);
    let (first, second) = (sending(&mut world, order("first", None)), sending(&mut world, order("second", None)));
    [first, second].into_iter().for_each(|id| world.enlist(id, "ledger"));
    for id in [first, second] {
        let votes = Votes { prepared: vec![ledger()], ..Votes::default() };
        world.coordinator(coordinator::Request::Commit { id, votes }).unwrap();
    }
    world.send(None, "orders", "third");
    send_on(&mut world, OTHER, order("other", None));
    assert_eq!(drain(&mut world), ["other"]);
    for expected in [&["first"][..], &["second", "third"]] {
        world.told(|call| matches!(call, ResourceRequest::Commit { .. }), Ok(ResourceResponse::Done));
        start_round(&mut world);
        assert_eq!(drain(&mut world), expected);
    }
}

#[test]
fn p211_the_order_outlasts_a_crash_and_the_clients_session() {
    let mut world = shop();
    joined(&mut world, order("join", None), &[]);
    world.step(Event::Connected { connection: OTHER, client: ClientId::of("shop") });
    send_on(&mut world, OTHER, order("other session", None));
    let mut world = world.crash(0);
    world.step(Event::Connected { connection: CONNECTION, client: ClientId::of("shop") });
    world.send(None, "orders", "reconnected");
    send_on(&mut world, OTHER, order("other client", None));
    assert_eq!(drain(&mut world), ["other client"]);
    world.attach();
    conclude(&mut world, 1);
    assert_eq!(drain(&mut world), ["join", "other session", "reconnected"]);
}

#[test]
fn p210_a_long_list_of_waiting_sends_is_placed_in_several_entries() {
    let mut world = shop();
    within(&mut world, order("0", None));
    let bodies = Vec::from_iter((0..2_500).map(|number| number.to_string()));
    for batch in bodies[1..].chunks(100) {
        let messages = batch.iter().map(|body| order(body, None)).collect();
        world.queues(leader::Request::Send { xid: None, producer: None, messages }).unwrap();
    }
    let before = world.log.len();
    conclude(&mut world, 1);
    assert!(world.log.len() > before + 1);
    assert_eq!(drain(&mut world), bodies);
}

#[test]
fn p210_transactions_that_conclude_in_order_need_no_further_entry() {
    let mut world = shop();
    within(&mut world, order("first", None));
    within(&mut world, order("second", None));
    let before = world.log.len();
    conclude(&mut world, 2);
    start_round(&mut world);
    assert_eq!(world.log.len(), before + 1);
    assert_eq!(drain(&mut world), ["first", "second"]);
}

#[test]
fn p214_a_waiting_send_is_counted_reported_and_kept() {
    let mut world = shop();
    let changes = Settings::new().quota_messages(2);
    world.queues(leader::Request::SetQueue { name: queue("orders"), changes }).unwrap();
    let id = within(&mut world, order("within", None));
    world.send(None, "orders", "waiting");
    let refused =
        world.queues(leader::Request::Send { xid: None, producer: None, messages: vec![order("full", None)] });
    assert!(matches!(&refused, Err(Refusal::Queue(refused)) if refused.is_full()), "{refused:?}");

    start_round(&mut world);
    world.told(is_check, Err(CallFailed::TimedOut { resource: ledger() }));
    world.pass(Duration::from_secs(31));
    let Ok(leader::Response::Stalls(stalls)) = world.queues(leader::Request::ListStalls { queue: None }) else {
        panic!()
    };
    assert!(stalls[0].report.error.contains(&id.to_string()), "{stalls:?}");
    let Ok(leader::Response::Queue(view)) = world.queues(leader::Request::ShowQueue { name: queue("orders") }) else {
        panic!()
    };
    assert_eq!((view.messages, view.in_doubt), (1, 1));
    world.queues(leader::Request::Purge { name: queue("orders"), to_dead_letter: false, within: None }).unwrap();
    assert_eq!(drain(&mut world), NOTHING);
    conclude(&mut world, 1);
    assert_eq!(drain(&mut world), ["within", "waiting"]);
}

#[test]
fn p214_a_queue_with_a_waiting_send_is_not_deleted_and_a_peek_finds_the_send() {
    let mut world = shop();
    world.create("others");
    within(&mut world, order("within", None));
    let messages = vec![order("waiting", None), message("others", "with it")];
    world.queues(leader::Request::Send { xid: None, producer: None, messages }).unwrap();
    let deleted = world.queues(leader::Request::DeleteQueue { name: queue("others"), discard: true, journal: false });
    let refused = RequestRefused::Refused(Refused::SendsHeld { name: queue("others"), messages: 1 });
    assert_eq!(deleted, Err(Refusal::Queue(refused)));

    let (name, limit, body_bytes) = (queue("others"), 10, 100);
    let peek = peek_request(name, limit, body_bytes);
    let early = world.ask_on(OTHER, Request::Queue(peek.clone()));
    conclude(&mut world, 1);
    assert_eq!(world.response(early), Some(world.queues(peek).map(Response::Queue)));
    assert_eq!(world.receive(None, "others").as_deref(), Some("with it"));
}

#[test]
fn p64_a_leader_below_the_level_logs_no_sender() {
    let mut world = with_database(World::at_level(ORDER_LEVEL - 1), ResourceKind::PostgresMarker);
    within(&mut world, order("within", None));
    world.send(None, "orders", "plain");
    assert_eq!((world.node.state().queue.pending().next_number(), drain(&mut world)), (0, vec!["plain".to_owned()]));
}
