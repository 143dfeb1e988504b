//! Connections, the messages that they hold, and the overview.

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use handfast_admin::ConnectionFilter;
use handfast_admin::prelude::*;
use handfast_client::{CommitOutcome, Handfast, RefusalCode, Rights, Xid};
use serde_json::json;

use super::{code, json, user, with_orders};
use crate::cli::metrics::assert_has;
use crate::harness::session::Session;
use crate::harness::{Running, Server, each, http_get, until};
use crate::http::{request, request_with};

const LONG: Duration = Duration::from_secs(600);

#[tokio::test]
async fn a_consumer_that_hangs_is_found_and_closing_it_releases_its_message() {
    let (server, consumer) = with_orders(&["first"]).await;
    let (transaction, _) = consumer.begin_receive("orders", LONG).await.unwrap().unwrap();
    let id = transaction.id().to_string();
    let waiting = Running::start(&mut server.command(&["receive", "orders", "--wait", "10m", "--output", "json"]));
    until("the second consumer waits", || server.queue("orders")["waiting_receives"] == 1);

    let listed = json(&server, &["connection", "list", "--queue", "orders"]);
    let [holds, waits] = &listed.as_array().unwrap()[..] else { panic!("{listed:#}") };
    let counts = ["waiting_receives", "open_transactions", "held_messages"];
    assert_eq!([holds, waits].map(|it| counts.map(|count| it[count].as_u64().unwrap())), [[0, 1, 1], [1, 1, 0]]);
    let client = format!("handfast-client {} (handfast, pid {})", env!("CARGO_PKG_VERSION"), waiting.pid());
    assert_eq!((&waits["client"], &waits["protocol"]), (&json!(client), &json!("handfast")));
    let consumes = json!([{"queue": "orders", "waiting_receives": 0, "held_messages": 1, "exclusive": false}]);
    assert_eq!((&holds["queues"], each(&holds["transactions"], "id")), (&consumes, vec![id.as_str()]));

    let connection = holds["id"].as_str().unwrap();
    assert_eq!(json(&server, &["connection", "show", connection]), *holds);
    assert_eq!(each(&json(&server, &["connection", "list", "--held-for", "0s"]), "id"), [connection]);
    assert_eq!(json(&server, &["connection", "list", "--held-for", "1h"]), json!([]));
    assert_eq!(consumer.connections(ConnectionFilter::new().near_timeout()).await.unwrap().total, 0);
    let held = json(&server, &["queue", "held", "orders"]);
    let expected = [("label", "first"), ("state", "active"), ("transaction", &id), ("connection", connection)];
    expected.iter().for_each(|(field, value)| assert_eq!(each(&held, field), [*value]));
    assert_eq!((&held[0]["since"], &held[0]["client"]), (&holds["held_since"], &holds["client"]));
    until("the metric counts the time", || {
        !http_get(server.address(), "/metrics").contains("\nhandfast_locked_oldest_seconds 0\n")
    });

    server.run(&["connection", "close", connection]).ok();
    let received = waiting.finish().json();
    assert_eq!(
        [&received[0]["body"], &received[0]["attempts"], &received[0]["abandoned"]],
        [&json!("first"), &json!(0), &json!(0)]
    );
    assert!(matches!(transaction.commit().await, CommitOutcome::RolledBack { .. }));
    assert!(server.run(&["connection", "close", connection]).refused(1).contains("there is no open connection"));
    assert_eq!(each(&json(&server, &["audit", "--action", "connection.close"]), "object"), [connection]);
    assert!(server.run(&["connection", "show", "seven"]).refused(1).contains("is not the id of a connection"));
    assert_has(&http_get(server.address(), "/metrics"), &["handfast_locked_oldest_seconds 0"]);
}

