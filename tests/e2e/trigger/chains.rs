//! Consumers that receive ahead: triggers, and the Rust client's `Chain`.

use std::time::Duration;

use handfast_client::{Blame, Handfast, Message, ReceiveOptions};
use handfast_temp_mariadb::MariadbServer;

use crate::harness::{Running, Server, until};
use crate::trigger::batches::{SEND, counts, drain, orders, send, shipments, write};
use crate::trigger::{dead_letters, postgres, sqlite, summary, with_queues};

const INSERT: [&str; 1] = ["insert into line (id, n) values (:id, :n)"];

/// The table `line` must record the order of its rows, and refuse a negative `n`.
fn keeps_order_around_bad_messages(server: &Server, batch: usize, recorded: impl Fn() -> String) {
    let mut bodies = orders(200);
    let bad = [(90, r#"{"id":90,"n":-1}"#), (91, "tea"), (199, r#"{"id":199}"#)];
    bad.iter().for_each(|(index, body)| bodies[*index] = (*body).to_owned());
    send(server, &bodies);
    write(server, &format!("batch = {batch}"), &INSERT, SEND);
    assert_eq!(counts(&drain(server, "1")), summary(197, 3, 5));
    let good: Vec<usize> = (0..200).filter(|id| bad.iter().all(|(index, _)| index != id)).collect();
    assert_eq!(recorded(), good.iter().map(usize::to_string).collect::<Vec<_>>().join("\n"));
    assert_eq!(shipments(server), good.iter().map(|id| bodies[*id].clone()).collect::<Vec<_>>());
    assert_eq!(dead_letters(server).into_iter().map(|[body, ..]| body).collect::<Vec<_>>(), bad.map(|(_, body)| body));
}

#[test]
fn each_message_has_its_own_transaction_and_its_place_at_postgres() {
    let table = "create table line (at serial, id int, n int check (n >= 0), txid bigint default txid_current())";
    let (server, database) = postgres::with_ledger(&[], table);
    keeps_order_around_bad_messages(&server, 1, || database.psql("select id from line order by at").unwrap());
    assert_eq!(database.psql("select count(distinct txid) from line").unwrap(), "197");
}

#[test]
fn small_batches_keep_their_place_at_postgres() {
    let (server, database) = postgres::with_ledger(&[], "create table line (at serial, id int, n int check (n >= 0))");
    keeps_order_around_bad_messages(&server, 3, || database.psql("select id from line order by at").unwrap());
}

#[test]
fn each_message_keeps_its_place_at_sqlite() {
    let (server, ledger) = sqlite::with_ledger("2", "create table line (id int, n int check (n >= 0))");
    let recorded = || sqlite::rows(&ledger, "select id || '' from line order by rowid").concat().join("\n");
    keeps_order_around_bad_messages(&server, 1, recorded);
}

#[test]
fn each_message_keeps_its_place_at_mariadb() {
    keeps_order_at_mariadb(1);
}

#[test]
fn small_batches_keep_their_place_at_mariadb() {
    keeps_order_at_mariadb(3);
}

fn keeps_order_at_mariadb(batch: usize) {
    let (server, database) = (with_queues("2"), MariadbServer::start(&[]).unwrap());
    database.sql("create table line (at serial, id int, n int check (n >= 0))").unwrap();
    server.run(&["resource", "add", "ledger", "--database", &database.url()]).done();
    keeps_order_around_bad_messages(&server, batch, || database.sql("select id from line order by at").unwrap());
}

/// The statements and the commit are sent together, so only the marker row can tell what a timeout has left.
#[test]
fn a_slow_head_gives_back_its_followers_and_is_not_committed_after_its_timeout() {
    let (server, database) = postgres::with_ledger(&[], "create table line (at serial, id int); create sequence tries");
    send(&server, &orders(120));
    let sleep = "select pg_sleep(case when :id <> 60 then 0 when nextval('tries') <= 2 then 60 else 0 end)";
    write(&server, "timeout = '4s'", &["insert into line (id) values (:id)", sleep], SEND);
    let trigger = Running::start(&mut server.command(&["trigger", "run", "trigger.toml", "--until-empty"]));
    until("the slow order has begun", || database.psql("select is_called from tries").unwrap() == "t");
    until("its predecessors have been sent on", || server.queue("shipments")["messages"] == 60);
    until("the trigger holds only that order", || {
        let queue = server.queue("orders");
        queue["locked"].as_u64().unwrap().max(queue["in_doubt"].as_u64().unwrap()) <= 1
    });
    assert_eq!(trigger.finish().code, Some(0));
    let all: Vec<String> = (0..120).map(|id| id.to_string()).collect();
    assert_eq!(database.psql("select id from line order by at").unwrap(), all.join("\n"));
    assert_eq!(shipments(&server), orders(120));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chain_keeps_the_order_over_a_rollback_and_hoards_nothing() {
    let server = with_queues("2");
    send(&server, &orders(60));
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    assert!(handfast.chain("orders", ReceiveOptions::new(), 65).is_err());
    let _reader = handfast.open_exclusive("orders", Duration::ZERO).await.unwrap();
    let mut chain = handfast.chain("orders", ReceiveOptions::new().wait(Duration::from_secs(30)), 8).unwrap();
    for turn in 0..61 {
        let (mut transaction, received) = chain.receive().await.unwrap().unwrap();
        assert_eq!(received[0].abandoned, 0);
        if turn == 20 {
            transaction.rollback(Blame::None).await.unwrap();
            continue;
        }
        transaction.send_with_commit("shipments", Message::bytes(received[0].body.clone()));
        chain.commit(transaction).await.unwrap();
        if turn == 40 {
            until("the idle consumer holds nothing", || server.queue("orders")["locked"] == 0);
        }
    }
    chain.close().await.unwrap();
    assert_eq!(shipments(&server), orders(60));
}

#[tokio::test]
async fn a_chain_with_a_selector_receives_no_other_message() {
    let server = with_queues("2");
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    let labels = ["mine", "other", "other", "other"].repeat(10);
    handfast.send_batch("orders", labels.iter().map(|it| Message::text(*it).label(*it)).collect()).await.unwrap();
    let options = ReceiveOptions::new().selector("JMSType = 'mine'".parse().unwrap());
    let mut chain = handfast.chain("orders", options, 8).unwrap();
    while let Some((transaction, received)) = chain.receive().await.unwrap() {
        assert_eq!(received[0].text().unwrap(), "mine");
        chain.commit(transaction).await.unwrap();
    }
    chain.close().await.unwrap();
    assert_eq!(server.queue("orders")["messages"], 30);
}
