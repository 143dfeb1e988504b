//! The audit log: what is recorded, in which entry, and how refusals are counted.

use std::time::Duration;

use handfast_access as access;
use handfast_coordinator::{self as coordinator, CallFailed};
use handfast_protocol::settings::Audit;
use handfast_protocol::{
    AuditFilter, AuditRecord, ConnectionId, Filter, Outcome, QueueName, RemoteName, ResourceKind, ResourceName, Rights,
    Settings, SettingsInForce, UserId, UserName,
};
use handfast_queue::leader::{self, RequestRefused, SubscriptionChange, SubscriptionRequest};
use handfast_state_machine::limits::REFUSALS_COUNTED_MAX;
use handfast_state_machine::{AuditRequest, Event, Refusal, RemoteRequest, Request, Response, Sizes};
use handfast_test_requests::receive_request;

use crate::marker::{delegated, is_fence};
use crate::rights::{add, grant};
use crate::world::{CONNECTION, World, message, queue, resource};

fn read(filter: AuditFilter) -> Request {
    Request::Audit(Box::new(AuditRequest::Read(filter)))
}

fn records(world: &mut World, filter: AuditFilter) -> Vec<AuditRecord> {
    match world.get(read(filter)) {
        Ok(Response::Audit(page)) => page.records,
        other => panic!("{other:?}"),
    }
}

fn lines(world: &mut World, filter: AuditFilter) -> Vec<String> {
    let line = |record: AuditRecord| format!("{} {} [{}] {}", record.user, record.action, record.object, record.detail);
    records(world, filter).into_iter().map(line).collect()
}

fn actions(world: &mut World, action: &str) -> usize {
    records(world, AuditFilter::new().action(action)).len()
}

fn set(name: &str, changes: Settings) -> Request {
    Request::Queue(leader::Request::SetQueue { name: queue(name), changes })
}

fn send(name: &str) -> Request {
    Request::Queue(leader::Request::Send { xid: None, producer: None, messages: vec![message(name, "secret")] })
}

/// A queue that records refusals, and a user without permissions.
fn watched() -> (World, UserId) {
    let mut world = World::with_queues(&["payroll"]);
    world.get(set("payroll", Settings::new().audit(Audit::Refused))).unwrap();
    let eve = add(&mut world, "eve");
    (world, eve)
}

