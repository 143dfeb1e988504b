//! Orphans that have left their queue, for a remote or a consumer, and rows that a trigger has sent (P231, Q92, Q93, O12).

use handfast_client::{Handfast, Message, SendOptions};
use rusqlite::Connection;

use super::batches::shipments;
use super::orphans::{described, handle, lose_all, orphans, send, start};
use super::replay::start_replay;
use crate::directory::Machines;
use crate::harness::{Program, Running, Server, until};

const HELD_FOR_SOURCES: &str = "resource orphans handfast-remotes --no-replay";

fn with_remote() -> (Server, Connection, Server) {
    let ((server, ledger), plant) = (start(), Server::start().with_queues(&["shipments"]));
    server.run_line(&format!("remote add plant {}", plant.url())).done();
    (server, ledger, plant)
}

fn add_ledger(server: &Server) -> Connection {
    let ledger = Connection::open(server.path("ledger.db")).unwrap();
    ledger.execute_batch("create table sale (id int); create table booking (id int)").unwrap();
    server.run_line("resource add ledger --sqlite ledger.db").done();
    ledger
}

fn problems(server: &Server) -> String {
    String::from_utf8(server.run_line("status").stdout).unwrap()
}

#[track_caller]
fn await_held(remote: &Server, expected: &[&str]) {
    until(&format!("the remote lists {expected:?}"), || {
        let listed = remote.run_line(&format!("{HELD_FOR_SOURCES} --output json")).json();
        described(listed["orphans"].as_array().unwrap()) == expected
    });
}

