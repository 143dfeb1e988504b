//! S22 for the ways into a queue that are not sends.

use std::time::Duration;

use handfast_client::{Handfast, Message, PrivateKey, SendOptions};
use serde_json::{Value, json};

use super::{UNSIGNED, access_key, add_keys, assert_refused, create, run_as, start_with_orders};
use crate::cli::way_back::{start_berlin, start_plant};
use crate::harness::{Server, sorted, until};
use crate::http::request_with;

const MOVED: &str = "orders takes only messages that their sender has signed for it";

fn copy(from: &Server, to: &Server, files: &[&str]) {
    for file in files {
        std::fs::copy(from.path(file), to.path(file)).unwrap();
    }
}

#[test]
fn s22_a_form_is_refused() {
    let server = start_with_orders();
    server.run_line("queue form orders --origin http://shop.example --then http://shop.example/thanks").done();
    let headers = "origin: http://shop.example\r\ncontent-type: application/x-www-form-urlencoded\r\n";
    assert_eq!(request_with(&server, "POST /v1/queues/orders/messages", headers, b"a=1").refused(403).1, UNSIGNED);
}

#[tokio::test(flavor = "multi_thread")]
async fn s22_moves_are_refused() {
    let server = start_with_orders();
    create(&server, "inbox");
    create(&server, "payroll --require encrypted");
    server.run_line("send inbox x --sign shop.key").ok();
    assert_refused(&server.run_line("queue move inbox orders"), MOVED);
    let handfast = Handfast::connect_with_key(&server.url(), &access_key(&server, "shop")).await.unwrap();
    for (to, words) in [("orders", MOVED), ("payroll", "payroll takes only encrypted messages")] {
        let (mut transaction, message) =
            handfast.begin_receive("inbox", Duration::from_secs(60)).await.unwrap().unwrap();
        let error = transaction.move_to(&message, to).await.unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
        transaction.rollback(handfast_client::Blame::None).await.ok();
    }
    server.run_line("queue move inbox payroll");
    assert_eq!([server.bodies("orders"), server.bodies("payroll")], [[""; 0]; 2]);
}

#[test]
fn s22_only_its_own_dead_letters_return() {
    let server = start_with_orders();
    assert_refused(&server.run_line("queue create inbox --dead-letter orders"), "cannot go to orders: it takes only");
    assert_refused(&server.run_line("queue set dead-letter --require signed"), "accepts every dead letter");
    create(&server, "graves");
    create(&server, "inbox --dead-letter graves");
    server.run_line("send graves unsigned").ok();
    server.run_line("queue set graves --require signed").ok();
    server.run_line("send inbox foreign --sign shop.key").ok();
    server.run_line("send orders own --sign shop.key").ok();
    for queue in ["inbox", "orders", "graves"] {
        server.run_line(&format!("queue purge {queue} --to-dead-letter")).done();
    }
    let letters = server.arrived("dead-letter", 3);
    let id = |body: &str| letters.iter().find(|letter| letter["body"] == body).unwrap()["id"].as_str().unwrap();
    assert_refused(&server.run_line(&format!("dead-letter return {} --to orders", id("foreign"))), MOVED);
    assert_refused(&server.run_line(&format!("dead-letter return {}", id("unsigned"))), "graves takes only");
    for group in server.run_line("dead-letter groups --output json").json().as_array().unwrap() {
        let to = if group["queue"] == "inbox" { " --to orders" } else { "" };
        let number = group["group"].to_string();
        server.run_line(&format!("dead-letter return --group {}{to}", number.trim_matches('"')));
    }
    assert_eq!(sorted(&server.arrived("dead-letter", 2), "body"), ["foreign", "unsigned"]);
    assert_eq!(server.run_line("receive orders --verify --count 5").ok(), "own\n");
    assert_eq!(server.bodies("graves"), [""; 0]);
}

#[test]
fn s22_a_topic_checks_for_its_subscribers() {
    let server = start_with_orders();
    create(&server, "prices --topic --require both --recipient payroll.pub");
    create(&server, "tills");
    assert_refused(&server.run_line("subscribe prices orders"), "set --require on the topic instead");
    server.run_line("subscribe prices tills").done();
    assert_refused(&server.run_line("queue set tills --require signed"), "set --require on the topic instead");
    assert_refused(&server.run_line("send prices 1 --encrypt"), "prices takes only signed messages");
    assert_refused(&server.run_line("send prices 1 --sign shop.key"), "prices takes only encrypted messages");
    run_as(&server, "shop", "send prices 1 --sign shop.key --encrypt").ok();
    server.arrived("tills", 1);
    assert_refused(&server.run_line("peek tills --verify"), "it was signed for queue prices, not tills");
    assert_eq!(server.run_line("receive tills --verify --signed-for prices --decrypt payroll.key").ok(), "1\n");

    server.run_line("queue set prices --require none").ok();
    server.run_line("queue set tills --require encrypted").ok();
    server.run_line("send prices 2").ok();
    assert_eq!(server.arrived("dead-letter", 1)[0]["reason"], "BadEncryption");
}