#[test]
fn each_change_has_its_record_with_old_and_new_values() {
    let mut world = World::new();
    let (name, berlin) = (|text| UserName::new(text).unwrap(), || RemoteName::new("berlin").unwrap());
    let ann = add(&mut world, "ann");
    let topic = SettingsInForce::default().changed(&Settings::new().topic(true)).unwrap();
    let create = leader::Request::CreateQueue { name: queue("prices"), settings: topic.into() };
    world.get_as(ann, Request::Queue(create)).unwrap();
    world.create("orders");
    world.create("Old");
    world.get(set("orders", Settings::new().max_attempts(1).label("of Ann"))).unwrap();
    grant(&mut world, Some("orders"), "ann", Rights::WRITE_MESSAGE | Rights::PEEK_MESSAGE, Rights::NONE);
    grant(&mut world, Some("orders"), "ann", Rights::NONE, Rights::PEEK_MESSAGE);
    grant(&mut world, None, "ann", Rights::RESOLVE, Rights::NONE);
    world.send(None, "old", "secret");
    let subscription = |change| {
        let request = SubscriptionRequest { topic: queue("prices"), queue: queue("orders"), change };
        Request::Queue(leader::Request::Subscription(Box::new(request)))
    };
    let (count, since, before) = (Some(5), None, None);
    for request in [
        Request::Access(access::Request::SetOwner {
            queue: queue("orders"),
            owner: name("ann"),
            withheld: Rights::NONE,
        }),
        Request::Access(access::Request::Join { name: name("ann"), group: name("administrators") }),
        Request::Access(access::Request::BindCertificate { name: "CN=ann".into(), user: Some(name("ann")) }),
        subscription(SubscriptionChange::Add(Filter::new(&["region=emea"]).unwrap())),
        subscription(SubscriptionChange::End),
        Request::Queue(leader::Request::MoveQueue {
            name: queue("old"),
            to: queue("orders"),
            count,
            since,
            before,
            received_by: None,
            discard_sends: false,
            within: None,
        }),
        Request::Queue(leader::Request::Purge { name: queue("orders"), to_dead_letter: true, within: None }),
        Request::Queue(leader::Request::Purge { name: queue("orders"), to_dead_letter: false, within: None }),
        Request::Queue(leader::Request::DeleteQueue { name: queue("old"), discard: true, journal: false }),
        Request::Remote(RemoteRequest::Add { name: berlin(), address: "http://berlin".into(), user: None }),
        Request::Remote(RemoteRequest::Pause { name: berlin(), paused: true }),
        Request::Remote(RemoteRequest::Remove { name: berlin() }),
        Request::Access(access::Request::Remove { name: name("ann"), heir: Some(name("administrators")) }),
    ] {
        world.get(request).unwrap();
    }
    world.add(resource("ledger", ResourceKind::SqliteMarker));
    let expected = [
        "administrator user.add [ann] ",
        "ann queue.create [prices] topic: false -> true",
        "administrator queue.create [orders] ",
        "administrator queue.create [Old] ",
        "administrator queue.set [orders] max-attempts: 5 -> 1; label: none -> of Ann",
        "administrator queue.grant [orders] ann: none -> PeekMessage, WriteMessage",
        "administrator queue.revoke [orders] ann: PeekMessage, WriteMessage -> WriteMessage",
        "administrator user.grant [ann] ann: none -> Resolve",
        "administrator queue.owner [orders] owner: administrators -> ann",
        "administrator user.join [ann] group: administrators",
        "administrator user.certificate [CN=ann] user: none -> ann",
        "administrator subscribe [prices] queue: orders; filter: region=emea",
        "administrator unsubscribe [prices] queue: orders",
        "administrator queue.move [old] to: orders; messages: 1",
        "administrator queue.purge [orders] dead-letter; messages: 1",
        "administrator queue.purge [orders] discard; messages: 0",
        "administrator queue.delete [old] discard; messages: 0",
        "administrator remote.add [berlin] address: none -> http://berlin",
        "administrator remote.pause [berlin] ",
        "administrator remote.remove [berlin] address: http://berlin -> none",
        "administrator user.remove [ann] heir: administrators",
        "administrator resource.add [ledger] resource: none -> sqlite-marker somewhere",
    ];
    assert_eq!(lines(&mut world, AuditFilter::new()), expected);
    assert_eq!(lines(&mut world, AuditFilter::new().queue("OLD")), [3, 13, 16].map(|at| expected[at]));
    assert_eq!(lines(&mut world, AuditFilter::new().queue("ann")), [""; 0]);
    assert_eq!(world.audited.clone(), records(&mut world, AuditFilter::new()), "the log target has the same");
    let mut world = world.crash(0);
    assert_eq!(world.audited.clone(), records(&mut world, AuditFilter::new()), "also after a replay");
}

#[test]
fn dead_letters_are_recorded_under_their_source_queue() {
    let mut world = World::with_queues(&["orders"]);
    for _ in 0..2 {
        world.send(None, "orders", "secret");
    }
    world.queues(leader::Request::Purge { name: queue("orders"), to_dead_letter: true, within: None }).unwrap();
    let page = world.peek(QueueName::dead_letter(), 1, 0);
    let Ok(leader::Response::Groups { groups, .. }) = world.queues(leader::Request::ListGroups) else { panic!() };
    let (id, group) = (page[0].message.id, groups[0].0);
    world.queues(leader::Request::ReturnDeadLetters { ids: vec![id], to: None }).unwrap();
    world.queues(leader::Request::DiscardGroup { group, part: Default::default() }).unwrap();
    let expected = [
        format!("administrator dead-letter.return [orders] messages: 1; ids: {id}"),
        format!("administrator dead-letter.discard [orders] group: {group}; messages: 1"),
    ];
    assert_eq!(lines(&mut world, AuditFilter::new().queue("orders").action("dead-letter")), expected);
}