#[tokio::test]
async fn a_transaction_that_waits_for_its_first_message_is_not_open() {
    let (_server, handfast) = with_orders(&[]).await;
    let listed = async {
        loop {
            let page = handfast.connections(ConnectionFilter::new().queue("orders")).await.unwrap();
            if let Some(consumer) = page.connections.into_iter().next() {
                return consumer;
            }
        }
    };
    let consumer = tokio::select! {
        consumer = listed => consumer,
        _ = handfast.begin_receive("orders", LONG) => panic!("the queue is empty"),
    };
    assert_eq!((consumer.waiting_receives, consumer.open_transactions), (1, 0));
}

#[tokio::test]
async fn an_http_transaction_is_a_connection() {
    let (server, _idle) = with_orders(&["first", "second"]).await;
    let receive = || request_with(&server, "POST /v1/queues/orders/receive", "user-agent: till/7\r\n", b"");
    let transaction = receive().header("handfast-transaction").unwrap().to_owned();
    receive();

    let first = request(&server, "GET /v1/connections?queue=orders&limit=1", "");
    let connection = &first.json()[0];
    assert_eq!([&connection["protocol"], &connection["client"]], ["http", "till/7"]);
    assert!(connection["address"].as_str().unwrap().starts_with("127.0.0.1:"), "{connection}");
    let id = connection["id"].as_str().unwrap();
    let next = format!("?after={id}&limit=1&queue=orders");
    assert_eq!(first.header("link").unwrap(), format!("<{next}>; rel=\"next\""));
    let second = request(&server, &format!("GET /v1/connections{next}"), "");
    assert!(second.header("link").is_none() && second.json()[0]["id"] != id, "{}", second.body);
    assert_eq!(each(&request(&server, "GET /v1/queues/orders/held?limit=1", "").json(), "connection"), [id]);
    assert_eq!(each(&request(&server, "GET /v1/queues/orders/held?after=3.1", "").json(), "label"), ["second"]);

    assert_eq!(request(&server, &format!("DELETE /v1/connections/{id}"), "").json()["closed"], true);
    assert_eq!(server.bodies("orders"), ["first"]);
    let commit = request(&server, &format!("POST /v1/transactions/{transaction}/commit"), "");
    assert_eq!(commit.refused(409).0, "ROLLED_BACK");
    request(&server, &format!("GET /v1/connections/{id}"), "").refused(404);
    request(&server, "GET /v1/connections?user=nobody", "").refused(404);
    request(&server, "GET /v1/connections?after=x", "").refused(400);
}

#[tokio::test]
async fn a_prepared_branch_is_named_and_outlives_its_connection() {
    let (mut server, handfast) = with_orders(&["by xa", "by a database"]).await;
    let xid: Xid = "7:01:02".parse().unwrap();
    let mut branch = handfast.start_branch(&xid, LONG).await.unwrap();
    branch.receive("orders").await.unwrap();
    let own = &handfast.connections(ConnectionFilter::new().queue("orders")).await.unwrap().connections[0];
    assert_eq!((own.is_current, own.transactions[0].id.as_str()), (true, "7:01:02"));
    branch.end().await.unwrap();
    handfast.prepare_branch(&xid).await.unwrap();
    server.run(&["resource", "add", "ledger", "--sqlite", "ledger.db"]).done();
    until("it is attached", || json(&server, &["resource", "list"])[0]["attached"] == true);
    let (_session, delegated) = Session::at_commit_point(server.url()).await;

    let held = json(&server, &["queue", "held", "orders"]);
    assert_eq!((each(&held, "state"), each(&held, "transaction")), (vec!["prepared"; 2], vec!["7:01:02", &delegated]));
    assert_eq!((&held[0]["connection"], &held[1]["client"]), (&json!(null), &json!("a test")));
    assert_eq!(each(&json(&server, &["connection", "list", "--held-for", "0s"]), "protocol"), ["grpc"]);

    handfast.close_connection(&own.id).await.unwrap();
    server.restart();
    assert_eq!(json(&server, &["queue", "held", "orders"])[0], held[0]);
    // The new process gives the number of the old connection to another one.
    let others = [Handfast::connect(&server.url()).await.unwrap(), Handfast::connect(&server.url()).await.unwrap()];
    let open = others[0].connections(ConnectionFilter::new()).await.unwrap().connections.pop().unwrap().id;
    let of_old_epoch = format!("{}-{}", own.id.split_once('-').unwrap().0, open.split_once('-').unwrap().1);
    assert_eq!(code(others[0].close_connection(&of_old_epoch).await), Some(RefusalCode::NotFound));
}

