//! What the server does for workers and their tests: delays on request, limits, and the routes of fixtures.

use std::time::Duration;

use handfast_client::{Handfast, Message, ReceiveOptions};
use serde_json::json;

use super::{json, with_orders};
use crate::harness::Server;
use crate::http::{receive, request, request_with};

const LONG: Duration = Duration::from_secs(600);

#[tokio::test]
async fn a_postponed_message_keeps_its_order_and_its_delay_over_a_kill() {
    let (mut server, _) = with_orders(&[]).await;
    server.run(&["queue", "set", "orders", "--order", "strict", "--max-failures", "1"]).ok();
    for body in ["first", "second"] {
        server.run(&["send", "orders", body]).ok();
    }
    let rollback = format!("DELETE /v1/transactions/{}", receive(&server, "orders").1);
    for bad in [r#""soon""#, r#""366d""#, r#""1h", "blame": "message""#] {
        let (_, text) = request(&server, &rollback, &format!(r#"{{"retry_after": {bad}}}"#)).refused(400);
        assert!(text.contains("retry_after"), "{text}");
    }
    assert_eq!(request(&server, &rollback, r#"{"retry_after": "1h"}"#).status, 200);
    let shown = &json(&server, &["peek", "orders"])[0];
    assert!(shown["failures"] == 0 && shown["next_try_at"].is_string(), "{shown}");

    server.restart();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    assert_eq!(handfast.receive("orders", Duration::ZERO).await.unwrap(), None);
    assert_eq!(json(&server, &["queue", "retry", "orders"]), json!({"queue": "orders", "retried": 1}));
    let first = handfast.receive("orders", LONG).await.unwrap().unwrap();
    assert_eq!((&first.body[..], first.attempts, first.abandoned), (&b"first"[..], 0, 0));
}

#[tokio::test]
async fn more_postponed_messages_than_a_window_holds_delay_no_other() {
    let (server, handfast) = with_orders(&["one more"]).await;
    server.run(&["queue", "set", "orders", "--order", "key"]).ok();
    for _ in 0..3 {
        handfast.send_batch("orders", vec![Message::text("poll"); 500]).await.unwrap();
        let options = ReceiveOptions::new().max(500).wait(LONG);
        let (transaction, _) = handfast.begin_receive_with("orders", options).await.unwrap().unwrap();
        transaction.retry_after(Duration::from_secs(59)).await.unwrap();
    }
    assert_eq!(handfast.receive("orders", LONG).await.unwrap().unwrap().deliveries(), 0);
    assert_eq!(request(&server, "POST /v1/queues/orders/retry", "").json()["retried"], 1500);
    assert_eq!(server.queue("orders")["messages"], 1500);
    let (_, batch) =
        handfast.begin_receive_with("orders", ReceiveOptions::new().max(9).wait(LONG)).await.unwrap().unwrap();
    assert_eq!(batch.len(), 1, "one message would postpone its batch for ever");
}

#[tokio::test]
async fn prefetching_passes_neither_limit() {
    for limit in [["--max-active", "1"], ["--max-rate", "1/h"]] {
        let (server, handfast) = with_orders(&["order"; 20]).await;
        let mut chain = handfast.chain("orders", ReceiveOptions::new().wait(LONG), 8).unwrap();
        server.run(&["queue", "set", "orders", limit[0], limit[1]]).ok();
        for _ in 0..if limit[0] == "--max-active" { 10 } else { 0 } {
            let (transaction, _) = chain.receive().await.unwrap().unwrap();
            chain.commit(transaction).await.unwrap();
        }
        let _held = chain.receive().await.unwrap().unwrap();
        assert_eq!(handfast.receive("orders", Duration::from_millis(50)).await.unwrap(), None);
        assert_eq!(server.queue("orders")["locked"], 1);
        assert_eq!(
            request(&server, "PATCH /v1/queues/orders", r#"{"max_rate": null, "max_active": null}"#).status,
            200
        );
        assert!(handfast.receive("orders", LONG).await.unwrap().is_some());
    }
}

#[tokio::test]
async fn a_file_of_definitions_leaves_a_queue_paused() {
    let (server, handfast) = with_orders(&[]).await;
    handfast.set_paused("orders", true).await.unwrap();
    request(&server, "POST /v1/definitions", "queues = { orders.label = 'new', other = {} }");
    let queue = server.queue("orders");
    assert!(queue["paused"] == true && queue["label"] == "new", "{queue}");
}

const PRODUCTION: &str = r#"
users.shop = {}
remotes.berlin.url = "https://127.0.0.1:1"
resources.shop = { kind = "sqlite-marker", address = "/missing/shop.db" }
queues.failed = {}
queues.orders = { dead-letter = "failed", max-rate = "1/h", owner = "shop" }
queues.events.topic = true
subscriptions = [{ topic = "events", queue = "orders" }]
"#;

#[test]
fn only_a_server_for_tests_can_be_reset_and_settled() {
    request(&Server::start(), "POST /v1/test/reset", "").refused(404);
    let (server, directory) = (Server::start_with(&["--for-tests"]), tempfile::tempdir().unwrap());
    let database = directory.path().join("shop.db");
    std::fs::write(&database, "").unwrap();
    for _ in 0..2 {
        let shop = format!("resources.shop = {{ kind = 'sqlite-marker', address = '{}' }}", database.display());
        assert_eq!(request(&server, "POST /v1/definitions", &shop).status, 200);
        let defined = request(&server, "POST /v1/test/definitions", PRODUCTION);
        assert_eq!(defined.status, 204, "{}", defined.body);
        server.run(&["send", "orders@berlin", "away"]);
        assert_eq!(server.queue("orders@berlin")["messages"], 1);
        server.run(&["send", "orders", "scheduled", "--after", "1h"]).ok();
        request_with(&server, "POST /v1/queues/events/messages", "idempotency-key: one\r\n", b"tea");
        let rollback = format!("DELETE /v1/transactions/{}", receive(&server, "orders").1);
        request(&server, &rollback, r#"{"retry_after": "1h"}"#);
        let settled = request(&server, "POST /v1/test/settle", r#"{"queues": ["orders"]}"#);
        assert_eq!(settled.json(), json!({"messages": 1, "deliveries": 1}));
        request(&server, "POST /v1/test/settle", r#"{"queues": ["orders"]}"#);
        assert_eq!(receive(&server, "orders").0, "tea");

        let reset = request(&server, "POST /v1/test/reset", "");
        assert_eq!(reset.status, 204, "{}", reset.body);
        assert_eq!(json(&server, &["resource", "list"]), json!([]));
    }
}