#[test]
fn what_changes_nothing_and_temporary_queues_have_no_record() {
    let mut world = World::new();
    let create =
        || Request::Queue(leader::Request::CreateQueue { name: queue("orders"), settings: Default::default() });
    // The second request is refused only when it is applied.
    let [first, second] = [world.send_request(create()), world.send_request(create())];
    world.settle();
    assert!(world.response(first).unwrap().is_ok() && world.response(second).unwrap().is_err());
    world.get(set("missing", Settings::new().label("x"))).unwrap_err();
    let name = QueueName::temporary(1);
    world.queues(leader::Request::CreateTemporaryQueue { name: name.clone(), changes: Settings::new() }).unwrap();
    world.get(set(name.as_str(), Settings::new().label("x"))).unwrap();
    world.queues(leader::Request::DeleteQueue { name, discard: true, journal: false }).unwrap();
    world.send(None, "orders", "secret");
    world.receive(None, "orders").unwrap();
    assert_eq!(lines(&mut world, AuditFilter::new()), ["administrator queue.create [orders] "]);
}

/// Each command fills an entry, and the second purge waits for the first.
#[test]
fn s15_a_record_is_in_the_first_entry_of_its_change() {
    let mut world = World::new().with_sizes(Sizes { batch_bytes: 1, ..Sizes::default() });
    world.create("orders");
    world.send(None, "orders", "secret");
    for _ in 0..2 {
        world.send_request(Request::Queue(leader::Request::Purge {
            name: queue("orders"),
            to_dead_letter: false,
            within: None,
        }));
    }
    assert!(world.commit_one());
    let mut world = world.crash(usize::MAX);
    assert_eq!((world.count("orders"), actions(&mut world, "queue.purge")), (0, 1));
}

#[test]
fn s15_a_forced_decision_and_its_record_survive_together() {
    for entries in 0..2 {
        let (mut world, id) = delegated();
        world.step(Event::Disconnected { connection: CONNECTION });
        let resolve = coordinator::Request::Resolve { id, outcome: Outcome::Committed, force: true };
        world.send_request(Request::Coordinator(resolve));
        let gone = CallFailed::Unreachable { resource: ResourceName::new("ledger").unwrap(), cause: String::new() };
        world.told_unsettled(is_fence, Err(gone));
        (0..entries).for_each(|_| assert!(world.commit_one()));
        let mut world = world.crash(usize::MAX);
        let is_decided = world.node.state().coordinator.transaction(id).unwrap().outcome.is_some();
        let found = lines(&mut world, AuditFilter::new().action("transaction"));
        let expected = is_decided.then(|| format!("administrator transaction.resolve [{id}] commit --force"));
        assert_eq!((is_decided, found), (entries == 1, Vec::from_iter(expected)));
    }
}

#[test]
fn an_action_without_a_command_is_answered_when_its_record_is_durable() {
    let mut world = World::new();
    let [first, second] = [world.begin(), world.begin()].map(|id| {
        Request::Coordinator(coordinator::Request::Resolve { id, outcome: Outcome::RolledBack, force: false })
    });
    let asked = world.send_request(first);
    assert_eq!(world.response(asked), None);
    world.settle();
    assert!(world.response(asked).unwrap().is_ok());
    assert_eq!(actions(&mut world, "transaction.resolve"), 1);
    let asked = world.send_request(second);
    world.step(Event::Follow);
    assert_eq!(world.response(asked), Some(Err(Refusal::Unknown)));
}

