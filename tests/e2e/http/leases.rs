//! The leases of transactions that a receive begins.

use crate::harness::{Server, until};
use crate::http::{HttpResponse, receive, request, request_with};

const RECEIVE: &str = "POST /v1/queues/orders/receive";

fn with_order() -> Server {
    let server = Server::start();
    server.run_all(&["queue create orders --order strict", "send orders lamp"]);
    server
}

fn receive_with(server: &Server, query: &str) -> String {
    let received = request(server, &format!("{RECEIVE}?{query}"), "");
    assert_eq!(received.header("handfast-held"), Some("true"), "{}", received.body);
    received.header("handfast-transaction").unwrap().to_owned()
}

fn renew(server: &Server, id: &str) -> HttpResponse {
    request(server, &format!("POST /v1/transactions/{id}/renew"), "")
}

#[test]
fn the_end_of_a_lease_counts_as_a_disconnect() {
    let server = with_order();
    let id = receive_with(&server, "timeout=1h&lease=100ms");
    assert_eq!(request(&server, &format!("{RECEIVE}?wait=30s"), "").json()["abandoned"], 1);
    until("the renewal is refused", || renew(&server, &id).status == 409);
    assert_eq!(request(&server, &format!("POST /v1/transactions/{id}/commit"), "").refused(409).0, "ROLLED_BACK");
}

#[test]
fn a_renewal_reports_the_rollback_of_an_operator() {
    let server = with_order();
    let id = receive_with(&server, "timeout=1h&lease=1h");
    assert_eq!(renew(&server, &id).status, 204);
    let resolved = request(&server, &format!("POST /v1/transactions/{id}/resolve"), r#"{"decision": "rollback"}"#);
    assert_eq!(resolved.status, 200, "{}", resolved.body);
    assert_eq!(renew(&server, &id).refused(409).0, "ROLLED_BACK");
}

#[test]
fn a_lease_without_an_effect_is_refused() {
    let server = with_order();
    let (_, id) = receive(&server, "orders");
    assert!(renew(&server, &id).refused(400).1.contains("no lease"));
    for name in ["lease", "timeout"] {
        assert!(request(&server, &format!("{RECEIVE}?{name}=0s"), "").refused(400).1.contains(name));
        let own = format!("handfast-transaction: {id}\r\n");
        assert!(request_with(&server, &format!("{RECEIVE}?{name}=5s"), &own, b"").refused(400).1.contains(name));
    }
    assert_eq!(request(&server, &format!("POST /v1/transactions/{id}/commit"), "").status, 200);
}

#[test]
fn q76_a_restarted_consumer_waits_for_the_message_of_its_predecessor() {
    let server = Server::start();
    server.run_all(&["queue create orders", "send orders lamp", "send orders desk"]);
    let recover = |wait| request(&server, &format!("POST /v1/queues/orders/recover?wait={wait}"), "");
    let (_, id) = receive(&server, "orders");
    assert!(recover("300ms").refused(409).1.contains(&id));
    server.run_all(&["queue set orders --order key"]);
    assert_eq!(recover("0s").status, 204);
    server.run_all(&["queue set orders --order queue"]);
    assert_eq!(request(&server, &format!("DELETE /v1/transactions/{id}"), "").status, 200);

    for limit in ["lease=500ms", "timeout=500ms"] {
        assert_eq!(request(&server, &format!("{RECEIVE}?wait=30s&{limit}"), "").json()["body"], "lamp");
        assert_eq!(recover("30s").status, 204);
    }
    assert_eq!(request(&server, &format!("{RECEIVE}?wait=30s"), "").json()["body"], "lamp");
}

#[test]
fn q76_recovery_waits_neither_for_a_living_consumer_nor_for_a_key() {
    let server = Server::start();
    server.run_all(&["queue create orders", "send orders lamp --key ann", "send orders desk"]);
    receive(&server, "orders");
    let received = request(&server, &format!("{RECEIVE}?lease=1h"), "");
    std::thread::scope(|scope| {
        let recovery = scope.spawn(|| request(&server, "POST /v1/queues/orders/recover?wait=30s", ""));
        let id = received.header("handfast-transaction").unwrap();
        until("the recovery has ended", || renew(&server, id).status == 204 && recovery.is_finished());
        assert_eq!(recovery.join().unwrap().status, 204);
    });
}
