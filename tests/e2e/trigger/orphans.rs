//! Messages whose sender's commit is lost: `resource orphans`, and their part in a replay (P215 to P217, Q79 to Q81, Q90).

use handfast_client::{CommitOutcome, Handfast, Message, SendOptions};
use rusqlite::Connection;
use serde_json::{Value, json};

use super::replay::start_replay;
use super::{batches, sqlite};
use crate::harness::{Running, Server, http_get, until};
use crate::http::console::submit;
use crate::http::request;

pub fn start() -> (Server, Connection) {
    let (server, ledger) = sqlite::with_ledger("1", "create table sale (id int); create table booking (id int)");
    server.run_line("queue set orders --journal 1d").ok();
    (server, ledger)
}

/// Sends an order together with a commit at the database, as a web request does.
async fn order(handfast: &Handfast, id: u32, key: &str) {
    let mut transaction = handfast.begin().await.unwrap();
    transaction.sqlite("ledger").await.unwrap().execute("insert into sale values (?1)", &[&id]).await.unwrap();
    let message = Message::text(json!({"id": id}).to_string());
    transaction.send_with("orders", message, SendOptions::new().key(key)).await.unwrap();
    assert!(matches!(transaction.commit().await, CommitOutcome::Committed));
}

pub fn send(server: &Server, id: u32, key: &str) {
    server.run(&["send", "orders", &json!({"id": id}).to_string(), "--key", key]).ok();
}

/// Books each order, and sends it on to `shipments`.
fn consumer(server: &Server) -> Running {
    let database = "database = { resource = 'ledger', statements = ['insert into booking values (:id)'] }";
    std::fs::write(server.path("book"), format!("queue = 'orders'\n{database}\n{}", batches::SEND)).unwrap();
    Running::start(&mut server.command(&["trigger", "run", "book"]))
}

fn booked(ledger: &Connection) -> Vec<String> {
    sqlite::rows(ledger, "select cast(id as text) from booking order by rowid").concat()
}

pub fn lose_all(server: &Server, ledger: &Connection, restored: &str) {
    until("all commits are complete", || resource(server)["in_doubt"] == 0);
    let lose = "delete from sale; delete from booking; delete from handfast_outcome";
    ledger.execute_batch(&format!("begin immediate; {lose}; {restored}; commit")).unwrap();
    until("the loss is reported", || is_reported(server));
}

fn resource(server: &Server) -> Value {
    server.run_line("resource list --output json").json()[0].take()
}

fn is_reported(server: &Server) -> bool {
    resource(server)["lost_commits"].is_object()
}

pub fn orphans(server: &Server) -> Vec<Value> {
    server.run_line("resource orphans ledger --output json").json()["orphans"].as_array().unwrap().clone()
}

