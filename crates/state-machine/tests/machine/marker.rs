//! Transactions whose database commits last and decides (P11, P12).

use std::time::Duration;

use handfast_coordinator::{
    CallFailed, KnownOutcome, Note, Report, Request, ResourceRequest, ResourceResponse, Response, Votes,
};
use handfast_protocol::{
    ConnectionId, GlobalId, MarkerState, Order, Outcome, RequestId, ResourceKind, ResourceName, RollbackReason,
    Settings, Timestamp,
};
use handfast_queue::leader;
use handfast_state_machine::limits::LINGER;
use handfast_state_machine::{Event, Refusal};
use handfast_test_requests::receive_request;

use crate::world::{CONNECTION, World, message, queue, resource};

/// Asks to commit, and expects that the last resource is told to decide.
fn delegate(world: &mut World, id: GlobalId) {
    let go = Response::Go { verifies: false, probe: None, check: None };
    assert_eq!(world.coordinator(Request::Commit { id, votes: Votes::default() }), Ok(go));
}

/// A transaction that has moved an order to the shipments queue and was delegated to its database.
pub fn delegated() -> (World, GlobalId) {
    let mut world = World::with_queues(&["orders", "shipments"]);
    world.add(resource("ledger", ResourceKind::SqliteMarker));
    world.send(None, "orders", "one");
    let id = world.begin();
    assert_eq!(world.receive(Some(id), "orders").as_deref(), Some("one"));
    world.enlist(id, "ledger");
    world.send(Some(id), "shipments", "one");
    let before = world.log.len();
    delegate(&mut world, id);
    assert_eq!(world.log.len(), before + 1, "prepare and delegation are one fsync");
    (world, id)
}

pub fn is_fence(request: &ResourceRequest) -> bool {
    matches!(request, ResourceRequest::Fence { .. })
}

pub fn is_check(request: &ResourceRequest) -> bool {
    matches!(request, ResourceRequest::Inspect { .. })
}

/// Responds to the check and the fence with which a new epoch reads these outcomes (P127).
fn recover(world: &mut World, outcomes: &[(GlobalId, Outcome)]) {
    let found = |(_, outcome): &(_, Outcome)| match outcome {
        Outcome::Committed => MarkerState::Stored,
        Outcome::RolledBack => MarkerState::Absent,
    };
    world.told(is_check, Ok(ResourceResponse::Inspected(outcomes.iter().map(found).collect())));
    let (stored, absent): (Vec<_>, Vec<_>) =
        outcomes.iter().copied().partition(|(_, outcome)| *outcome == Outcome::Committed);
    if !stored.is_empty() {
        let (ids, outcomes) = stored.into_iter().unzip();
        let fence = ResourceRequest::FenceAll { ids };
        world.told(|request| *request == fence, Ok(ResourceResponse::FencedAll(outcomes)));
    }
    for (id, outcome) in absent {
        world.told(|request| *request == ResourceRequest::Fence { id }, Ok(ResourceResponse::Fenced(outcome)));
        world.told(is_check, Ok(ResourceResponse::Inspected(vec![MarkerState::Absent])));
    }
}

#[test]
fn the_report_of_a_commit_concludes() {
    let (mut world, id) = delegated();
    let report = Request::Report { id, report: Report::Committed };
    assert_eq!(world.coordinator(report), Ok(Response::Outcome(KnownOutcome::Committed)));
    assert_eq!((world.count("orders"), world.count("shipments")), (0, 1));
    assert_eq!(world.receive(None, "shipments").as_deref(), Some("one"));
    world.check();
}

/// The next batch is handed out before the previous commit is durable, and its delegation shares that fsync (P23).
#[test]
fn p23_an_exclusive_reader_goes_on_once_its_commit_is_reported() {
    use handfast_state_machine::{Request as Combined, Response as Reply};
    let (mut world, first) = delegated();
    world.send(None, "orders", "two");
    world.queues(leader::Request::OpenExclusive { queue: queue("orders"), wait: Duration::ZERO }).unwrap();
    let (wait, batch) = (Duration::from_secs(5), leader::Batch::of(10));
    let next = world.send_request(Combined::BeginReceiveMany {
        timeout: wait,
        queue: queue("orders"),
        wait,
        batch,
        hold: false,
    });
    world.settle();
    assert_eq!(world.response(next), None, "the first transaction may still roll back");

    let before = world.log.len();
    world.send_request(Combined::ReportAhead { id: first });
    let Some(Ok(Reply::BegunMany { id, received, .. })) = world.response(next) else { panic!("no batch") };
    assert_eq!((&received[0].message.body[..], received.len(), world.log.len()), (&b"two"[..], 1, before));
    world.enlist(id, "ledger");
    delegate(&mut world, id);
    assert_eq!((world.log.len(), world.count("shipments")), (before + 1, 1));
    world.check();
}

