//! Chains, with the queues and the coordinator together. The coordinator's scenarios have the order of their commits.

use std::time::Duration;

use handfast_coordinator::{Request as Coordinator, RequestRefused, Votes};
use handfast_protocol::{ConnectionId, CountedBlame, GlobalId, ResourceKind};
use handfast_queue::leader::{self, Batch};
use handfast_state_machine::limits::{CHAIN_LINGER, LINGER};
use handfast_state_machine::{Event, Request, Response};
use handfast_test_requests::peek_request;

use crate::world::{World, queue, resource};

/// A queue with the orders "0" to "79", and a transaction that has received the first.
fn with_head(mut world: World) -> (World, GlobalId) {
    world.create("orders");
    world.add(resource("ledger", ResourceKind::SqliteMarker));
    (0..80).for_each(|number| world.send(None, "orders", &number.to_string()));
    let head = world.begin();
    assert_eq!(world.receive(Some(head), "orders").as_deref(), Some("0"));
    (world, head)
}

fn request(after: GlobalId, transactions: usize, batch: Batch) -> Request {
    Request::BeginAhead { after, transactions, timeout: Duration::ZERO, queue: queue("orders"), batch, hold: false }
}

/// Returns each new transaction with its bodies.
fn ahead(world: &mut World, after: GlobalId, transactions: usize, batch: Batch) -> (Vec<GlobalId>, Vec<String>) {
    let Ok(Response::BegunAhead(all)) = world.get(request(after, transactions, batch)) else { panic!("refused") };
    let bodies = |received: &[leader::Received]| {
        received.iter().map(|one| String::from_utf8_lossy(&one.message.body)).collect::<Vec<_>>().join(" ")
    };
    all.iter().map(|begun| (begun.id, bodies(&begun.received))).unzip()
}

fn delegate(world: &mut World, id: GlobalId) {
    world.enlist(id, "ledger");
    world.coordinator(Coordinator::Commit { id, votes: Votes::default() }).unwrap();
}

#[test]
fn c1_a_chain_is_limited_in_transactions_and_bytes() {
    let (mut world, head) = with_head(World::new());
    assert!(ahead(&mut world, head, 2, Batch { bytes_max: 1, ..Batch::of(1) }).0.is_empty());
    let (ids, bodies) = ahead(&mut world, head, 2, Batch::of(3));
    assert_eq!(bodies, ["1 2 3", "4 5 6"]);
    let (more, _) = ahead(&mut world, ids[1], 64, Batch::of(1));
    assert_eq!(more.len(), 62);
    assert!(ahead(&mut world, more[61], 1, Batch::of(1)).0.is_empty());
    world.check();
}

#[test]
fn c1_a_chain_has_one_queue_and_no_message_that_has_failed() {
    let (mut world, head) = with_head(World::new());
    let (other, failing) = (world.begin(), world.begin());
    let refused = world.get(request(other, 1, Batch::of(1)));
    assert_eq!(
        refused,
        Err(RequestRefused::CannotFollow { id: other, why: "it holds no message of this queue" }.into())
    );
    world.receive(Some(other), "orders");
    world.receive(Some(failing), "orders");
    let blame = Some(CountedBlame::Message { error: "no".to_owned() });
    world.get(Request::Rollback { id: failing, blame }).unwrap();
    world.get(Request::Rollback { id: other, blame: None }).unwrap();
    // Its retry delay passes.
    world.now = world.now.after(Duration::from_secs(30));
    assert_eq!(ahead(&mut world, head, 8, Batch::of(1)).1, ["1"]);
    assert_eq!(world.receive(None, "orders").as_deref(), Some("2"));
}

#[test]
fn c2_an_exclusive_reader_passes_only_its_own_chain() {
    let (mut world, head) = with_head(World::new());
    let older = world.begin();
    world.receive(Some(older), "orders");
    delegate(&mut world, older);
    delegate(&mut world, head);
    world.queues(leader::Request::OpenExclusive { queue: queue("orders"), wait: Duration::ZERO }).unwrap();
    assert!(ahead(&mut world, head, 2, Batch::of(1)).0.is_empty());
    world.get(Request::Rollback { id: older, blame: None }).unwrap();
    let (ids, bodies) = ahead(&mut world, head, 2, Batch::of(1));
    assert_eq!(bodies, ["1", "2"]);
    delegate(&mut world, ids[0]);
    assert_eq!(ahead(&mut world, ids[1], 1, Batch::of(1)).1, ["3"]);
}

#[test]
fn q31_a_receive_ahead_before_a_new_leaders_first_tick_passes_no_message_in_doubt() {
    let (mut world, head) = with_head(World::new());
    world.coordinator(Coordinator::Commit { id: head, votes: Votes::default() }).unwrap();
    let (ids, _) = ahead(&mut world, head, 1, Batch::of(1));
    delegate(&mut world, ids[0]);
    let mut world = world.crash(0);
    for _ in 0..2 {
        assert_eq!(ahead(&mut world, head, 1, Batch::of(1)).1, [""; 0]);
    }
    assert_eq!(ahead(&mut world, head, 1, Batch { passes_failed: true, ..Batch::of(1) }).1, ["2"]);
}

#[test]
fn c7_a_disconnect_counts_only_against_the_head() {
    let (mut world, head) = with_head(World::new());
    ahead(&mut world, head, 2, Batch::of(1));
    world.step(Event::Disconnected { connection: crate::world::CONNECTION });
    world.settle();
    let peek = peek_request(queue("orders"), 3, 9);
    let asked = world.ask_on(ConnectionId(9), Request::Queue(peek));
    let Some(Ok(Response::Queue(leader::Response::Peeked(page)))) = world.response(asked) else { panic!("no page") };
    assert_eq!(page.iter().map(|one| one.message.abandoned).collect::<Vec<_>>(), [1, 0, 0]);
}

#[test]
fn c9_conclusions_share_an_fsync_while_a_successor_waits() {
    let (mut world, head) = with_head(World::new());
    let (ids, _) = ahead(&mut world, head, 2, Batch::of(1));
    [head, ids[0], ids[1]].into_iter().for_each(|id| delegate(&mut world, id));
    let before = world.log.len();
    let entries_after = |world: &mut World, id, pause| {
        world.send_request(Request::ReportAhead { id });
        world.pass(pause);
        world.log.len() - before
    };
    assert_eq!(entries_after(&mut world, head, CHAIN_LINGER / 2), 0);
    assert_eq!(entries_after(&mut world, ids[0], CHAIN_LINGER / 2), 1);
    assert_eq!(entries_after(&mut world, ids[1], LINGER), 2);
    assert_eq!(world.count("orders"), 77);
}