pub fn described(orphans: &[Value]) -> Vec<String> {
    let each = orphans.iter().map(|it| ["queue", "state", "cause"].map(|field| it[field].as_str().unwrap()).join(" "));
    each.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_orphan_holds_up_only_its_key_and_is_not_replayed() {
    let (mut server, ledger) = start();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    order(&handfast, 1, "a").await;
    order(&handfast, 2, "b").await;
    let mut early = handfast.begin().await.unwrap();
    early.receive("orders").await.unwrap();
    lose_all(&server, &ledger, "select 1");
    assert_ne!(server.transactions(), json!([]), "the early receiver has not timed out");
    assert!(matches!(early.commit().await, CommitOutcome::RolledBack { .. }));

    server.kill();
    server.start_again();
    [(3, "a"), (4, "b"), (5, "c")].into_iter().for_each(|(id, key)| send(&server, id, key));
    let _consumer = consumer(&server);
    until("another key is booked", || booked(&ledger) == ["5"]);
    let failed = server.run_line("resource replay ledger");
    assert!(failed.code == Some(1) && failed.stderr.contains("2 orphans held"), "{failed:?}");
    for ending in ["resource confirm-loss ledger", "resource remove ledger"] {
        assert!(server.run_line(ending).stderr.contains("still held (2)"));
    }
    let listed = orphans(&server);
    assert_eq!(described(&listed), ["orders waiting not-replayable"; 2]);
    let [first, second] = [0, 1].map(|index| listed[index]["id"].as_str().unwrap());

    assert_eq!(server.run_line("resource orphans ledger --discard").code, Some(2));
    assert!(http_get(server.address(), "/resource?name=ledger").contains(&format!("value=\"{first}\"")));
    let post = |more: &str| submit(&server, "/resource", &format!("name=ledger&orphan={first}&{more}")).status;
    assert_eq!([post("do=discard-orphans"), post("do=discard-orphans&typed=ledger")], [400, 303]);
    until("its key goes on", || booked(&ledger) == ["5", "3"]);

    let decide = |ids: &[&str]| {
        let body = json!({"decision": "deliver", "ids": ids}).to_string();
        request(&server, "POST /v1/resources/ledger/orphans", &body)
    };
    assert_eq!([decide(&[]).status, decide(&[first, second]).status], [400, 404]);
    assert_eq!(decide(&[second]).json()["decided"], 1);
    until("it comes first in its key", || booked(&ledger) == ["5", "3", "2", "4"]);
    assert!(is_reported(&server));
    assert!(server.run_line("resource replay ledger").done().contains("the report has ended"));
    assert!(request(&server, "GET /v1/audit", "").body.contains("orphans discarded: 1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumed_orphan_keeps_its_sends_held_and_its_place_in_its_key() {
    let (server, ledger) = start();
    let (handfast, first) = (Handfast::connect(&server.url()).await.unwrap(), consumer(&server));
    for (id, key) in (1..).zip(["a", "b", "a", "c"]) {
        if id <= 2 {
            order(&handfast, id, key).await
        } else {
            send(&server, id, key)
        }
        until("it is shipped", || server.queue("shipments")["messages"] == id);
    }
    drop(first);
    lose_all(&server, &ledger, "select 1");
    assert!(batches::shipments(&server).is_empty());
    let (replay, _consumer) = (start_replay(&server), consumer(&server));
    assert_eq!(replay.end().code, Some(1));
    assert_eq!((booked(&ledger), batches::shipments(&server)), (vec!["4".to_owned()], vec![r#"{"id":4}"#.to_owned()]));
    let listed = orphans(&server);
    let expected = [["shipments waiting received-orphan"; 2], ["orders+journal unreplayed not-replayable"; 2]];
    assert_eq!(described(&listed), expected.concat());

    server.run(&["resource", "orphans", "ledger", "--deliver", listed[2]["id"].as_str().unwrap()]).done();
    assert!(server.run_line("resource orphans ledger --discard --all").done().contains("2 orphans discarded"));
    assert!(server.run_line("resource replay ledger").done().contains("the report has ended"));
    assert_eq!(booked(&ledger), ["4", "1", "3"]);
    assert_eq!(batches::shipments(&server), [1, 3, 4].map(|id| json!({"id": id}).to_string()));
}

#[test]
fn only_a_row_that_has_not_come_back_is_an_orphan() {
    let (server, ledger) = start();
    ledger.execute_batch(server.run_line("resource sql ledger --outbox").ok()).unwrap();
    server.run_line("resource add ledger --sqlite ledger.db --outbox handfast_outbox").done();
    let insert = r#"insert into handfast_outbox (queue, body) values ('orders', '{"id": 1}'), ('orders', '{"id": 2}')"#;
    let dump = "create table dumped as select * from handfast_outbox";
    ledger.execute_batch(&format!("begin immediate; {insert}; {dump}; commit")).unwrap();
    server.arrived("orders", 2);
    let restore = |id| format!("insert into handfast_outbox select * from dumped where body like '%{id}%'");
    lose_all(&server, &ledger, &restore(1));
    let _consumer = consumer(&server);
    until("the restored row is booked", || booked(&ledger) == ["1"]);
    assert_eq!(described(&orphans(&server)), ["orders waiting not-replayable"]);

    server.run_line("resource orphans ledger --discard --all").done();
    ledger.execute_batch(&restore(2)).unwrap();
    until("a later restore has brought the other back", || booked(&ledger) == ["1", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_router_passes_the_hold_on_and_only_invented_work_is_discarded_at_once() {
    let (server, ledger) = start();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    order(&handfast, 1, "a").await;
    let mut router = handfast.begin().await.unwrap();
    router.receive("orders").await.unwrap();
    router.send("shipments", Message::text("routed")).await.unwrap();
    assert!(matches!(router.commit().await, CommitOutcome::Committed));
    send(&server, 2, "b");
    let mut mover = handfast.begin().await.unwrap();
    let approved = mover.receive("orders").await.unwrap();
    mover.sqlite("ledger").await.unwrap().execute("insert into sale values (2)", &[]).await.unwrap();
    mover.move_to(&approved, "shipments").await.unwrap();
    assert!(matches!(mover.commit().await, CommitOutcome::Committed));

    lose_all(&server, &ledger, "select 1");
    let [moved, consumed] = ["shipments waiting missing-messages", "orders+journal consumed not-replayable"];
    assert_eq!(described(&orphans(&server)), ["shipments waiting not-replayable", moved, consumed]);
    server.run_line("resource orphans ledger --discard --all").done();
    assert_eq!(described(&orphans(&server)), [moved, consumed]);
}

/// Debits the next order, and sends this credit.
async fn debit(handfast: &Handfast, credit: Option<&str>) {
    let mut transaction = handfast.begin().await.unwrap();
    transaction.receive("orders").await.unwrap();
    transaction.sqlite("ledger").await.unwrap().execute("insert into booking values (1)", &[]).await.unwrap();
    if let Some(credit) = credit {
        transaction.send("shipments", Message::text(credit)).await.unwrap();
    }
    assert!(matches!(transaction.commit().await, CommitOutcome::Committed));
}

#[tokio::test(flavor = "multi_thread")]
async fn q90_a_replay_that_decides_differently_neither_creates_nor_loses_money() {
    let (server, ledger) = start();
    let (handfast, large) = (Handfast::connect(&server.url()).await.unwrap(), "9".repeat(300_000));
    let consumed = [(Some("1"), Some("1")), (Some("2"), Some("20")), (Some("3"), None)];
    let waiting = [(Some("4"), Some("4")), (Some(&*large), Some("50")), (Some("6"), None), (None, Some("7"))];
    for (id, (first, _)) in (1..).zip(consumed.iter().chain(&waiting)) {
        send(&server, id, "a");
        debit(&handfast, *first).await;
    }
    for credit in ["1", "2", "3"] {
        assert_eq!(server.run_line("receive shipments --wait 10s").ok().trim(), credit);
    }
    lose_all(&server, &ledger, "select 1");
    let replay = start_replay(&server);
    for (_, second) in consumed.iter().chain(&waiting) {
        debit(&handfast, *second).await;
    }
    assert_eq!(replay.end().code, Some(1));
    assert_eq!(batches::shipments(&server), ["4", "50", "7"]);
    let versions = ["shipments waiting replacement", "shipments gone changed"];
    let all = [&["shipments waiting not-repeated"][..], &versions, &["shipments gone not-repeated"]].concat();
    assert_eq!(described(&orphans(&server)), all);

    assert!(server.run_line("resource orphans ledger --discard --all").done().contains("1 orphan discarded"));
    assert!(server.run_line("resource orphans ledger --deliver --all").done().contains("1 orphan delivered"));
    let left = orphans(&server);
    assert_eq!(described(&left), versions);
    for (flag, version) in ["--discard", "--deliver"].into_iter().zip(&left) {
        server.run(&["resource", "orphans", "ledger", flag, version["id"].as_str().unwrap()]).done();
    }
    assert!(server.run_line("resource replay ledger").done().contains("the report has ended"));
    assert_eq!(server.queue("shipments")["messages"], 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn q80_a_repeated_request_takes_over_its_orphan_or_sends_it_again() {
    let (server, ledger) = start();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    let request = async |id: u32| {
        let mut transaction = handfast.begin().await.unwrap();
        transaction.sqlite("ledger").await.unwrap().execute("insert into sale values (?1)", &[&id]).await.unwrap();
        let once = SendOptions::new().once(format!("order-{id}"));
        transaction.send_with("shipments", Message::text(id.to_string()), once).await.unwrap();
        assert!(matches!(transaction.commit().await, CommitOutcome::Committed));
    };
    request(1).await;
    request(2).await;
    lose_all(&server, &ledger, "select 1");
    request(1).await;
    assert!(server.run_line("resource orphans ledger --discard --all").done().contains("1 orphan discarded"));
    request(2).await;
    until("each order has one message", || batches::shipments(&server) == ["1", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn q90_the_replay_of_a_batch_keeps_idempotency_keys_apart() {
    let (server, ledger) = start();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    let debit = async |orders: u32, once: Option<&str>| {
        let mut transaction = handfast.begin().await.unwrap();
        for _ in 0..orders {
            transaction.receive("orders").await.unwrap();
        }
        transaction.sqlite("ledger").await.unwrap().execute("insert into booking values (1)", &[]).await.unwrap();
        if let Some(once) = once {
            transaction.send_with("shipments", Message::text("70"), SendOptions::new().once(once)).await.unwrap();
        }
        assert!(matches!(transaction.commit().await, CommitOutcome::Committed));
    };
    (1..=2).for_each(|id| send(&server, id, &id.to_string()));
    debit(2, Some("first")).await;
    lose_all(&server, &ledger, "select 1");
    let replay = start_replay(&server);
    debit(1, None).await;
    debit(1, Some("second")).await;
    assert_eq!(replay.end().code, Some(1));
    assert!(server.run_line("resource orphans ledger --discard --all").done().contains("1 orphan discarded"));
    debit(0, Some("first")).await;
    until("both are credited", || batches::shipments(&server) == ["70", "70"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sends_of_a_message_that_its_replay_rejects_become_orphans() {
    let (server, ledger) = start();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    send(&server, 1, "a");
    debit(&handfast, Some("70")).await;
    lose_all(&server, &ledger, "select 1");
    let replay = start_replay(&server);
    let mut transaction = handfast.begin().await.unwrap();
    let order = transaction.receive("orders").await.unwrap();
    transaction.reject(&order, "no funds").await.unwrap();
    assert!(matches!(transaction.commit().await, CommitOutcome::Committed));
    assert!(replay.end().stderr.contains("discarded their dead letters"));

    server.run_line("receive dead-letter").ok();
    assert_eq!(described(&orphans(&server)), ["shipments waiting not-replayable"]);
    server.run_line("resource orphans ledger --discard --all").done();
    assert!(server.run_line("resource replay ledger").done().contains("the report has ended"));
}

#[tokio::test(flavor = "multi_thread")]
async fn q80_a_message_whose_sender_is_lost_again_keeps_its_turn() {
    let (server, ledger) = start();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    let credit = async || {
        let mut transaction = handfast.begin().await.unwrap();
        let credit = transaction.receive("shipments").await.unwrap();
        transaction.sqlite("ledger").await.unwrap().execute("insert into booking values (2)", &[]).await.unwrap();
        assert!(matches!(transaction.commit().await, CommitOutcome::Committed));
        credit.message.id
    };
    let mut ids = Vec::new();
    for id in 1..=2 {
        send(&server, id, "a");
        debit(&handfast, Some("credit")).await;
        ids.push(credit().await);
    }
    lose_all(&server, &ledger, "select 1");
    let replay = start_replay(&server);
    debit(&handfast, Some("credit")).await;
    lose_all(&server, &ledger, "select 1");
    until("the second loss is replayed", || server.queue("orders")["messages"] == 2);
    for id in ids {
        debit(&handfast, Some("credit")).await;
        assert_eq!(credit().await, id);
    }
    assert_eq!(replay.end().code, Some(0));
}

/// Receives a message, stores a row, and sends to these queues. The first letter of a text is its key.
pub async fn handle(handfast: &Handfast, source: &str, sends: &[(&str, &str)]) -> String {
    let mut transaction = handfast.begin().await.unwrap();
    let received = transaction.receive(source).await.unwrap();
    transaction.sqlite("ledger").await.unwrap().execute("insert into booking values (1)", &[]).await.unwrap();
    for (queue, text) in sends {
        transaction.send_with(queue, Message::text(*text), SendOptions::new().key(&text[..1])).await.unwrap();
    }
    assert!(matches!(transaction.commit().await, CommitOutcome::Committed));
    received.text().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn q91_a_send_that_only_the_replay_makes_precedes_the_later_ones_of_its_key() {
    let (server, ledger) = start();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    server.run_all(&["queue create events --topic", "queue create audit", "subscribe events audit"]);
    let [a1, a2, a3, a4, b] = ["a1", "a2", "a3", "a4", "b"].map(|credit| ("shipments", credit));
    (1..=2).for_each(|id| send(&server, id, "a"));
    handle(&handfast, "orders", &[]).await;
    handle(&handfast, "orders", &[a2, b, a4, ("events", "e2")]).await;
    server.arrived("audit", 1);
    lose_all(&server, &ledger, "select 1");
    let replay = start_replay(&server);
    handle(&handfast, "orders", &[a1, ("events", "e1")]).await;
    handle(&handfast, "orders", &[a2, b, a3, a4, ("events", "e2")]).await;
    assert_eq!(replay.end().code, Some(1));
    assert_eq!(batches::shipments(&server), ["b", "a1", "a2", "a3", "a4"]);
    assert_eq!(described(&orphans(&server)), ["audit waiting changed", "audit waiting replacement"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn q91_a_replayed_message_does_not_pass_an_addition() {
    let (server, ledger) = start();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    (1..=2).for_each(|id| send(&server, id, "a"));
    handle(&handfast, "orders", &[]).await;
    handle(&handfast, "orders", &[("shipments", "a2")]).await;
    handle(&handfast, "shipments", &[]).await;
    lose_all(&server, &ledger, "select 1");
    let replay = start_replay(&server);
    for text in ["a1", "a2"] {
        handle(&handfast, "orders", &[("shipments", text)]).await;
    }
    assert_eq!(replay.end().code, Some(1));
    let listed = orphans(&server);
    assert_eq!(described(&listed), ["shipments waiting changed", "shipments waiting replacement"]);
    for (orphan, decision) in listed.iter().zip(["--discard", "--deliver"]) {
        server.run(&["resource", "orphans", "ledger", decision, orphan["id"].as_str().unwrap()]).done();
    }
    assert!(server.run_line("resource replay ledger").done().contains("the report has ended"));
    assert_eq!(batches::shipments(&server), ["a1", "a2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn p180_a_replay_that_may_repeat_a_consumed_outbox_row_is_refused() {
    let (server, ledger) = start();
    ledger.execute_batch(server.run_line("resource sql ledger --outbox").ok()).unwrap();
    server.run_line("resource add ledger --sqlite ledger.db --outbox handfast_outbox").done();
    send(&server, 1, "a");
    debit(&Handfast::connect(&server.url()).await.unwrap(), None).await;
    ledger.execute_batch("insert into handfast_outbox (queue, body) values ('shipments', 'credit')").unwrap();
    assert_eq!(server.run_line("receive shipments --wait 10s").ok().trim(), "credit");
    lose_all(&server, &ledger, "select 1");
    server.run_line("resource orphans ledger --deliver --all").done();
    assert_eq!(described(&orphans(&server)), ["shipments gone outbox-row"]);
    assert!(server.run_line("resource replay ledger").stderr.contains("may repeat the work of consumed orphans (1)"));
    assert_eq!(server.queue("orders")["messages"], 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn p216_a_replay_waits_for_an_orphan_that_a_waiting_message_would_pass() {
    let (server, ledger) = start();
    order(&Handfast::connect(&server.url()).await.unwrap(), 1, "a").await;
    let first = consumer(&server);
    until("it is booked", || booked(&ledger) == ["1"]);
    drop(first);
    send(&server, 2, "a");
    lose_all(&server, &ledger, "select 1");
    assert!(server.run_line("resource replay ledger").stderr.contains("would pass orphans of their keys (1)"));
    server.run_line("resource orphans ledger --deliver --all").done();
    let (replay, _consumer) = (start_replay(&server), consumer(&server));
    assert_eq!(replay.end().code, Some(0));
    until("both are booked in order", || booked(&ledger) == ["1", "2"]);
}
