//! Request options of the REST API: each is either applied or rejected, never ignored.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::write::{GzEncoder, ZlibEncoder};
use handfast_protocol::Timestamp;
use serde_json::{Value, json};

use crate::harness::{Server, until};
use crate::http::{HttpResponse, request, request_with, start};

const SEND: &str = "POST /v1/queues/orders/messages";
const MANY: &str = "content-type: application/vnd.handfast+json\r\n";

fn peek(server: &Server, queue: &str) -> Value {
    request(server, &format!("GET /v1/queues/{queue}/messages"), "").json()
}

fn first_id(sent: &HttpResponse) -> String {
    sent.json()["ids"][0].as_str().unwrap_or_else(|| panic!("{}", sent.body)).to_owned()
}

/// Begins a transaction. Returns its id, and the headers of ours that came with it.
fn begin(server: &Server) -> (String, String) {
    let begun = request(server, "POST /v1/transactions?timeout=10m", "{}");
    let [id, deadline] = ["handfast-transaction", "handfast-deadline"].map(|name| begun.header(name).unwrap());
    (id.to_owned(), format!("handfast-transaction: {id}\r\nhandfast-deadline: {deadline}\r\n"))
}

#[test]
fn a_peek_waits_for_a_message() {
    let server = Server::start().with_queues(&["orders"]);
    let peek = |wait: &str| request(&server, &format!("GET /v1/queues/orders/messages?wait={wait}"), "");
    assert_eq!((peek("10ms").json(), peek("61s").status), (json!([]), 400));
    request(&server, &format!("{SEND}?after=200ms"), "1");
    assert_eq!(peek("60s").json()[0]["body"], "1");
    assert_eq!(server.bodies("orders"), ["1"]);
}

#[test]
fn a_message_is_scheduled_and_cancelled() {
    let server = Server::start().with_queues(&["orders"]);
    let id = first_id(&request(&server, &format!("{SEND}?after=1h"), "1"));
    let due = peek(&server, "orders+later")[0]["deliver_at"].as_str().unwrap().parse::<Timestamp>().unwrap();
    let local = Timestamp(due.0 + 3_600_000).to_string().replace('Z', "+01:00");
    assert_eq!(request(&server, &format!("{SEND}?at={local}"), "2").status, 201);
    assert_eq!(peek(&server, "orders+later")[1]["deliver_at"], due.to_string());
    assert_eq!(server.bodies("orders"), [""; 0]);

    let cancel = format!("DELETE /v1/queues/orders/messages/{id}");
    assert_eq!(request(&server, &cancel, "").json(), json!({"queue": "orders", "cancelled": 1, "id": id}));
    assert_eq!(server.bodies("orders+later"), ["2"]);
    assert_eq!(request(&server, &cancel, "").refused(404).0, "NOT_FOUND");
}

#[test]
fn a_transaction_schedules_and_cancels_with_its_commit() {
    let server = Server::start().with_queues(&["orders"]);
    let cancel = format!(
        "DELETE /v1/queues/orders/messages/{}",
        first_id(&request(&server, &format!("{SEND}?after=1h"), "old"))
    );
    let (id, own) = begin(&server);
    assert_eq!(request_with(&server, &cancel, &own, b"").status, 200);
    let too_late =
        request_with(&server, &format!("POST /v1/transactions/{id}/commit?queue=orders&after=500d"), &own, b"x");
    assert_eq!((too_late.refused(409).0.as_str(), server.bodies("orders+later")), ("ROLLED_BACK", vec!["old".into()]));

    let (id, own) = begin(&server);
    for (line, body) in [
        (cancel, ""),
        (format!("{SEND}?after=1h"), "1"),
        (format!("POST /v1/transactions/{id}/messages?queue=orders&after=2h"), "2"),
    ] {
        let done = request_with(&server, &line, &own, body.as_bytes());
        assert!(done.status < 300, "{line}: {}", done.body);
    }
    assert_eq!(server.bodies("orders+later"), [""; 0], "one is held, and the others are not sent yet");
    let commit = format!("POST /v1/transactions/{id}/commit?queue=orders&after=3h");
    for _ in 0..2 {
        assert_eq!(request_with(&server, &commit, &own, b"3").status, 200);
    }
    assert_eq!(server.bodies("orders+later"), ["1", "2", "3"]);
    assert_eq!(server.bodies("orders"), [""; 0]);
}

