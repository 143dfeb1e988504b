//! Express delivery (Q21) through the command line, HTTP and the Rust client. `pressure.rs` has the slow disk.

use handfast_client::{Handfast, Message, RequestError, SendError, SendOptions};
use handfast_wire::v1;
use handfast_wire::v1::reply::Answer;
use handfast_wire::v1::request::Ask;
use rustix::process::Signal;

use crate::cluster::Cluster;
use crate::harness::session::Session;
use crate::harness::{Server, until};
use crate::http::{request, request_with};

const SEND: &str = "POST /v1/queues/readings/messages";
const EXPRESS: &str = "handfast-express: true\r\n";

async fn send(client: &Handfast, number: usize) -> Result<(), SendError> {
    client.send_with("readings", Message::text(number.to_string()), SendOptions::new().express()).await.map(drop)
}

fn numbers(count: usize) -> Vec<String> {
    (0..count).map(|number| number.to_string()).collect()
}

/// Sends until the client reaches a server again. That send must report the loss, and the next one must succeed.
async fn assert_loss_is_reported(client: &Handfast) {
    loop {
        match send(client, 999).await.unwrap_err() {
            SendError::Request(RequestError::Unreachable { .. }) => {}
            lost @ SendError::Request(RequestError::Lost { .. }) => {
                return assert!(!lost.is_retryable() && lost.to_string().contains("last express messages"), "{lost}");
            }
            other => panic!("{other}"),
        }
    }
}

#[test]
fn the_command_line_and_http_send_express() {
    let server = Server::start().with_queues(&["readings"]);
    server.run(&["send", "readings", "0", "--express"]).ok();
    assert_eq!(server.run_with(&["send", "readings", "--lines", "--express"], b"1\n2\n").ok(), "2 messages sent\n");
    assert_eq!(request_with(&server, SEND, EXPRESS, b"3").status, 201);
    let many = format!("{EXPRESS}content-type: application/vnd.handfast+json\r\n");
    let sent = request_with(&server, SEND, &many, br#"[{"body": "4"}, {"body": "5"}]"#);
    assert_eq!(sent.json()["ids"].as_array().unwrap().len(), 2);
    until("the messages are applied", || server.bodies("readings") == numbers(6));

    for flags in [&["--producer", "p"][..], &["--once", "a"], &["--lines", "--batch", "5"]] {
        let refused = server.run(&[&["send", "readings", "--express"], flags].concat());
        assert!(refused.refused(2).contains("cannot be used with"));
    }
    assert!(server.run(&["send", "missing", "1", "--express"]).refused(1).contains("does not exist"));
    let id = request(&server, "POST /v1/transactions", "").header("handfast-transaction").unwrap().to_owned();
    for (line, headers, expected) in [
        (SEND, "handfast-express: yes\r\n", "true or false"),
        (SEND, &format!("{EXPRESS}idempotency-key: a\r\n"), "idempotency key"),
        (SEND, &format!("{EXPRESS}handfast-transaction: {id}\r\n"), "messages of a transaction are always durable"),
        (&format!("POST /v1/transactions/{id}/messages?queue=readings"), EXPRESS, "always durable"),
        (&format!("POST /v1/transactions/{id}/commit?queue=readings"), EXPRESS, "always durable"),
    ] {
        let (_, detail) = request_with(&server, line, headers, b"9").refused(400);
        assert!(detail.contains(expected), "{line} {headers}: {detail}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_server_refuses_express_with_any_other_option() {
    let server = Server::start();
    let mut session = Session::open(server.url()).await;
    let express = || v1::Send { express: true, ..v1::Send::default() };
    for (send, expected) in [
        (v1::Send { transaction: Some(v1::Transaction::default()), ..express() }, "always durable"),
        (v1::Send { producer: Some(v1::ProducerSequence::default()), ..express() }, "without express"),
        (v1::Send { once: "a".to_owned(), ..express() }, "without express"),
        (v1::Send { line: 1, ..express() }, "without express"),
    ] {
        let answer = session.request(Ask::Send(send)).await;
        assert!(matches!(&answer, Answer::Refusal(refusal) if refusal.text.contains(expected)), "{answer:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_loses_only_the_last_messages_and_the_client_is_told_once() {
    let mut server = Server::start().with_queues(&["readings"]);
    let client = Handfast::connect(&server.url()).await.unwrap();
    for number in 0..60 {
        if number == 20 {
            client.send("readings", Message::text("20")).await.unwrap();
        } else {
            send(&client, number).await.unwrap();
        }
    }
    server.restart();
    assert_loss_is_reported(&client).await;
    let survivors = server.bodies("readings");
    assert_eq!(survivors, numbers(survivors.len().max(21)));
    send(&client, 60).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_stopped_loses_nothing() {
    let mut cluster = Cluster::start();
    cluster.run(&["queue", "create", "readings"]).done();
    let (leader, client) = (cluster.leader(), Handfast::connect(&cluster.url()).await.unwrap());
    for number in 0..50 {
        send(&client, number).await.unwrap();
    }
    assert!(cluster[leader].stop(Signal::TERM).0.success());
    assert_eq!(cluster[cluster.leader()].bodies("readings"), numbers(50));
    assert_loss_is_reported(&client).await;
}
