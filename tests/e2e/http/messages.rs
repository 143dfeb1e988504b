//! The REST API's queue, message and transaction routes.

use serde_json::json;

use crate::harness::{Server, until};
use crate::http::{HttpResponse, receive, request, request_with, start};

#[test]
fn queues_are_made_filled_and_read() {
    let server = Server::start();
    let made = request(
        &server,
        "PUT /v1/queues/Gr%C3%BC%C3%9Fe%20a",
        r#"{"max_attempts": 3, "quota": "1MiB", "ttbr_ms": 90000}"#,
    );
    assert_eq!((made.status, made.json()), (201, json!({"queue": "Grüße a", "created": true})));
    let shown = request(&server, "GET /v1/queues/Gr%C3%BC%C3%9Fe%20a", "").json();
    assert_eq!(shown, server.queue("Grüße a"), "one contract");
    assert_eq!(
        (&shown["max_attempts"], &shown["quota"], &shown["ttbr_ms"]),
        (&json!(3), &json!(1 << 20), &json!(90_000))
    );
    request(&server, "PUT /v1/queues/orders", "");
    let first = request(&server, "GET /v1/queues?limit=2", "");
    let next = first.header("link").unwrap().strip_prefix('<').unwrap().split_once('>').unwrap().0.to_owned();
    let rest = request(&server, &format!("GET /v1/queues{next}"), "");
    let names = |page: &HttpResponse| {
        page.json().as_array().unwrap().iter().map(|queue| queue["name"].clone()).collect::<Vec<_>>()
    };
    assert_eq!([names(&first), names(&rest)].concat(), ["dead-letter", "Grüße a", "orders"]);
    assert_eq!(rest.header("link"), None);

    let headers =
        "content-type: text/plain\r\nhandfast-label: für Ann\r\nhandfast-priority: 7\r\nhandfast-header: Trace=a=b\r\n";
    let sent = request_with(&server, "POST /v1/queues/orders/messages", headers, b"{\"id\": 1}");
    assert_eq!((sent.status, &sent.json()["sent"]), (201, &json!(1)));
    let many = r#"[{"body": "2"}, {"body": "/w==", "body_encoding": "base64"}]"#;
    let kind = "content-type: application/vnd.handfast+json; charset=utf-8\r\n";
    assert_eq!(request_with(&server, "POST /v1/queues/orders/messages", kind, many.as_bytes()).json()["sent"], 2);
    let peeked = request(&server, "GET /v1/queues/orders/messages", "");
    assert_eq!(peeked.json(), server.run(&["peek", "orders", "--output", "json"]).json(), "one contract");
    let message = &peeked.json()[0];
    assert_eq!((&message["label"], &message["priority"]), (&json!("für Ann"), &json!(7)));
    assert_eq!(message["headers"], json!([{"name": "Trace", "value": "a=b"}]));
    let first = request(&server, "GET /v1/queues/orders/messages?limit=1", "");
    let next = first.header("link").unwrap().strip_prefix('<').unwrap().split_once('>').unwrap().0.to_owned();
    assert_eq!(request(&server, &format!("GET /v1/queues/orders/messages{next}"), "").json()[0]["body"], "2");

    assert_eq!(request(&server, "DELETE /v1/queues/orders?discard=true", "").json()["deleted"], true);
    assert_eq!(request(&server, "GET /v1/queues/orders", "").refused(404).0, "QUEUE_NOT_FOUND");
}