#[test]
fn a_report_does_not_linger_while_a_receive_waits_for_its_key() {
    let mut world = World::with_queues(&["orders"]);
    let changes = Settings::new().order(Order::Key);
    world.queues(leader::Request::SetQueue { name: queue("orders"), changes }).unwrap();
    world.add(resource("ledger", ResourceKind::SqliteMarker));
    let keyed = |body| leader::NewMessage { order_key: Some("A".to_owned()), ..message("orders", body) };
    let messages = vec![keyed("one"), keyed("two")];
    world.queues(leader::Request::Send { xid: None, producer: None, messages }).unwrap();
    let id = world.begin();
    assert_eq!(world.receive(Some(id), "orders").as_deref(), Some("one"));
    world.enlist(id, "ledger");
    delegate(&mut world, id);
    world.send_request(handfast_state_machine::Request::ReportAhead { id });
    let next = world.queues(receive_request(None, queue("orders"), LINGER));
    assert!(matches!(&next, Ok(leader::Response::Received(next)) if next.message.body == "two"), "{next:?}");
}

/// As when a deferred constraint fails at the database's commit.
#[test]
fn q30_the_failure_of_a_delegated_batch_costs_no_attempt() {
    use handfast_state_machine::{Request as Combined, Response as Reply};
    let mut world = World::with_queues(&["orders"]);
    world.add(resource("ledger", ResourceKind::SqliteMarker));
    ["one", "two"].into_iter().for_each(|body| world.send(None, "orders", body));
    let (wait, batch) = (Duration::from_secs(5), leader::Batch::of(10));
    let begin = Combined::BeginReceiveMany { timeout: wait, queue: queue("orders"), wait, batch, hold: false };
    let Ok(Reply::BegunMany { id, .. }) = world.get(begin) else { panic!("no batch") };
    world.enlist(id, "ledger");
    delegate(&mut world, id);
    let blame = Some(handfast_queue::Blame::Message { error: "no such customer".to_owned() });
    world.get(Combined::Rollback { id, blame }).unwrap();
    let again = world.queues(receive_request(None, queue("orders"), Duration::ZERO));
    let Ok(leader::Response::Received(again)) = again else { panic!("{again:?}") };
    assert_eq!((again.message.attempts, again.message.abandoned), (0, 1));
}

/// A report that its client does not wait for, and that has no response yet.
fn reported_ahead() -> (World, RequestId, usize) {
    let (mut world, id) = delegated();
    let before = world.log.len();
    let report = world.send_request(handfast_state_machine::Request::ReportAhead { id });
    world.settle();
    assert_eq!((world.response(report), world.log.len()), (None, before), "it waits for company");
    (world, report, before)
}

fn assert_followed(world: &mut World, report: RequestId, entries: usize) {
    let committed = handfast_state_machine::Response::Coordinator(Response::Outcome(KnownOutcome::Committed));
    assert_eq!((world.response(report), world.log.len()), (Some(Ok(committed)), entries));
    assert_eq!(world.count("shipments"), 1);
    world.check();
}

#[test]
fn an_unawaited_command_shares_an_fsync_with_the_next_one() {
    let (mut world, report, before) = reported_ahead();
    world.send(None, "orders", "two");
    assert_followed(&mut world, report, before + 1);
}

#[test]
fn an_unawaited_command_is_written_after_the_linger_time() {
    let (mut world, report, before) = reported_ahead();
    let due = world.now.after(LINGER);
    assert_eq!(world.node.next_tick(), Some(due));
    world.now = Timestamp(due.0 - 1);
    world.settle();
    assert_eq!(world.log.len(), before);
    world.now = due;
    world.settle();
    assert_followed(&mut world, report, before + 1);
}

#[test]
fn a_clock_that_is_set_back_keeps_nothing_waiting() {
    let (mut world, report, before) = reported_ahead();
    world.now = Timestamp(world.now.0 - 1);
    world.settle();
    assert_followed(&mut world, report, before + 1);
}