#[tokio::test]
async fn a_user_without_the_permission_learns_nothing_about_others() {
    let (server, administrator) = with_orders(&["of ann", "of bob"]).await;
    let (ann, bob) = (user(&server, &administrator, "ann").await, user(&server, &administrator, "bob").await);
    for name in ["ann", "bob"] {
        administrator.grant(Some("orders"), name, Rights::RECEIVE_MESSAGE, Rights::NONE).await.unwrap();
    }
    let _holding = [ann.begin_receive("orders", LONG).await.unwrap(), bob.begin_receive("orders", LONG).await.unwrap()];
    let holders = async || {
        let held = bob.held_messages("orders", None, 10).await.unwrap().messages;
        Vec::from_iter(held.into_iter().map(|held| (held.user, held.connection.is_some())))
    };
    let of_ann = ConnectionFilter::new().user("ann");
    let id = administrator.connections(of_ann.clone()).await.unwrap().connections.remove(0).id;

    assert_eq!(holders().await, [(None, false), (Some("bob".to_owned()), true)]);
    for filter in [ConnectionFilter::new(), of_ann.clone(), ConnectionFilter::new().user("nobody")] {
        assert_eq!(code(bob.connections(filter).await), Some(RefusalCode::AccessDenied));
    }
    for id in [id.as_str(), "9-999"] {
        assert_eq!(code(bob.connection(id).await), Some(RefusalCode::AccessDenied));
    }
    administrator.grant(None, "bob", Rights::GET_PROPERTIES | Rights::SET_PROPERTIES, Rights::NONE).await.unwrap();
    assert_eq!(holders().await[0], (Some("ann".to_owned()), true));
    assert_eq!(bob.connections(of_ann).await.unwrap().total, 1);
    assert_eq!(code(bob.close_connection(&id).await), Some(RefusalCode::AccessDenied));
}

#[test]
fn the_status_begins_with_the_overview_also_on_a_coordinator() {
    let server = Server::start_coordinator();
    let status = request(&server, "GET /v1/status", "").json();
    assert_eq!(status["version"], env!("CARGO_PKG_VERSION"));
    assert!(status["name"].as_str().is_some_and(|name| !name.is_empty()) && status["uptime_seconds"].is_u64());
    for (used, limit) in [
        ("memory_bytes", "memory_limit_bytes"),
        ("disk_bytes", "disk_limit_bytes"),
        ("connections", "connections_limit"),
    ] {
        assert!((1..=status[limit].as_u64().unwrap()).contains(&status[used].as_u64().unwrap()), "{used}: {status}");
    }
    let text = server.run(&["status"]);
    let first = Vec::from_iter(text.ok().lines().take(7).filter_map(|line| line.split(' ').next()));
    assert_eq!(first, ["status", "name", "version", "uptime", "disk", "memory", "connections"]);
    let listed = request(&server, "GET /v1/connections", "").json();
    assert!(listed.as_array().unwrap().iter().any(|connection| connection["current"] == true), "{listed}");
    assert!(server.run(&["queue", "held", "orders"]).refused(1).contains("has no queues"));
}

#[test]
fn a_connection_of_msmq_is_logged_with_the_remedy() {
    let server = Server::start();
    let mut stream = TcpStream::connect(server.address()).unwrap();
    stream.write_all(b"\x10\0\x0b\0LIOR\x3c\x02\0\0").unwrap();
    until("the server names the bridge", || server.log().contains("run handfast-bridge on that machine"));
}
