//! Managing queues over HTTP.

use serde_json::json;

use super::with_orders;
use crate::harness::each;
use crate::http::request;

#[tokio::test]
async fn a_queue_is_changed_moved_purged_and_deleted() {
    let (server, _) = with_orders(&["1", "2", "3", "4"]).await;
    let ask = |line: &str, body: &str| request(&server, &line.replacen(' ', " /v1/queues/", 1), body);
    assert_eq!(
        ask("PATCH orders", r#"{"journal_ms": "1d"}"#).json(),
        json!({"queue": "orders", "set": ["journal_ms"]})
    );
    ask("PATCH orders", "{}").refused(400);
    ask("PATCH none", r#"{"max_attempts": 2}"#).refused(404);
    server.run(&["receive", "orders"]).ok();
    assert_eq!(each(&ask("GET orders+journal/messages", "").json(), "body"), ["1"]);
    ask("POST orders/messages?after=1h", "later");
    assert_eq!(each(&ask("GET orders+later/messages", "").json(), "body"), ["later"]);

    ask("PUT other", "");
    let moved = ask("POST orders/move", r#"{"to": "other", "count": 2, "since": "2020-01-01T00:00Z"}"#).json();
    assert_eq!(moved, json!({"queue": "orders", "to": "other", "moved": 2, "held": 0, "scheduled": 1}));
    assert_eq!(server.bodies("other"), ["2", "3"]);
    for body in ["{}", r#"{"to": "other", "count": 0}"#, r#"{"to": "other", "before": "soon"}"#] {
        ask("POST orders/move", body).refused(400);
    }
    assert_eq!(ask("POST other/purge?to-dead-letter=true", "").json()["removed"], 2);
    assert_eq!(ask("POST orders/purge", "").json()["removed"], 2);
    assert_eq!(server.bodies("dead-letter"), ["2", "3"]);

    ask("DELETE orders", "").refused(400);
    assert_eq!(ask("DELETE orders?journal=true", "").json()["deleted"], true);
}
