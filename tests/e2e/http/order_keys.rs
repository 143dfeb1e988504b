//! Order keys and batches over HTTP, in web forms and in the console.

use serde_json::{Value, json};

use crate::harness::{Server, until};
use crate::http::console::{shown, submit};
use crate::http::{HttpResponse, receive, request, request_with, start};

const SEND: &str = "POST /v1/queues/orders/messages";
const RECEIVE: &str = "POST /v1/queues/orders/receive";
const MANY: &str = "content-type: application/vnd.handfast+json\r\n";

fn with_messages(messages: &Value) -> Server {
    let server = Server::start();
    assert_eq!(request(&server, "PUT /v1/queues/orders", r#"{"order": "key"}"#).status, 201);
    assert_eq!(request_with(&server, SEND, MANY, messages.to_string().as_bytes()).status, 201);
    server
}

fn column(response: &HttpResponse, field: &str) -> Value {
    response.json().as_array().unwrap().iter().map(|record| record[field].clone()).collect()
}

fn keys(server: &Server) -> Value {
    column(&request(server, "GET /v1/queues/orders/messages", ""), "key")
}

#[test]
fn a_key_is_sent_received_and_listed() {
    let server = with_messages(&json!([{"body": "1", "key": "a\r\nb"}, {"body": "2", "key": 7}]));
    request_with(&server, SEND, "handfast-order-key: Müller\r\n", b"3");
    assert_eq!(keys(&server), json!(["a\r\nb", "7", "Müller"]));

    let by_key = request(&server, &format!("{RECEIVE}?key=M%C3%BCller"), "");
    assert_eq!((&by_key.json()["body"], by_key.header("handfast-order-key")), (&json!("3"), Some("Müller")));
    let first = request(&server, RECEIVE, "");
    assert_eq!((&first.json()["key"], first.header("handfast-order-key")), (&json!("a\r\nb"), None));

    let page = request(&server, "GET /v1/queues/orders/keys?blocked=true&limit=1", "");
    let next = page.header("link").unwrap().strip_prefix('<').unwrap().split_once('>').unwrap().0;
    let rest = request(&server, &format!("GET /v1/queues/orders/keys{next}"), "");
    assert_eq!([column(&page, "key"), column(&rest, "key")], [json!(["a\r\nb"]), json!(["Müller"])]);
    let id = by_key.header("handfast-transaction").unwrap();
    assert_eq!(column(&rest, "transaction"), json!([id]));

    let commit = format!("POST /v1/transactions/{id}/commit?queue=orders");
    assert_eq!(request_with(&server, &commit, "handfast-order-key: next\r\n", b"4").status, 200);
    assert_eq!(keys(&server), json!(["7", "next"]));

    for (line, headers, expected) in [
        (SEND, "handfast-order-key:\r\n", "1 to 128"),
        (SEND, &format!("{MANY}handfast-order-key: a\r\n"), "\"key\""),
        (RECEIVE, "handfast-order-key: a\r\n", "?key="),
        (&format!("{RECEIVE}?key="), "", "1 to 128"),
        (&format!("{RECEIVE}?count=0"), "", "from 1 to 1000"),
        (&format!("{RECEIVE}?count=1001"), "", "from 1 to 1000"),
    ] {
        let (_, detail) = request_with(&server, line, headers, b"").refused(400);
        assert!(detail.contains(expected), "{line}: {detail}");
    }
}

#[test]
fn a_batch_is_an_array_and_ends_with_its_transaction() {
    let server = with_messages(&(1..=4).map(|body| json!({"body": body.to_string(), "key": "a"})).collect());
    let batch = request(&server, &format!("{RECEIVE}?count=2"), "");
    assert_eq!(column(&batch, "body"), json!(["1", "2"]));
    assert_eq!(request(&server, &format!("{RECEIVE}?count=2"), "").status, 204, "the key is held");
    let within = format!("handfast-transaction: {}\r\n", batch.header("handfast-transaction").unwrap());
    for (count, bodies) in [(1, json!(["3"])), (100, json!(["4"]))] {
        assert_eq!(column(&request_with(&server, &format!("{RECEIVE}?count={count}"), &within, b""), "body"), bodies);
    }

    // The client goes away during its next receive.
    let waiting = start(&server, &format!("{RECEIVE}?count=100&wait=60s"), &within, b"");
    until("the receive waits", || server.queue("orders")["waiting_receives"] == 1);
    drop(waiting);
    until("the messages are back", || server.bodies("orders") == ["1", "2", "3", "4"]);

    let batch = request(&server, &format!("{RECEIVE}?count=100"), "");
    assert_eq!(column(&batch, "body"), json!(["1", "2", "3", "4"]));
    request(&server, &format!("POST /v1/transactions/{}/commit", batch.header("handfast-transaction").unwrap()), "");
    assert_eq!(server.queue("orders")["messages"], 0);
}

#[test]
fn a_form_sets_the_key() {
    let server = with_messages(&json!([{"body": "1"}]));
    server.run(&["queue", "create", "plain"]).ok();
    let post = |queue: &str, key: &str| {
        server.run(&["queue", "form", queue, "--origin", "http://shop.example", "--then", "http://shop.example/"]).ok();
        let headers = "origin: http://shop.example\r\ncontent-type: application/x-www-form-urlencoded\r\n";
        request_with(&server, &format!("POST /v1/queues/{queue}/messages"), headers, format!("_key={key}").as_bytes())
    };
    let long = "x".repeat(129);
    assert_eq!([post("orders", "0815").status, post("orders", &long).status], [303, 400]);
    assert_eq!(keys(&server), json!([null, "0815"]));
    assert_eq!(post("plain", "7").status, 303);
    assert_eq!(request(&server, "GET /v1/queues/plain/messages", "").json()[0]["key"], "7");
}

#[test]
fn the_console_shows_keys_as_text_and_keeps_them_in_copies() {
    let server = with_messages(&json!([{"body": "1", "key": "<img src=x>"}, {"body": "2", "key": "<img src=x>"}]));
    assert!(shown(&server, "/queue?name=orders").contains("No key is blocked"));
    let (_, transaction) = receive(&server, "orders");
    let pages = ["/queue?name=orders", "/message?queue=orders&place=3.1", "/queue?name=orders&copy=3.1"];
    for page in pages.map(|path| shown(&server, path)) {
        assert!(page.contains("&#60;img src=x&#62;") && !page.contains("<img src=x"), "{page}");
    }
    assert!(shown(&server, pages[0]).contains(&format!("Held by transaction {transaction}")));
    submit(&server, "/message", "do=copy&queue=orders&place=3.1");
    submit(&server, "/queue", "do=send&name=orders&key=b&body=3");
    assert_eq!(keys(&server), json!(["<img src=x>", "<img src=x>", "b"]));
}
