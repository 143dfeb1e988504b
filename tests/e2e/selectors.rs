//! Selectors through the command line, HTTP and the Rust client, on queues and on the topic of a remote.

use std::time::{Duration, Instant};

use futures_util::future::select_all;
use handfast_client::{Handfast, Message, PeekOptions, ReceiveOptions, RefusalCode, Selector};
use serde_json::json;

use crate::cli::way_back::{start_berlin, start_plant};
use crate::harness::{Server, until};
use crate::http::request;

const TYPES: &str = r#"handfast-types={"amount":"int"}"#;

fn with_orders() -> Server {
    let server = Server::start().with_queues(&["orders"]);
    for (body, amount) in [("small", "amount=5"), ("large", "amount=250"), ("huge", "amount=9000")] {
        server.run(&["send", "orders", body, "--header", amount, "--header", TYPES]).done();
    }
    server.run(&["send", "orders", "untyped", "--header", "amount=250"]).done();
    server
}

fn selector(text: &str) -> Selector {
    text.parse().unwrap()
}

#[test]
fn the_command_line_peeks_and_receives_what_matches() {
    let server = with_orders();
    assert_eq!(server.run(&["peek", "orders", "--selector", "amount = '250'"]).done(), "untyped\n");
    let receive = || server.run(&["receive", "orders", "--count", "9", "--selector", "amount > 100"]);
    assert_eq!(receive().done(), "large\nhuge\nuntyped\n");
    assert_eq!(receive().code, Some(3));
    assert_eq!(server.bodies("orders"), ["small"]);

    let malformed = server.run(&["receive", "orders", "--selector", "amount != 5"]);
    assert!(malformed.refused(2).contains("at character 8: write <>"), "{}", malformed.stderr);
    server.run_line("queue create ledger --order strict").done();
    let strict = server.run(&["receive", "ledger", "--selector", "amount > 5"]);
    assert!(strict.refused(1).contains("strict"), "{}", strict.stderr);
}