/// If the client is uncertain after `go`, only the row decides (P11, P12).
#[test]
fn p12_an_uncertain_report_queries_the_database() {
    for outcome in [Outcome::Committed, Outcome::RolledBack] {
        let (mut world, id) = delegated();
        let asked = world.send_request(handfast_state_machine::Request::Coordinator(Request::Report {
            id,
            report: Report::Uncertain,
        }));
        world.settle();
        assert_eq!(world.response(asked), None, "only the database knows");
        world.told(is_fence, Ok(ResourceResponse::Fenced(outcome)));
        let (known, counts) = match outcome {
            Outcome::Committed => (KnownOutcome::Committed, (0, 1)),
            Outcome::RolledBack => (KnownOutcome::RolledBack(RollbackReason::Fenced), (1, 0)),
        };
        let reply = handfast_state_machine::Response::Coordinator(Response::Outcome(known));
        assert_eq!(world.response(asked), Some(Ok(reply)));
        assert_eq!((world.count("orders"), world.count("shipments")), counts);
        world.check();
    }
}

/// If a client vanishes after `go`, nothing is rolled back (P11).
#[test]
fn p11_a_lost_client_leaves_it_in_doubt_until_the_row_is_read() {
    let (mut world, _) = delegated();
    world.step(Event::Disconnected { connection: CONNECTION });
    world.settle();
    assert_eq!(world.receive(None, "orders"), None, "locked while in doubt");
    world.told(is_fence, Ok(ResourceResponse::Fenced(Outcome::Committed)));
    assert_eq!((world.count("orders"), world.count("shipments")), (0, 1));
    world.check();
}

/// The failed and the abandoned attempts that the next receive finds noted on the order, after its delay.
fn failures(world: &mut World) -> (u32, u32) {
    world.pass(Duration::from_secs(60));
    let receive = receive_request(None, queue("orders"), Duration::ZERO);
    match world.queues(receive) {
        Ok(leader::Response::Received(received)) => (received.message.attempts, received.message.abandoned),
        other => panic!("no order: {other:?}"),
    }
}

/// After `go`, the client reports that its work failed. The order is redelivered with that failure recorded.
#[test]
fn p11_p22_a_client_gives_its_go_back_with_its_blame() {
    let (mut world, id) = delegated();
    let blame = Some(handfast_queue::Blame::Message { error: "no such account".to_owned() });
    let reply = world.get(handfast_state_machine::Request::Rollback { id, blame });
    let rolled_back = KnownOutcome::RolledBack(RollbackReason::Fenced);
    assert_eq!(reply, Ok(handfast_state_machine::Response::Coordinator(Response::Outcome(rolled_back))));
    assert!(!world.calls.iter().any(|(.., request)| is_fence(request)), "the database need not be asked");
    assert_eq!((world.count("orders"), world.count("shipments")), (1, 0));
    assert_eq!(failures(&mut world), (1, 0));
    world.check();
}

/// A purge skipped the order while it was in doubt. The order is therefore dead-lettered at the rollback, and a
/// receiver that waits on the dead-letter queue gets it.
#[test]
fn p17_p22_a_purge_ends_with_what_is_given_back() {
    let (mut world, id) = delegated();
    let purge = leader::Request::Purge { name: queue("orders"), to_dead_letter: true, within: None };
    world.send_request(handfast_state_machine::Request::Queue(purge));
    let name = handfast_protocol::QueueName::dead_letter();
    let wait = receive_request(None, name, Duration::from_secs(10));
    let waiting = world.send_request(handfast_state_machine::Request::Queue(wait));
    world.settle();
    assert_eq!(world.response(waiting), None);
    let blame = Some(handfast_queue::Blame::Message { error: "no such account".to_owned() });
    world.get(handfast_state_machine::Request::Rollback { id, blame }).unwrap();
    let served = world.response(waiting);
    assert!(
        matches!(served, Some(Ok(handfast_state_machine::Response::Queue(leader::Response::Received(_))))),
        "{served:?}"
    );
    world.check();
}

/// Only the client that leads the transaction knows that it has not committed.
#[test]
fn p11_nobody_else_can_give_it_back() {
    let (mut world, id) = delegated();
    let asked = world.ask_on(ConnectionId(77), handfast_state_machine::Request::Rollback { id, blame: None });
    world.settle();
    assert!(matches!(world.response(asked), Some(Err(Refusal::Coordinator(_)))));
    let report = Request::Report { id, report: Report::Committed };
    assert_eq!(world.coordinator(report), Ok(Response::Outcome(KnownOutcome::Committed)));
    world.check();
}