#[test]
fn a_message_moves_on_in_one_transaction() {
    let server = Server::start();
    for queue in ["orders", "shipments"] {
        assert_eq!(request(&server, &format!("PUT /v1/queues/{queue}"), "").status, 201);
    }
    assert_eq!(request(&server, "POST /v1/queues/orders/receive", "").status, 204);
    request(&server, "POST /v1/queues/orders/messages", "1");
    let (body, id) = receive(&server, "orders");
    assert_eq!((body.as_str(), server.bodies("orders")), ("1", vec![]));
    assert_eq!(request(&server, &format!("GET /v1/transactions/{id}"), "").json()["outcome"], "undecided");
    request(&server, &format!("POST /v1/transactions/{id}/messages?queue=shipments"), "ship it");
    assert_eq!(server.bodies("shipments"), [""; 0]);
    let commit = format!("POST /v1/transactions/{id}/commit?queue=shipments");
    for _ in 0..2 {
        let committed = request(&server, &commit, "and bill it");
        let outcome = json!({"gtrid": id, "outcome": "committed", "reason": ""});
        assert_eq!((committed.status, committed.json()), (200, outcome), "P5: a repeated commit sends nothing");
    }
    assert_eq!(server.bodies("shipments"), ["ship it", "and bill it"]);
    assert_eq!(request(&server, &format!("DELETE /v1/transactions/{id}"), "").refused(409).0, "TRANSACTION_NOT_ACTIVE");

    request(&server, "POST /v1/queues/orders/messages", "2");
    let (_, id) = receive(&server, "orders");
    let blame = r#"{"blame": "message", "error": "no such customer"}"#;
    assert_eq!(request(&server, &format!("DELETE /v1/transactions/{id}"), blame).json()["outcome"], "rolled back");
    // A failed message comes back after a moment.
    until("the message is back", || server.bodies("orders") == ["2"]);
    let back = request(&server, "GET /v1/queues/orders/messages", "").json();
    assert_eq!(back[0]["attempts"], 1, "P22");
    assert_eq!(request(&server, &format!("POST /v1/transactions/{id}/commit"), "").refused(409).0, "ROLLED_BACK");

    let id = request(&server, "POST /v1/queues/orders/receive?wait=20s", "")
        .header("handfast-transaction")
        .unwrap()
        .to_owned();
    request(&server, &format!("DELETE /v1/transactions/{id}"), r#"{"blame": "unknown", "error": "KeyError"}"#);
    until("the message is back", || server.bodies("orders") == ["2"]);
    let back = request(&server, "GET /v1/queues/orders/messages", "").json();
    assert_eq!([&back[0]["attempts"], &back[0]["abandoned"]], [1, 1], "P103");
}

#[test]
fn p170_the_server_decides_the_blame_from_the_causes() {
    let server = Server::start().with_queues(&["orders"]);
    let ledger = server.path("ledger.db");
    std::fs::write(&ledger, "").unwrap();
    server.run(&["resource", "add", "ledger", "--sqlite", ledger.to_str().unwrap()]).done();
    server.run(&["send", "orders", "1"]).ok();
    for (number, message, blame, attempts) in [("1", "no such table: a", "outage", 0), ("2067", "", "message", 1)] {
        let received = request(&server, "POST /v1/queues/orders/receive?wait=20s", "");
        let rollback = format!("DELETE /v1/transactions/{}", received.header("handfast-transaction").unwrap());
        assert_eq!(request(&server, &rollback, r#"{"causes": [{"code": "1"}]}"#).status, 400);
        let body = json!({"causes": [{"resource": "ledger", "number": number, "message": message}]});
        assert_eq!(request(&server, &rollback, &body.to_string()).json()["blame"], blame);
        until("the message is back", || server.bodies("orders") == ["1"]);
        let back = request(&server, "GET /v1/queues/orders/messages", "").json();
        assert_eq!([&back[0]["attempts"], &back[0]["abandoned"]], [attempts, 0]);
    }
}

#[test]
fn p227_a_message_waits_for_a_missing_queue() {
    let server = Server::start().with_queues(&["orders"]);
    server.run_all(&["queue set orders --max-abandoned 1", "send orders 1"]);
    let received = request(&server, "POST /v1/queues/orders/receive", "");
    let id = received.header("handfast-transaction").unwrap();
    request(&server, &format!("POST /v1/transactions/{id}/messages?queue=receipts"), "1").refused(404);
    let ended = request(&server, &format!("DELETE /v1/transactions/{id}"), r#"{"blame": "unknown", "error": "404"}"#);
    assert_eq!((&ended.json()["blame"], &ended.json()["delayed"]), (&json!("outage"), &json!(true)));
    assert_eq!(server.bodies("orders"), ["1"]);
}

#[test]
fn an_unfinished_transaction_is_rolled_back() {
    let mut server = Server::start().with_queues(&["orders"]);
    server.run(&["send", "orders", "1"]).ok();
    let begun = request(&server, "POST /v1/transactions?timeout=1s", "");
    let (id, ends) = (begun.header("handfast-transaction").unwrap(), begun.header("handfast-deadline").unwrap());
    let own = format!("handfast-transaction: {id}\r\n");
    assert_eq!(request_with(&server, "POST /v1/queues/orders/receive", &own, b"").json()["body"], "1");
    until("the message is back", || server.bodies("orders") == ["1"]);
    assert_eq!(request(&server, "GET /v1/queues/orders/messages", "").json()[0]["abandoned"], 1, "P103");
    let sessions = || server.run(&["status", "--output", "json"]).json()["gauges"][0]["value"].clone();
    until("its session has ended", || sessions() == 1);
    let (code, detail) = request(&server, &format!("POST /v1/transactions/{id}/commit"), "").refused(409);
    assert!(code == "ROLLED_BACK" && detail.contains(ends), "{detail}");

    let (_, id) = receive(&server, "orders");
    server.restart();
    let (code, detail) = request(&server, &format!("POST /v1/transactions/{id}/commit"), "").refused(409);
    assert!(code == "ROLLED_BACK" && detail.contains("rolled back"), "{detail}");
    assert_eq!(server.bodies("orders"), ["1"]);
}

#[test]
fn a_client_that_hangs_up_leaves_no_receive() {
    let server = Server::start().with_queues(&["orders"]);
    let waiting = || server.queue("orders")["waiting_receives"].clone();
    let stream = start(&server, "POST /v1/queues/orders/receive?wait=60s", "", b"");
    until("the receive waits", || waiting() == 1);
    drop(stream);
    until("the receive has gone", || waiting() == 0);
    server.run(&["send", "orders", "1"]).ok();
    assert_eq!(server.run(&["receive", "orders"]).ok(), "1\n");
}

#[test]
fn an_idempotency_key_deduplicates_sends() {
    let server = Server::start().with_queues(&["orders"]);
    let send = |key: &str, body: &str| {
        let key = format!("idempotency-key: {key}\r\n");
        request_with(&server, "POST /v1/queues/orders/messages", &key, body.as_bytes())
    };
    let first = send("a", "1");
    let again = send("\"a\"", "1");
    assert_eq!((first.status, first.json()), (again.status, again.json()));
    assert_eq!(send("a", "2").refused(422).0, "ID_USED");
    assert_eq!(send("b", "1").status, 201);
    assert_eq!(server.bodies("orders"), ["1", "1"]);
}

#[test]
fn an_idempotency_key_in_a_transaction_covers_topics_and_remotes() {
    let (server, berlin) = (Server::start().with_queues(&["copies"]), Server::start().with_queues(&["orders"]));
    server.run_all(&[
        "queue create news --topic",
        "subscribe news copies",
        &format!("remote add berlin {}", berlin.url()),
    ]);
    let open = ["equal", "equal", "different"].map(|body| {
        let begun = request(&server, "POST /v1/transactions?timeout=10m", "");
        let id = begun.header("handfast-transaction").unwrap().to_owned();
        for queue in ["news", "orders@berlin"] {
            let headers = format!("handfast-transaction: {id}\r\nidempotency-key: {queue}\r\n");
            let send = |line: String| request_with(&server, &line, &headers, body.as_bytes());
            let first = send(format!("POST /v1/queues/{queue}/messages"));
            let again = send(format!("POST /v1/transactions/{id}/messages?queue={queue}"));
            assert_eq!((first.status, first.json()), (201, again.json()));
        }
        id
    });
    for id in open {
        assert_eq!(request(&server, &format!("POST /v1/transactions/{id}/commit"), "").status, 200);
    }
    for letter in server.arrived("dead-letter", 2) {
        server.run(&["dead-letter", "return", letter["id"].as_str().unwrap()]).done();
    }
    for (server, queue) in [(&server, "copies"), (&berlin, "orders")] {
        server.arrived(queue, 2);
        assert_eq!(server.bodies(queue), ["equal", "different"]);
    }
}

#[test]
fn a_message_gets_the_trace_context_of_its_request_which_deduplication_ignores() {
    let server = Server::start().with_queues(&["orders"]);
    let parent = |span: char| format!("00-{}-{}-01", "a".repeat(32), span.to_string().repeat(16));
    for span in ['1', '2', 'x'] {
        let headers = format!("idempotency-key: a\r\ntraceparent: {}\r\ntracestate: shop=7\r\n", parent(span));
        assert_eq!(request_with(&server, "POST /v1/queues/orders/messages", &headers, b"1").status, 201);
    }
    let stored = server.run_line("peek orders --output json").json().to_string();
    assert!(stored.contains(&parent('1')) && stored.contains("shop=7"), "{stored}");
    assert_eq!(server.bodies("orders"), ["1"]);
}

#[test]
fn bad_input_is_refused_in_plain_words() {
    let server = Server::start().with_queues(&["orders"]);
    let table = [
        ("POST /v1/queues/orders/receive?wait=soon", "", 400, "such as 200ms, 5s, 2m or 1h"),
        ("POST /v1/queues/orders/receive?wait=61s", "", 400, "wait=60s"),
        ("POST /v1/queues/orders/receive?wiat=5s", "", 400, "wiat"),
        ("GET /v1/queues/orders/messages?limit=0", "", 400, "limit=100"),
        ("GET /v1/queues/orders/messages?after=x", "", 400, "Link"),
        ("PUT /v1/queues/orders", "", 409, "exists"),
        ("PUT /v1/queues/others", r#"{"size": 1}"#, 400, "max_attempts"),
        ("PUT /v1/queues/others", "max_attempts=1", 400, r#"{"max_failures": 3"#),
        ("GET /v1/queues/%FF", "", 400, "UTF-8"),
        ("POST /v1/queues/others/messages", "1", 404, "others does not exist"),
        ("POST /v1/transactions/7/commit", "", 400, "COORDINATOR-INCARNATION-EPOCH-SEQUENCE"),
        ("POST /v1/transactions?timeout=0s", "", 400, "timeout=5m"),
        ("GET /v1/nothing", "", 404, "docs/guides/http.md"),
        ("GET /v1", "", 404, "docs/guides/http.md"),
        ("GET /v1/", "", 404, "docs/guides/http.md"),
        ("POST /v1/queues/orders", "", 405, "Allow"),
    ];
    for (line, body, status, text) in table {
        let (_, detail) = request(&server, line, body).refused(status);
        assert!(detail.contains(text), "{line}: {detail}");
    }
    let (code, detail) = request(&server, "POST /v1/queues/orders/messages", &"x".repeat(5 << 20)).refused(413);
    assert!(code == "TOO_LARGE" && detail.contains("--max-body"), "{detail}");
    let send = "POST /v1/queues/orders/messages";
    let (_, detail) = request_with(&server, send, "idempotency-key: \r\n", b"1").refused(400);
    assert!(detail.contains("order-17"), "{detail}");
    let (_, detail) = request_with(&server, "POST /v1/transactions", "idempotency-key: a\r\n", b"").refused(400);
    assert!(detail.contains("not deduplicate"), "{detail}");
    let (_, detail) = request_with(&server, send, "handfast-lable: a\r\n", b"1").refused(400);
    assert!(detail.contains("Handfast-Label"), "{detail}");
    let (code, detail) = request_with(&server, send, "origin: https://evil.example\r\n", b"1").refused(403);
    assert!(code == "ACCESS_DENIED" && detail.contains("cross-origin requests"), "S2: {detail}");
    request_with(&server, "GET /v1/queues", "host: rebound.example\r\n", b"").refused(403);
    assert_eq!(server.bodies("orders"), [""; 0]);
}

#[test]
fn requests_use_the_permissions_of_the_caller() {
    let server = Server::start();
    let key = |name: &str| format!("authorization: Bearer {}\r\n", server.add_user(&[name]));
    let (ann, shop) = (key("ann"), key("shop"));
    let (_, detail) = request(&server, "GET /v1/queues", "").refused(401);
    assert!(detail.contains("handfast user add NAME"), "{detail}");
    assert_eq!(request_with(&server, "PUT /v1/queues/orders", &ann, b"").status, 201);
    let send = "POST /v1/queues/orders/messages";
    assert_eq!(request_with(&server, send, &shop, b"1").refused(404).0, "QUEUE_NOT_FOUND", "S7");
    assert_eq!(request_with(&server, "GET /v1/queues", &shop, b"").json(), json!([]));
    server.run(&["queue", "grant", "orders", "shop", "WriteMessage"]).ok();
    assert_eq!(request_with(&server, send, &shop, b"1").status, 201);
    let (_, detail) = request_with(&server, "POST /v1/queues/orders/receive", &shop, b"").refused(403);
    assert!(detail.contains("ReceiveMessage is missing"), "{detail}");

    let received = request_with(&server, "POST /v1/queues/orders/receive", &ann, b"");
    let id = received.header("handfast-transaction").unwrap();
    for line in [format!("POST /v1/transactions/{id}/commit"), format!("DELETE /v1/transactions/{id}")] {
        assert_eq!(request_with(&server, &line, &shop, b"").refused(409).0, "TRANSACTION_NOT_ACTIVE", "S7, S8");
    }
    assert_eq!(request_with(&server, &format!("POST /v1/transactions/{id}/commit"), &ann, b"").status, 200);
}

#[test]
fn a_rollback_waits_for_a_request_that_is_still_running() {
    let server = Server::start();
    server.run_all(&["queue create orders", "send orders lamp"]);
    let (_, transaction) = receive(&server, "orders");
    let header = format!("Handfast-Transaction: {transaction}\r\n");
    std::thread::scope(|scope| {
        let running = scope.spawn(|| request_with(&server, "POST /v1/queues/orders/receive?wait=2s", &header, b""));
        let is_waiting = || request(&server, "GET /v1/queues/orders", "").json()["waiting_receives"] == 1;
        until("the receive waits", || running.is_finished() || is_waiting());
        assert_eq!(request(&server, &format!("DELETE /v1/transactions/{transaction}"), "").status, 200);
        assert_eq!(running.join().unwrap().status, 204);
    });
}

#[test]
fn s16_large_responses_are_refused_while_too_many_are_unread() {
    let server = Server::start_with(&["--max-body", "32MiB"]).with_queues(&["orders", "small"]);
    server.run_with(&["send", "orders"], &vec![b'x'; 16 << 20]).ok();
    let peek = || {
        let (mut stream, mut status) = (start(&server, "GET /v1/queues/orders/messages", "", b""), [0; 12]);
        std::io::Read::read_exact(&mut stream, &mut status).unwrap();
        (status.ends_with(b"200"), stream)
    };
    let unread = Vec::from_iter((0..9).map(|_| peek()).take_while(|(is_answered, _)| *is_answered));
    assert_eq!(unread.len(), 8);
    assert_eq!(request(&server, "POST /v1/queues/orders/receive", "").refused(503).0, "TOO_MUCH");
    assert_eq!(request(&server, "GET /v1/queues/small/messages", "").status, 200);
    drop(unread);
    until("the memory is free", || peek().0);
}

#[test]
fn a_repeated_receive_rolls_its_transaction_back() {
    let server = Server::start().with_queues(&["orders"]);
    server.run_with(&["send", "orders", "--lines"], b"1\n2\n3\n4\n").ok();
    let play = |queries: &[&str]| {
        let begun = request(&server, "POST /v1/transactions", "");
        let id = begun.header("handfast-transaction").unwrap();
        let header = format!("handfast-transaction: {id}\r\n");
        let receive = |query| request_with(&server, &format!("POST /v1/queues/orders/receive{query}"), &header, b"");
        let mut statuses = Vec::from_iter(queries.iter().map(|query| receive(query).status));
        statuses.push(request(&server, &format!("POST /v1/transactions/{id}/commit"), "").status);
        statuses
    };
    assert_eq!(play(&["", ""]), [200, 409, 409]);
    assert_eq!(play(&["?sequence=1", "?sequence=2", "?sequence=2"]), [200, 200, 409, 409]);
    until("the messages are back", || server.bodies("orders") == ["1", "2", "3", "4"]);
    assert_eq!(play(&["?key=none", "?key=none", "?sequence=1", "?sequence=2"]), [204, 204, 200, 200, 200]);
    assert_eq!(server.bodies("orders"), ["3", "4"]);
}