#[test]
fn every_route_refuses_what_its_description_does_not_name() {
    let server = Server::start().with_queues(&["orders"]);
    let description = request(&server, "GET /v1/openapi.json", "").json();
    let mut routes = 0;
    for (path, operations) in description["paths"].as_object().unwrap() {
        for (method, operation) in operations.as_object().unwrap() {
            let line =
                format!("{} /v1{}", method.to_uppercase(), path.replace("{queue}", "orders").replace("{id}", "1"));
            let refusal =
                |line: &str, headers, body: &str| request_with(&server, line, headers, body.as_bytes()).refused(400).1;
            assert!(refusal(&format!("{line}?delay=5m"), "", "").contains("delay"), "{line}");
            assert!(refusal(&line, "handfast-delay: 5m\r\n", "").contains("handfast-delay"), "{line}");
            if !["send", "sendInTransaction", "request"].contains(&operation["operationId"].as_str().unwrap()) {
                assert!(refusal(&line, "idempotency-key: a\r\n", "").contains("not deduplicate"), "{line}");
            }
            if operation["requestBody"].is_null() {
                assert!(refusal(&line, "", r#"{"wait": "5s"}"#).contains("not accept a body"), "{line}");
            }
            routes += 1;
        }
    }
    assert!(routes > 20, "{routes}");
    assert_eq!(server.bodies("orders"), [""; 0]);
}

#[test]
fn options_that_repeat_conflict_or_have_no_effect_are_refused() {
    let server = Server::start().with_queues(&["orders"]);
    let ((id, _), (_, other)) = (begin(&server), begin(&server));
    let (send, commit) = (|query: &str| format!("{SEND}{query}"), format!("POST /v1/transactions/{id}/commit"));
    let table = [
        (send("?after=1h&after=2h"), "", "", "repeated"),
        (send("?after=1h&at=2027-01-01T08:00Z"), "", "", "mutually exclusive"),
        (send("?at=2027-01-01T08:00"), "", "", "offset"),
        (send(""), "handfast-after: 1h\r\n", "", "?after="),
        (send(""), "handfast-priority: 1\r\nhandfast-priority: 7\r\n", "", "repeated"),
        (send(""), &format!("{MANY}handfast-label: a\r\n"), r#"[{"body": "1"}]"#, "handfast-label"),
        (send(""), MANY, r#"[{"body": "1", "lable": "a"}]"#, "lable"),
        (send(""), MANY, r#"[{"body": "1", "label": "a", "label": "b"}]"#, "duplicate"),
        (format!("{commit}?after=1h"), "", "", "?queue="),
        (commit.clone(), "handfast-label: a\r\n", "", "?queue="),
        (commit.clone(), &other, "", "different transactions"),
        (commit.clone(), "handfast-deadline: 2099-01-01T00:00Z\r\n", "", "timeout=5m"),
        ("PUT /v1/queues/others".to_owned(), "", r#"{"quota": 1, "quota": 2}"#, "repeated"),
    ];
    for (line, headers, body, cause) in table {
        let (_, detail) = request_with(&server, &line, headers, body.as_bytes()).refused(400);
        assert!(detail.contains(cause), "{line} {headers}: {detail}");
    }
    assert_eq!(request(&server, &commit, "").status, 200, "a refusal leaves the transaction open");
    assert_eq!([server.bodies("orders"), server.bodies("orders+later")].concat(), [""; 0]);
}

#[test]
fn a_message_that_is_sent_again_keeps_every_property() {
    let server = Server::start().with_queues(&["orders"]);
    server.run(&["queue", "create", "copies"]).ok();
    let mut request = b"POST /v1/queues/orders/messages?after=1h HTTP/1.0\r\nhandfast-label: Zo\xEB\r\n".to_vec();
    request.extend(b"handfast-priority: 5\r\nhandfast-ttbr: 1d\r\nhandfast-drop-expired: true\r\nhandfast-correlation-id: \xFF\r\n");
    request.extend(
        b"handfast-response-queue: answers\r\nhandfast-header: shop=north, till=7\r\ncontent-length: 1\r\n\r\n\xFF",
    );
    let mut stream = std::net::TcpStream::connect(server.address()).unwrap();
    stream.write_all(&request).and_then(|()| stream.read_to_end(&mut Vec::new())).unwrap();
    let scheduled = peek(&server, "orders+later")[0].clone();
    assert_eq!(scheduled["label"], "Zo\u{eb}", "Latin-1");
    assert_eq!(scheduled["headers"], json!([{"name": "shop", "value": "north"}, {"name": "till", "value": "7"}]));

    server.run(&["queue", "set", "orders", "--journal", "1h"]).ok();
    server.run_with(&["send", "orders", "--lines"], b"journaled\ndead\n").ok();
    server.run(&["receive", "orders"]).ok();
    server.run(&["queue", "purge", "orders", "--to-dead-letter"]).ok();
    let mut letters = peek(&server, "dead-letter").as_array().unwrap().clone();
    letters.retain(|letter| letter["body"] == "dead");
    let all = json!([peek(&server, "orders+journal")[0], scheduled, letters[0]]).to_string();
    assert_eq!(request_with(&server, "POST /v1/queues/copies/messages", MANY, all.as_bytes()).status, 201);
    assert_eq!(server.bodies("copies"), ["journaled", "dead"]);
    let copy = peek(&server, "copies+later")[0].clone();
    for (member, value) in scheduled.as_object().unwrap() {
        let is_history = ["id", "lookup_id", "place", "sent_at", "arrived_at"].contains(&member.as_str());
        assert!(is_history || copy[member] == *value, "{member}: {copy}");
    }
}

#[test]
fn a_compressed_body_is_decompressed_within_the_limit() {
    let server = Server::start().with_queues(&["orders"]);
    let gzip = |plain: &[u8]| {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(plain).and_then(|()| encoder.finish()).unwrap()
    };
    let mut deflate = ZlibEncoder::new(Vec::new(), Compression::fast());
    deflate.write_all(b"2").unwrap();
    let send =
        |coding: &str, body: &[u8]| request_with(&server, SEND, &format!("content-encoding: {coding}\r\n"), body);
    for (coding, body) in [("GZIP", gzip(b"1")), ("deflate", deflate.finish().unwrap()), ("identity", b"3".to_vec())] {
        assert_eq!(send(coding, &body).status, 201, "{coding}");
    }
    assert!(send("br", b"4").refused(415).1.contains("gzip"));
    assert!(send("gzip", &gzip(b"5")[..12]).refused(400).1.contains("Content-Encoding"));
    send("gzip", &gzip(&vec![0; 5 << 20])).refused(413);
    assert_eq!(server.bodies("orders"), ["1", "2", "3"]);
}

#[test]
fn a_waiting_receive_ends_with_401_when_its_key_is_dropped() {
    let server = Server::start().with_queues(&["orders"]);
    let key = format!("authorization: Bearer {}\r\n", server.add_user(&["shop"]));
    server.run(&["queue", "grant", "orders", "shop", "ReceiveMessage"]).ok();
    let mut waiting = start(&server, "POST /v1/queues/orders/receive?wait=60s", &key, b"");
    until("the receive waits", || server.queue("orders")["waiting_receives"] == 1);
    let users = server.run(&["user", "list", "--output", "json"]).json();
    let shop = users.as_array().unwrap().iter().find(|user| user["name"] == "shop").unwrap();
    server.run(&["user", "drop-key", "shop", shop["keys"][0]["id"].as_str().unwrap()]).done();
    let mut response = String::new();
    waiting.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 401") && response.contains("no longer valid"), "{response}");
}