#[test]
fn http_pages_receives_and_subscribes() {
    let server = with_orders();
    let page = request(&server, "GET /v1/queues/orders/messages?selector=amount%3E100&limit=1", "");
    let next = page.header("link").unwrap().strip_prefix('<').unwrap().split_once('>').unwrap().0;
    let rest = request(&server, &format!("GET /v1/queues/orders/messages{next}"), "");
    assert_eq!((&page.json()[0]["body"], &rest.json()[0]["body"]), (&json!("large"), &json!("huge")));
    let last = request(&server, "GET /v1/queues/orders/messages?selector=amount%3E300&limit=1", "");
    assert_eq!(last.header("link"), None);
    assert_eq!(request(&server, "POST /v1/queues/orders/receive?selector=amount%3E300", "").json()["body"], "huge");
    assert_eq!(request(&server, "POST /v1/queues/orders/receive?selector=amount%3E300", "").status, 204);
    for (line, expected) in [
        ("POST /v1/queues/orders/receive?selector=", "at character 1"),
        ("POST /v1/queues/orders/receive?selector=a&key=b", "not both"),
        ("GET /v1/queues/orders/messages?selector=a&wait=1s", "neither wait"),
    ] {
        let (_, detail) = request(&server, line, "").refused(400);
        assert!(detail.contains(expected), "{line}: {detail}");
    }

    server.run_line("queue create prices --topic").done();
    let subscribe = |body| request(&server, "POST /v1/queues/prices/subscribe", body);
    assert_eq!(subscribe(r#"{"queue": "orders", "selector": "a OR"}"#).refused(400).0, "SELECTOR_INVALID");
    assert!(subscribe(r#"{"queue": "orders", "selector": "region = emea"}"#).refused(400).1.contains("'emea'"));
    let unquoted = server.run(&["subscribe", "prices", "orders", "--selector", "region = emea"]);
    assert!(unquoted.refused(2).contains("'emea'"), "{unquoted:?}");
    let subscribed = subscribe(r#"{"queue": "orders", "selector": "a OR b"}"#).json();
    assert_eq!(subscribed["conditions"], json!(["selector~=a OR b"]));
    assert_eq!(subscribe(r#"{"queue": "orders", "replace": true}"#).status, 200);
    server.run_line("subscribe prices orders --where c=d --replace").done();
    let listed = server.run_line("queue subscriptions prices --output json").json();
    assert_eq!(listed[0]["filters"], json!([["c=d"]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_server_refuses_a_text_without_quotes_from_a_client() {
    let server = with_orders();
    server.run_line("queue create prices --topic").done();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    let conditions = ["selector~=region = emea"];
    let receive = ReceiveOptions::new().selector(selector("region = emea"));
    let errors = [
        handfast.subscribe("prices", "orders", &conditions).await.unwrap_err(),
        handfast.resubscribe("prices", "orders", &conditions).await.unwrap_err(),
        handfast.begin_receive_with("orders", receive).await.unwrap_err(),
    ];
    for error in errors {
        assert!(error.code() == Some(RefusalCode::SelectorInvalid) && error.to_string().contains("'emea'"), "{error}");
    }
    let peek = request(&server, "GET /v1/queues/orders/messages?selector=region%3Demea", "");
    assert_eq!(peek.refused(400).0, "SELECTOR_INVALID");
    assert_eq!(
        handfast.unsubscribe("prices", "orders", &conditions).await.unwrap_err().code(),
        Some(RefusalCode::NotFound)
    );
    handfast.subscribe("prices", "orders", &["selector~=region = `emea`"]).await.unwrap();
}

#[test]
fn the_topic_of_a_remote_filters_by_a_selector_after_a_restart() {
    let mut berlin = start_berlin();
    berlin.run_line("queue create prices --topic").done();
    let plant = start_plant(&berlin);
    plant
        .run(&["subscribe", "prices@berlin", "answers", "--selector", "JMSType LIKE 'oil%' OR JMSPriority > 6"])
        .done();
    until("berlin has it", || berlin.run_line("queue subscriptions prices").ok().contains("LIKE"));
    berlin.restart();
    berlin.run_all(&["send prices 1 --label gas", "send prices 2 --label oil.brent", "send prices 3 --priority 7"]);
    plant.arrived("answers", 2);
    assert_eq!(plant.bodies("answers"), ["3", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_has_at_most_a_hundred_waiting_selectors() {
    let server = Server::start().with_queues(&["orders"]);
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    let receive = |number: usize| {
        let options = ReceiveOptions::new().selector(selector(&format!("JMSType = '{number}'")));
        Box::pin(handfast.begin_receive_with("orders", options.wait(Duration::from_secs(60))))
    };
    let (refused, number, waiting) = select_all((0..101).map(receive)).await;
    assert!(refused.is_err_and(|error| error.to_string().contains("too many different selectors")));

    let reply = ReceiveOptions::new().selector(selector("JMSCorrelationID = 'exempt'"));
    assert!(handfast.begin_receive_with("orders", reply).await.unwrap().is_none());

    let other = usize::from(number == 0);
    server.run_line(&format!("send orders x --label {other}")).done();
    let (served, ..) = select_all(waiting).await;
    assert_eq!(served.unwrap().unwrap().1[0].properties.label, other.to_string());
    // The selector that has been served makes room.
    let options = ReceiveOptions::new().selector(selector("FALSE"));
    assert!(handfast.begin_receive_with("orders", options).await.unwrap().is_none());
    let keyed = ReceiveOptions::new().selector(selector("TRUE")).key("k");
    assert_eq!(handfast.begin_receive_with("orders", keyed).await.unwrap_err().code(), Some(RefusalCode::Invalid));
}

/// Returns the time of the search, and the longest round trip of another queue meanwhile.
async fn find_the_last_of(messages: usize) -> (Duration, Duration) {
    let server = Server::start().with_queues(&["orders", "other"]);
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    for _ in 0..messages / 1_000 {
        handfast.send_batch("orders", vec![Message::text("no"); 1_000]).await.unwrap();
    }
    server.run_line("send orders yes --label last").done();
    let last = selector("JMSType = 'last'");
    assert_eq!(handfast.peek("orders", PeekOptions::new().selector(last.clone())).await.unwrap().len(), 1);

    let (began, mut slowest) = (Instant::now(), Duration::ZERO);
    let others = async {
        loop {
            let sent = Instant::now();
            handfast.send("other", Message::text("x")).await.unwrap();
            slowest = slowest.max(sent.elapsed());
        }
    };
    let found = tokio::select! {
        found = handfast.begin_receive_with("orders", ReceiveOptions::new().selector(last)) => found.unwrap(),
        never = others => never,
    };
    assert_eq!(found.unwrap().1[0].body, "yes");
    (began.elapsed(), slowest)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receive_without_a_wait_searches_to_the_end() {
    find_the_last_of(3_000).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: it needs an optimised build"]
async fn nightly_a_selector_finds_the_last_of_a_million_messages() {
    let (search, slowest) = find_the_last_of(1_000_000).await;
    println!("the search took {search:?}, and a send to another queue at most {slowest:?}");
}
