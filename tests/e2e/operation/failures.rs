//! What an operator sees of messages that fail, and how a queue is paused and drained.

use std::time::Duration;

use handfast_admin::prelude::*;
use handfast_client::{Blame, Handfast, Message, ReceiveOptions, Rights};
use serde_json::json;

use super::{json, user, with_orders};
use crate::harness::{Server, each, http_get};
use crate::http::request;

const LONG: Duration = Duration::from_secs(600);

async fn fail(handfast: &Handfast, queue: &str, error: &str) {
    let (transaction, _) = handfast.begin_receive(queue, LONG).await.unwrap().unwrap();
    transaction.rollback(Blame::Message { error: error.to_owned() }).await.unwrap();
}

#[tokio::test]
async fn a_retrying_message_shows_its_error_to_those_who_may_peek() {
    let (mut server, handfast) = with_orders(&["tea"]).await;
    server.run(&["queue", "set", "orders", "--retry", "1h"]).ok();
    let (transaction, tea) = handfast.begin_receive("orders", LONG).await.unwrap().unwrap();
    transaction.rollback_for_outage("no kettle").await.unwrap();
    let uncounted = json!({"id": tea.id.to_string(), "last_error": "no kettle", "failures": 1, "next_try_at": null});
    assert_eq!(request(&server, "GET /v1/queues/orders", "").json()["retrying"], uncounted);

    let error = "KeyError: <cup> (at tasks.py:12)";
    fail(&handfast, "orders", error).await;
    for listed in [json(&server, &["peek", "orders"]), request(&server, "GET /v1/queues/orders/messages", "").json()] {
        assert_eq!((&listed[0]["last_error"], &listed[0]["failures"]), (&json!(error), &json!(2)));
        assert!(listed[0]["next_try_at"].as_str() > listed[0]["arrived_at"].as_str(), "{listed}");
    }
    let peeked = server.run(&["peek", "orders"]);
    assert!(peeked.text().trim() == "tea" && peeked.stderr.contains(error), "{}", peeked.stderr);
    for path in ["/queue?name=orders".to_owned(), format!("/message?queue=orders&place={}", tea.place)] {
        let page = http_get(server.address(), &path);
        assert!(page.contains("tasks.py:12") && page.contains("Next try") && !page.contains("<cup>"), "{page}");
    }
    let metrics = http_get(server.address(), "/metrics");
    assert!(metrics.contains("handfast_queue_failures_total{queue=\"orders\"} 2") && !metrics.contains("KeyError"));

    let ann = user(&server, &handfast, "ann").await;
    for (rights, shown) in [(Rights::GET_QUEUE_PROPERTIES, ""), (Rights::PEEK_MESSAGE, error)] {
        handfast.grant(Some("orders"), "ann", rights, Rights::NONE).await.unwrap();
        assert_eq!(ann.queue("orders").await.unwrap().retrying.unwrap().1.error, shown);
    }
    // This moves the message to `orders+later`.
    assert_eq!(handfast.receive("orders", Duration::ZERO).await.unwrap(), None);
    server.restart();
    assert!(server.run(&["queue", "show", "orders"]).ok().contains(error));
}

#[tokio::test]
async fn max_failures_sets_both_limits_and_each_bug_has_its_group_of_dead_letters() {
    let (server, handfast) = with_orders(&["a", "b", "c", "d", "e"]).await;
    let limits = || ["max_attempts", "max_abandoned"].map(|limit| server.queue("orders")[limit].as_u64());
    assert!(server.run(&["queue", "set", "orders", "--max-attempts", "3"]).ok().contains("--max-abandoned 20"));
    request(&server, "PATCH /v1/queues/orders", r#"{"max_attempts": 2, "max_failures": null}"#);
    assert_eq!(limits(), [Some(2), None]);
    server.run(&["queue", "set", "orders", "--max-failures", "1"]).ok();
    assert_eq!(limits(), [Some(1), Some(1)]);

    for (key, line) in [("email", 7), ("price", 7), ("price", 8), ("A-17", 9), ("B-18", 9)] {
        fail(&handfast, "orders", &format!("KeyError: '{key}' (at a.py:{line})")).await;
    }
    let groups = json(&server, &["dead-letter", "groups"]);
    let mut errors: Vec<_> = each(&groups, "error").iter().map(|error| error.replace("KeyError: ", "")).collect();
    errors.sort();
    assert_eq!(errors, ["'#' (at a.py:9)", "'email' (at a.py:7)", "'price' (at a.py:7)", "'price' (at a.py:8)"]);

    // Everyone may peek at `dead-letter`, but sees only some of it.
    let (_transaction, dead) = handfast.begin_receive("dead-letter", LONG).await.unwrap().unwrap();
    handfast.report_stall("dead-letter", "a secret", &[(dead.id, dead.place)], "".into()).await.unwrap();
    assert_eq!(user(&server, &handfast, "ann").await.stalls().await.unwrap(), []);
}

#[tokio::test]
async fn a_paused_queue_and_unmatched_publications_are_shown() {
    let (server, handfast) = with_orders(&["tea"]).await;
    server.run_all(&[
        "queue set orders --closed sends",
        "queue pause orders",
        "queue create news --topic",
        "send news x",
    ]);
    assert_eq!(handfast.receive("orders", Duration::ZERO).await.unwrap(), None);
    assert_eq!(json(&server, &["queue", "list"])[2]["paused"], true);
    assert!(http_get(server.address(), "/").contains("orders is paused"));
    assert_eq!(request(&server, "POST /v1/queues/orders/resume", "").json()["paused"], false);
    assert!(handfast.receive("orders", LONG).await.unwrap().is_some());
    assert_eq!(server.queue("orders")["closed"], "sends");
    crate::harness::until("the topic has dropped it", || server.queue("news")["unmatched"] == 1);
}

#[tokio::test]
async fn a_full_server_drains_in_strict_order_with_bounded_headroom() {
    let server = Server::start_with(&["--max-stored", "1KiB", "--max-body", "4KiB"]);
    server.run_all(&["queue create orders --order strict", "queue create shipments"]);
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    handfast.send_batch("orders", ["a", "b"].map(|text| Message::text(text.repeat(512))).into()).await.unwrap();
    assert!(server.run(&["send", "shipments", "x"]).refused(1).contains("the server is full"));
    assert!(server.run(&["status"]).ok().contains("100% of --max-stored"));
    crate::harness::until("the log has it", || server.log().contains("at least 99% of --max-stored"));
    assert!(server.run(&["receive", "orders", "--key", "a"]).refused(1).contains("strict order"));

    let mut chain = handfast.chain("orders", ReceiveOptions::new().wait(LONG), 8).unwrap();
    for (first, fits) in [(b'a', true), (b'b', false)] {
        let (mut transaction, received) = chain.receive().await.unwrap().unwrap();
        assert_eq!((received[0].body[0], handfast.receive("orders", Duration::ZERO).await.unwrap()), (first, None));
        assert_eq!(transaction.send("shipments", Message::text("x".repeat(4_000))).await.is_ok(), fits);
        if fits {
            chain.commit(transaction).await.unwrap();
        }
    }
}

#[tokio::test]
#[ignore = "nightly: it waits for a minute"]
async fn nightly_the_log_reports_a_held_message_once() {
    let (server, handfast) = with_orders(&["tea"]).await;
    let _held = handfast.begin_receive("orders", LONG).await.unwrap().unwrap();
    tokio::time::sleep(Duration::from_secs(60)).await;
    let log = server.log();
    assert_eq!(log.matches("a consumer of orders has held a message for over 30s").count(), 1, "{log}");
}