/// Sends to one queue together with a commit at the database, as a web request does. A text's first letter is its key.
async fn request(handfast: &Handfast, queue: &str, text: &str) {
    let mut transaction = handfast.begin().await.unwrap();
    transaction.sqlite("ledger").await.unwrap().execute("insert into sale values (1)", &[]).await.unwrap();
    transaction.send_with(queue, Message::text(text), SendOptions::new().key(&text[..1])).await.unwrap();
    transaction.commit().await.into_result().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn p231_a_remote_holds_forwarded_orphans_until_their_source_decides() {
    let (mut server, ledger, mut plant) = with_remote();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    for text in ["x consumed", "a delivered", "b discarded"] {
        request(&handfast, "shipments@plant", text).await;
    }
    server.run_all(&["send shipments@plant a2 --key a", "send shipments@plant b2 --key b", "send shipments@plant c"]);
    plant.arrived("shipments", 6);
    assert_eq!(plant.run_line("receive shipments").ok().trim(), "x consumed");
    plant.kill();
    lose_all(&server, &ledger, "select 1");
    server.kill();
    server.start_again();
    plant.start_again();

    let [waiting, gone] = ["shipments waiting not-replayable", "shipments gone not-replayable"];
    await_held(&plant, &[waiting, waiting, gone]);
    assert_eq!(plant.run_line("receive shipments").ok().trim(), "c");
    let listed = orphans(&server);
    assert_eq!(described(&listed), ["shipments@plant forwarded not-replayable"; 3]);
    assert!(server.run_line("resource confirm-loss ledger").stderr.contains("still held (3)"));

    server.run(&["resource", "orphans", "ledger", "--deliver", listed[1]["id"].as_str().unwrap()]).done();
    assert!(server.run_line("resource orphans ledger --discard --all").done().contains("2 orphans discarded"));
    assert!(server.run_line("resource replay ledger").done().contains("the report has ended"));
    await_held(&plant, &[gone]);
    assert_eq!(shipments(&plant), ["a delivered", "a2", "b2"]);
    until("the consumed one is a problem", || problems(&plant).contains("1 forwarded message was sent"));
    plant.run_line(&format!("{HELD_FOR_SOURCES} --deliver --all")).done();
    until("the problem ends", || !problems(&plant).contains("forwarded message"));
}

#[tokio::test(flavor = "multi_thread")]
async fn p231_a_replay_releases_what_a_topic_has_forwarded_and_an_unsent_orphan_holds_up_only_its_key() {
    let (server, ledger, plant) = with_remote();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    server.run_all(&["queue create events --topic", "subscribe events shipments@plant"]);
    send(&server, 1, "a");
    handle(&handfast, "orders", &[("events", "a1")]).await;
    plant.arrived("shipments", 1);
    server.run_line("remote pause plant").done();
    request(&handfast, "shipments@plant", "b1").await;
    server.run_all(&["send shipments@plant b2 --key b", "send shipments@plant c"]);
    lose_all(&server, &ledger, "select 1");
    server.run_line("remote resume plant").done();
    await_held(&plant, &["shipments waiting not-replayable"; 2]);
    assert_eq!(plant.run_line("receive shipments --wait 30s").ok().trim(), "c");
    server.arrived("shipments@plant", 0);
    assert_eq!(described(&orphans(&server)), ["shipments@plant forwarded not-replayable"]);
    server.run_line("resource orphans ledger --discard --all").done();
    await_held(&plant, &["shipments waiting not-replayable"]);
    assert_eq!(shipments(&plant), ["b2"]);

    let replay = start_replay(&server);
    handle(&handfast, "orders", &[("events", "a1")]).await;
    assert_eq!(replay.end().code, Some(0));
    until("it is released", || shipments(&plant) == ["a1", "b2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn p231_notices_reach_a_machine_behind_a_router() {
    let machines = Machines::line();
    let (source, ledger) = (&machines["a"], add_ledger(&machines["a"]));
    request(&Handfast::connect(&source.url()).await.unwrap(), "orders@c", "a1").await;
    machines["c"].arrived("orders", 1);
    lose_all(source, &ledger, "select 1");
    await_held(&machines["c"], &["orders waiting not-replayable"]);
    source.run_line("resource orphans ledger --discard --all").done();
    machines["c"].arrived("orders", 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn p231_a_notice_needs_the_permission_for_its_queue_and_no_client_can_send_one() {
    let plant = Server::start().with_queues(&["shipments"]);
    let variables = vec![("HANDFAST_PASSWORD_PLANT".to_owned(), plant.add_user(&["shop"]))];
    let server = Server::start_program(Program { variables, ..Program::with(&[]) });
    let ledger = add_ledger(&server);
    plant.run_line("queue grant shipments shop WriteMessage").done();
    server.run_line(&format!("remote add plant {}", plant.url())).done();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    request(&handfast, "shipments@plant", "a1").await;
    plant.arrived("shipments", 1);
    server.run_line("send handfast-orphans@plant forged --label shipments").ok();
    server.arrived("dead-letter", 1);

    server.run_line("remote pause plant").done();
    request(&handfast, "shipments@plant", "b1").await;
    plant.run_line("queue revoke shipments shop WriteMessage").done();
    lose_all(&server, &ledger, "select 1");
    server.run_line("remote resume plant").done();
    let refused = server.arrived("dead-letter", 2);
    plant.run_line("queue grant shipments shop WriteMessage").done();
    assert_eq!(described(&orphans(&server))[0], "shipments@plant waiting not-replayable");
    assert_eq!(shipments(&plant), ["a1"]);
    server.run(&["dead-letter", "return", refused[1]["id"].as_str().unwrap()]).done();
    await_held(&plant, &["shipments waiting not-replayable"; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn q92_each_consumed_copy_is_listed_until_it_is_accepted() {
    let (server, ledger) = start();
    server.run_all(&["queue create events --topic", "queue create mails", "queue create audit"]);
    server.run_all(&["subscribe events mails", "subscribe events audit", "subscribe events shipments"]);
    request(&Handfast::connect(&server.url()).await.unwrap(), "events", "e1").await;
    server.run_all(&["receive mails --wait 10s", "receive audit --wait 10s"]);
    lose_all(&server, &ledger, "select 1");
    let gone = ["mails gone not-replayable", "audit gone not-replayable"];
    assert_eq!(described(&orphans(&server)), [&["shipments waiting not-replayable"][..], &gone].concat());
    server.run_line("resource orphans ledger --discard --all").done();
    let listed = orphans(&server);
    assert_eq!(described(&listed), gone);
    server.run(&["resource", "orphans", "ledger", "--deliver", listed[0]["id"].as_str().unwrap()]).done();
    assert_eq!(described(&orphans(&server)), gone[1..]);
    assert_eq!(server.run_line("resource replay ledger").code, Some(1));
}

/// Receives two messages without a database, and sends one.
async fn combine(handfast: &Handfast, from: &str, to: &str, text: &str) {
    let mut transaction = handfast.begin().await.unwrap();
    transaction.receive(from).await.unwrap();
    transaction.receive(from).await.unwrap();
    transaction.send(to, Message::text(text)).await.unwrap();
    transaction.commit().await.into_result().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn q93_the_results_of_a_batch_depend_on_each_of_its_senders() {
    let (mut server, ledger) = start();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    Connection::open(server.path("stock.db")).unwrap().execute_batch("create table item (id int)").unwrap();
    server.run_all(&["resource add stock --sqlite stock.db", "queue create parts --journal 1d", "queue create kits"]);
    request(&handfast, "parts", "lost").await;
    for text in ["beside it", "one", "another"] {
        let mut later = handfast.begin().await.unwrap();
        later.sqlite("stock").await.unwrap().execute("insert into item values (1)", &[]).await.unwrap();
        later.send("parts", Message::text(text)).await.unwrap();
        later.commit().await.into_result().unwrap();
    }
    combine(&handfast, "parts", "kits", "kit").await;
    server.run_line("send kits plain").ok();
    combine(&handfast, "kits", "shipments", "of the orphan").await;
    combine(&handfast, "parts", "shipments", "of the others").await;
    lose_all(&server, &ledger, "select 1");
    server.kill();
    server.start_again();

    assert_eq!(shipments(&server), ["of the others"]);
    let mut listed = described(&orphans(&server));
    listed.sort();
    assert_eq!(
        listed,
        ["kits gone mixed-batch", "parts+journal consumed not-replayable", "shipments waiting mixed-batch"]
    );
    server.run_all(&["resource orphans ledger --deliver --all", "resource replay ledger"]);
    assert_eq!(shipments(&server), ["of the orphan", "of the others"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn q93_a_replay_releases_a_batch_only_if_it_repeats_all_its_messages() {
    let (server, ledger) = start();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    server.run_line("queue create parts").ok();
    for (id, parts) in [(1, ["a1", "a2"]), (2, ["a3", "a4"])] {
        send(&server, id, "a");
        handle(&handfast, "orders", &parts.map(|part| ("parts", part))).await;
        combine(&handfast, "parts", "shipments", parts[0]).await;
    }
    lose_all(&server, &ledger, "select 1");
    assert!(shipments(&server).is_empty() && orphans(&server).is_empty());
    let replay = start_replay(&server);
    handle(&handfast, "orders", &[("parts", "a1"), ("parts", "a2")]).await;
    handle(&handfast, "orders", &[("parts", "a3")]).await;
    assert_eq!(replay.end().code, Some(1));
    assert_eq!(shipments(&server), ["a1"]);
    assert_eq!(described(&orphans(&server)), ["shipments waiting mixed-batch", "parts gone not-repeated"]);
}

/// Runs a trigger that sends the rows of the table `event` to `shipments`.
fn table_trigger(server: &Server, ledger: &Connection) -> Running {
    ledger.execute_batch("create table event (id integer primary key, body text)").unwrap();
    let from = "[from.table]\nresource = 'ledger'\ntable = 'event'\nkey = 'id'\nbody = 'body'";
    std::fs::write(server.path("events"), format!("{from}\n[send]\nqueue = 'shipments'")).unwrap();
    Running::start(&mut server.command(&["trigger", "run", "events"]))
}

#[test]
fn o12_a_row_that_comes_back_is_not_sent_twice_and_an_equal_new_one_is_sent() {
    let (server, ledger) = start();
    let _trigger = table_trigger(&server, &ledger);
    for _ in 0..2 {
        ledger.execute_batch("insert into event values (1, 'repeated')").unwrap();
        assert_eq!(server.run_line("receive shipments --wait 10s").ok().trim(), "repeated");
    }
    ledger.execute_batch("insert into event values (1, 'consumed'), (2, 'waiting'), (3, 'orphan')").unwrap();
    assert_eq!(server.run_line("receive shipments --wait 10s").ok().trim(), "consumed");
    // The trigger finds the rows before the server has noticed the loss.
    lose_all(&server, &ledger, "insert into event values (1, 'consumed'), (2, 'waiting'), (4, 'new')");
    until("the rows are sent", || shipments(&server) == ["waiting", "new"]);
    let gone = "shipments gone not-replayable";
    assert_eq!(described(&orphans(&server)), ["shipments waiting not-replayable", gone, gone]);

    ledger.execute_batch("insert into event values (2, 'waiting')").unwrap();
    until("the equal row is sent", || shipments(&server) == ["waiting", "new", "waiting"]);

    server.run_all(&["resource orphans ledger --deliver --all", "resource replay ledger"]);
    ledger.execute_batch("insert into event values (3, 'orphan')").unwrap();
    assert_eq!(server.arrived("dead-letter", 1)[0]["body"], "orphan");
}

#[tokio::test(flavor = "multi_thread")]
async fn o12_a_replay_that_may_repeat_a_consumed_row_is_refused() {
    let (server, ledger) = start();
    let (_trigger, handfast) = (table_trigger(&server, &ledger), Handfast::connect(&server.url()).await.unwrap());
    send(&server, 1, "a");
    handle(&handfast, "orders", &[]).await;
    ledger.execute_batch("insert into event values (1, 'credit')").unwrap();
    assert_eq!(server.run_line("receive shipments --wait 10s").ok().trim(), "credit");
    lose_all(&server, &ledger, "select 1");
    assert_eq!(described(&orphans(&server)), ["shipments gone outbox-row"]);
    assert!(server.run_line("resource replay ledger").stderr.contains("may repeat the work of consumed orphans (1)"));
}