/// A message that crashes its consumers must not be redelivered forever.
#[test]
fn p22_a_client_that_vanishes_after_go_abandons_what_comes_back() {
    let (mut world, _) = delegated();
    world.step(Event::Disconnected { connection: CONNECTION });
    world.settle();
    world.told(is_fence, Ok(ResourceResponse::Fenced(Outcome::RolledBack)));
    assert_eq!(failures(&mut world), (0, 1));
    world.check();
}

/// An operator decides without the database. The log and the transaction's view name the message that it had received (G6).
#[test]
fn p16_a_forced_decision_names_the_message() {
    let (mut world, id) = delegated();
    world.step(Event::Disconnected { connection: CONNECTION });
    let resolve = Request::Resolve { id, outcome: Outcome::Committed, force: true };
    let asked = world.send_request(handfast_state_machine::Request::Coordinator(resolve));
    let ledger = ResourceName::new("ledger").unwrap();
    let gone = CallFailed::Unreachable { resource: ledger.clone(), cause: "it is gone".to_owned() };
    world.told(is_fence, Err(gone));
    let reply = world.response(asked);
    let Some(Ok(handfast_state_machine::Response::Coordinator(Response::Unnotified { outcome, branches }))) = reply
    else {
        panic!("{reply:?}")
    };
    assert_eq!((outcome, &branches[0].resource), (Outcome::Committed, &ledger));
    let forced = Note::Forced { id, outcome: Outcome::Committed, resource: ledger };
    let noted = world.notes.iter().find(|(note, _)| *note == forced);
    let received = noted.and_then(|(_, received)| received.clone()).expect("it is told with the message");
    assert!(received.ends_with(" in queue orders"), "{received}");
    let mut world = world.crash(usize::MAX);
    let Ok(Response::Transaction(view)) = world.coordinator(Request::ShowTransaction { id }) else { panic!() };
    assert!(view.suggestion.contains(&received), "{}", view.suggestion);
}

/// Recovery needs no application (D9). The coordinator finds the delegated transaction and queries the database,
/// whatever the store lost.
#[test]
fn d9_recovery_queries_the_database_automatically() {
    let writes = delegated().0.node.store().unflushed();
    for kept in 0..=writes {
        let (world, id) = delegated();
        let mut world = world.crash(kept);
        assert_eq!(world.receive(None, "orders"), None, "locked while in doubt");
        world.attach();
        recover(&mut world, &[(id, Outcome::RolledBack)]);
        assert_eq!((world.count("orders"), world.count("shipments")), (1, 0));
        assert_eq!(world.receive(None, "orders").as_deref(), Some("one"));
        world.check();
    }
}

/// A response to a previous leadership decides nothing, whatever the new leader has requested since (P2).
#[test]
fn p2_a_response_to_an_ended_leadership_decides_nothing() {
    let mut world = World::with_queues(&["orders"]);
    world.add(resource("ledger", ResourceKind::SqliteMarker));
    let mut go = |body: &str| {
        let id = world.begin();
        world.enlist(id, "ledger");
        world.send(Some(id), "orders", body);
        delegate(&mut world, id);
        id
    };
    let (first, second) = (go("first"), go("second"));
    // The next leadership finds them in another order.
    for id in [second, first] {
        world.send_request(handfast_state_machine::Request::Coordinator(Request::Report {
            id,
            report: Report::Uncertain,
        }));
    }
    world.settle();
    let asked_before = std::mem::take(&mut world.calls);

    world.lead();
    world.settle();
    world.attach();
    for (call, _, request) in asked_before {
        assert!(is_fence(&request));
        world.step(Event::Called { call, result: Ok(ResourceResponse::Fenced(Outcome::Committed)) });
    }
    world.settle();
    assert_eq!(world.receive(None, "orders"), None, "no row was read in this epoch");

    recover(&mut world, &[(first, Outcome::RolledBack), (second, Outcome::Committed)]);
    assert_eq!(world.receive(None, "orders").as_deref(), Some("second"));
    assert_eq!(world.receive(None, "orders"), None, "the first one's row says that it was rolled back");
    world.check();
}