#[test]
fn s21_a_refusal_is_recorded_with_its_cause_also_if_the_answer_hides_the_queue() {
    let (mut world, eve) = watched();
    world.create("unwatched");
    world.node.set_address(Some([192, 0, 2, 7].into()));
    let asked = world.ask_as(eve, ConnectionId(9), send("Payroll"));
    let hidden = RequestRefused::QueueNotFound { name: queue("payroll") };
    assert_eq!(world.response(asked), Some(Err(hidden.into())), "the answer does not wait");
    world.node.set_address(None);
    world.pass(Duration::ZERO);
    for name in ["unwatched", "missing"] {
        world.get_as(eve, send(name)).unwrap_err();
    }
    grant(&mut world, Some("payroll"), "eve", Rights::SET_QUEUE_PROPERTIES, Rights::NONE);
    let receive = receive_request(None, queue("payroll"), Duration::ZERO);
    world.get_as(eve, Request::Queue(receive)).unwrap_err();
    world.get_as(eve, set("payroll", Settings::new().label("mine"))).unwrap();
    world.get_as(eve, set("payroll", Settings::new().audit(Audit::None))).unwrap_err();
    world.pass(Duration::ZERO);
    let refused = || AuditFilter::new().action("access.refused");
    let expected = [
        "eve access.refused [payroll] may not send to the queue: lacks WriteMessage",
        "eve access.refused [payroll] may not receive from the queue: lacks ReceiveMessage",
        "eve access.refused [payroll] may not change the settings of the queue: lacks ChangeQueuePermissions",
    ];
    assert_eq!(lines(&mut world, refused()), expected);
    let first = records(&mut world, refused()).remove(0);
    assert_eq!((first.address, first.result()), (Some([192, 0, 2, 7].into()), "refused"));
}

#[test]
fn s21_a_message_without_the_required_signature_is_recorded_however_it_is_sent() {
    let (mut world, _) = watched();
    world.get(set("payroll", Settings::new().set("require", "signed").unwrap())).unwrap();
    let messages = || vec![message("payroll", "secret")];
    let pipelined = Request::Queue(leader::Request::SendPipelined { line: 1, messages: messages() });
    for request in [send("payroll"), pipelined, Request::Queue(leader::Request::SendExpress { messages: messages() })] {
        world.get(request).unwrap_err();
    }
    world.pass(Duration::from_millis(2_000));
    let refused = records(&mut world, AuditFilter::new().action("access"));
    let counts: Vec<_> = refused.iter().map(|record| (record.detail.as_str(), record.count)).collect();
    assert_eq!(counts, [("the message is not signed for the queue", 3)]);
}

#[test]
fn s21_a_flood_of_refusals_is_two_records_and_one_entry_a_second() {
    let (mut world, eve) = watched();
    let entries = world.log.len();
    for _ in 0..700 {
        for _ in 0..10 {
            world.get_as(eve, send("payroll")).unwrap_err();
        }
        world.pass(Duration::from_millis(100));
    }
    world.pass(Duration::from_millis(1_000));
    let found = records(&mut world, AuditFilter::new().user("eve"));
    assert_eq!((found.len(), found.iter().map(|record| record.count).sum::<u64>()), (2, 7_000));
    assert!(world.log.len() - entries <= 73, "{}", world.log.len() - entries);
    assert_eq!(world.audited.last(), found.last());
}

#[test]
fn s21_refusals_from_too_many_addresses_are_counted_for_their_user() {
    let (mut world, eve) = watched();
    for address in 0..REFUSALS_COUNTED_MAX as u32 + 5 {
        world.node.set_address(Some(address.to_be_bytes().into()));
        world.get_as(eve, send("payroll")).unwrap_err();
    }
    while world.node.next_tick().is_some_and(|due| due <= world.now) {
        world.pass(Duration::ZERO);
    }
    let last = records(&mut world, AuditFilter::new().newest_first().limit(1)).remove(0);
    assert_eq!((last.id, last.address, last.count), (REFUSALS_COUNTED_MAX as u64 + 4, None, 5));
}