#[tokio::test(flavor = "multi_thread")]
async fn s22_a_reply_needs_its_responders_signature() {
    let server = start_with_orders();
    create(&server, "questions");
    let handfast = Handfast::connect_with_key(&server.url(), &access_key(&server, "clerk")).await.unwrap();
    let sign = |file| SendOptions::new().sign(PrivateKey::read(server.path(file)).unwrap());
    for (body, options) in [("unsigned", SendOptions::new()), ("stolen", sign("shop.key")), ("good", sign("clerk.key"))]
    {
        run_as(&server, "shop", "send questions x --response-queue orders").ok();
        let (mut transaction, request) =
            handfast.begin_receive("questions", Duration::from_secs(60)).await.unwrap().unwrap();
        transaction.reply_with(&request, Message::text(body), options).await.unwrap();
        transaction.commit().await.into_result().unwrap();
    }
    let letters = server.arrived("dead-letter", 2);
    assert_eq!(sorted(&letters, "reason"), ["BadSignature"; 2]);
    assert_refused(&server.run_line(&format!("dead-letter return {}", letters[1]["id"].as_str().unwrap())), MOVED);
    let replies = server.run_line("receive orders --verify --count 5 --output json").json();
    assert_eq!(
        (&replies[0]["body"], &replies[0]["signer"], &replies[1]),
        (&json!("good"), &json!("clerk"), &Value::Null)
    );
}

#[test]
fn s22_acknowledgments_stay_out() {
    let server = start_with_orders();
    create(&server, "inbox");
    create(&server, "acks");
    assert_refused(
        &server.run_line("send inbox x --acknowledge all --acknowledge-to orders"),
        "signs no acknowledgments",
    );
    for queue in ["orders", "acks"] {
        let flags = format!("--acknowledge receive --acknowledge-to {queue} --response-queue {queue}");
        server.run_line(&format!("send inbox x {flags}")).ok();
        server.run_line("receive inbox").ok();
    }
    server.arrived("acks", 1);
    assert_eq!(server.bodies("orders"), [""; 0]);
}

#[test]
fn s22_a_delivery_is_checked_for_its_sources_user() {
    let berlin = start_berlin();
    add_keys(&berlin);
    create(&berlin, "orders --require both");
    let mut plant = start_plant(&berlin);
    plant.program.variables.push(("HANDFAST_PASSWORD_BERLIN".to_owned(), access_key(&berlin, "shop")));
    plant.restart();
    copy(&berlin, &plant, &["shop.key", "clerk.key", "payroll.pub"]);
    for flags in ["--encrypt-to payroll.pub", "--sign clerk.key --encrypt-to payroll.pub", "--sign shop.key"] {
        plant.run_line(&format!("send orders@berlin bad {flags} --acknowledge failures --acknowledge-to acks")).done();
    }
    let large = "0123456789".repeat(60_000);
    let flags = ["--sign", "shop.key", "--encrypt-to", "payroll.pub", "--response-queue", "answers", "--key", "k"];
    plant.run_with(&[&["send", "Orders@berlin"], &flags[..]].concat(), large.as_bytes()).done();
    assert!(berlin.run_line("receive orders --verify --decrypt payroll.key --wait 60s").ok().trim_end() == large);
    let reasons = ["BadEncryption", "BadSignature", "BadSignature"];
    assert_eq!(sorted(&plant.arrived("dead-letter", 3), "reason"), reasons);
    assert_eq!(sorted(&plant.arrived("acks", 3), "class"), reasons);
    assert_eq!(berlin.bodies("orders"), [""; 0]);
}

#[test]
fn s22_a_fetched_delivery_is_checked_for_the_remotes_user() {
    let berlin = start_berlin();
    let plant = start_plant(&berlin);
    add_keys(&plant);
    create(&plant, "orders --require signed");
    copy(&plant, &berlin, &["shop.key", "clerk.key"]);
    berlin.run_line("remote add plant").done();
    plant.run_line(&format!("remote add berlin {} --as shop", berlin.url())).done();
    plant.run_line("send shipments@berlin x --response-queue answers --wait-reached 60s").done();
    until("plant fetches", || berlin.remote("plant")["state"] == "connected");
    for flags in ["unsigned", "stolen --sign clerk.key", "good --sign shop.key"] {
        berlin.run_line(&format!("send orders@plant {flags}")).done();
    }
    assert_eq!(sorted(&berlin.arrived("dead-letter", 2), "reason"), ["BadSignature"; 2]);
    assert_eq!(plant.run_line("receive orders --verify --wait 60s").ok(), "good\n");
    assert_eq!(plant.bodies("orders"), [""; 0]);
}
