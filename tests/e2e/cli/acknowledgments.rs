//! Acknowledgments, and the options with which a source follows a message to a remote.

use serde_json::{Value, json};

use crate::harness::{Server, until};
use crate::http::{request, request_with};

const ALL: [&str; 4] = ["--acknowledge", "all", "--acknowledge-to", "acks"];

fn messages(server: &Server, queue: &str) -> Vec<Value> {
    server.run(&["peek", queue, "--count", "100", "--output", "json"]).json().as_array().unwrap().clone()
}

fn column(server: &Server, queue: &str, field: &str) -> Value {
    messages(server, queue).iter().map(|message| message[field].clone()).collect()
}

#[test]
fn each_event_has_one_acknowledgment_with_the_id_of_its_message() {
    let mut server = Server::start().with_queues(&["orders", "acks"]);
    let id = server.run(&[&["send", "orders", "a"], &ALL[..]].concat()).text().trim().to_owned();
    server.run(&["receive", "orders"]).ok();
    let later = server.run(&[&["send", "orders", "b", "--after", "1h"], &ALL[..]].concat()).text().trim().to_owned();
    server.restart();
    server.run(&["cancel", "orders", &later]).done();
    assert_eq!(column(&server, "acks", "class"), json!(["ReachQueue", "Receive", "ReachQueue", "QueuePurged"]));
    assert_eq!(column(&server, "acks", "class_number"), json!([0x0002, 0x4000, 0x0002, 0xC001]));
    assert_eq!(column(&server, "acks", "correlation_id"), json!([id, id, later, later]));

    assert_eq!(server.run(&["receive", "acks"]).ok(), format!("ReachQueue {id}\n"));

    assert!(server.run(&["send", "orders", "x", "--acknowledge", "all"]).refused(2).contains("--acknowledge-to"));
    let missing = server.run(&["send", "orders", "x", "--acknowledge", "all", "--acknowledge-to", "none"]);
    assert!(missing.refused(1).contains("queue none does not exist"));
}

#[test]
fn a_copy_keeps_its_request_and_is_no_acknowledgment() {
    let server = Server::start().with_queues(&["orders", "others", "acks"]);
    let headers = "handfast-acknowledge: reach\r\nhandfast-acknowledge-to: acks\r\nhandfast-wait-reached: 30s\r\n";
    let sent = request_with(&server, "POST /v1/queues/orders/messages", headers, b"a");
    assert_eq!((sent.status, &sent.json()["reach"]["state"]), (201, &json!("reached")));
    for queue in ["acks", "orders"] {
        let page = request(&server, &format!("GET /v1/queues/{queue}/messages"), "").json().to_string();
        server.run_with(&["send", "others", "--messages"], page.as_bytes()).done();
    }
    assert_eq!(column(&server, "others", "acknowledge"), json!([null, "reach"]));
    assert_eq!(column(&server, "others", "class"), json!([null, null]));
    assert_eq!(column(&server, "acks", "class"), json!(["ReachQueue", "ReachQueue"]));
    request_with(&server, "POST /v1/queues/orders/messages", "handfast-acknowledge: all\r\n", b"x").refused(400);
}

#[test]
fn a_source_reports_journals_and_limits_its_deliveries() {
    let (plant, mut berlin) = (Server::start().with_queues(&["acks"]), Server::start());
    berlin.run(&["queue", "create", "shipments", "--quota-messages", "1", "--when-full", "refuse"]).done();
    plant.run(&["remote", "add", "berlin", &berlin.url()]).done();
    let send = |options: &[&str]| plant.run(&[&["send", "shipments@berlin"], &ALL[..], options].concat());
    send(&["first", "--journal", "--wait-reached", "60s"]).ok();
    assert_eq!(plant.bodies("shipments@berlin+journal"), ["first"]);
    let refused = send(&["second", "--journal", "--wait-reached", "60s", "--output", "json"]);
    let reach = serde_json::from_slice::<Value>(&refused.stdout).unwrap()["reach"].clone();
    assert_eq!((refused.code, &reach["class"]), (Some(1), &json!("QueueExceedMaximumSize")));

    berlin.kill();
    until("berlin is away", || plant.remote("berlin")["state"] == "away");
    assert_eq!(send(&["third", "--ttrq", "2s", "--wait-reached", "1ms"]).code, Some(3));
    until("the message has expired", || plant.queue("dead-letter")["messages"] == 2);
    assert_eq!(column(&plant, "dead-letter", "reason"), json!(["QueueExceedMaximumSize", "ReachQueueTimeout"]));
    assert_eq!(column(&plant, "acks", "class"), json!(["ReachQueue", "QueueExceedMaximumSize", "ReachQueueTimeout"]));
    assert_eq!(plant.bodies("shipments@berlin+journal"), ["first"]);
}

#[test]
fn a_message_that_waits_for_a_full_queue_is_refused_when_it_is_late() {
    let (plant, berlin) = (Server::start(), Server::start());
    berlin.run(&["queue", "create", "shipments", "--quota-messages", "1"]).done();
    plant.run(&["remote", "add", "berlin", &berlin.url()]).done();
    plant.run(&["send", "shipments@berlin", "first", "--wait-reached", "60s"]).ok();
    let late = plant.run(&["send", "shipments@berlin", "second", "--ttrq", "200ms", "--wait-reached", "60s"]);
    assert!(late.code == Some(1) && late.stderr.contains("(ReachQueueTimeout)"), "{}", late.stderr);
    assert_eq!(
        (plant.bodies("dead-letter"), berlin.bodies("shipments")),
        (vec!["second".into()], vec!["first".into()])
    );
}
