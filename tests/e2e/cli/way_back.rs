//! The way back: `plant` has a remote `berlin`, which has no address for it. Responses, acknowledgments and dead
//! letters return over `plant`'s own connection.

use std::collections::BTreeMap;
use std::time::Duration;

use handfast_client::{Acknowledge, Blame, Handfast, Message, ReceiveOptions, SendOptions};
use handfast_protocol::QueueName;
use rustix::process::Signal;
use serde_json::json;
use tokio::runtime::Runtime;

use crate::cli::tls::TlsFixture;
use crate::harness::{Program, Run, Server, sized, sorted, until};

const ALL: [&str; 4] = ["--acknowledge", "all", "--acknowledge-to", "acks"];

pub fn start_berlin() -> Server {
    Server::start_with(&["--name", "berlin"]).with_queues(&["shipments"])
}

pub fn start_plant(berlin: &Server) -> Server {
    let plant = Server::start_with(&["--name", "plant"]).with_queues(&["acks", "answers", "payroll"]);
    plant.run(&["remote", "add", "berlin", &berlin.url()]).done();
    plant
}

fn reject_next(server: &Server) {
    Runtime::new().unwrap().block_on(async {
        let handfast = Handfast::connect(&server.url()).await.unwrap();
        let (transaction, _) = handfast.begin_receive("shipments", Duration::from_secs(60)).await.unwrap().unwrap();
        transaction.rollback(Blame::Reject { error: "no such article".to_owned() }).await.unwrap();
    });
}

#[test]
fn p86_a_source_that_is_set_up_anew_is_reported_and_can_be_given_the_backlog() {
    let berlin = start_berlin();
    let start = || {
        let plant = Server::start_with(&["--name", "plant"]).with_queues(&["orders"]);
        let add = format!("remote add berlin {} --as berlin", berlin.url());
        plant.run_all(&["user add berlin", "queue grant orders berlin WriteMessage", &add]);
        plant
    };
    berlin.run_all(&["remote add plant", "send orders@plant 1"]);
    let mut lost = start();
    lost.arrived("orders", 1);
    until("it is confirmed", || {
        berlin.run(&["queue", "show", "orders@plant", "--output", "json"]).json()["messages"] == 0
    });
    lost.kill();
    berlin.run_all(&["send orders@plant 2", "queue create prices --topic", "subscribe prices orders@plant"]);
    berlin.run_all(&["queue set orders@plant --ttrq 1h"]);
    let definitions = || berlin.run_line("definitions export").ok().to_owned();
    let before = definitions();
    let new = start();
    until("it is reported", || berlin.run(&["remote", "show", "plant"]).text().contains("another queue manager"));
    berlin.run_all(&[
        "remote pause plant",
        "remote add plant http://127.0.0.1:1",
        "remote adopt plant",
        "send orders@plant 3",
        "remote add plant",
        "remote resume plant",
        "send prices 4",
    ]);
    new.arrived("orders", 3);
    assert_eq!(new.bodies("orders"), ["2", "3", "4"]);
    assert_eq!(definitions(), before);
}

#[test]
fn p86_a_source_whose_user_may_not_take_the_name_is_reported() {
    let (berlin, fixture) = (start_berlin(), TlsFixture::new());
    fixture.shell(&format!("umask 077; echo '{}:*:*:{}' >keys", berlin.address(), berlin.add_user(&["edge"])));
    berlin.run_all(&["remote add plant --as edge", "send orders@plant 1"]);
    let variables = vec![("PGPASSFILE".into(), fixture.directory.path().join("keys").display().to_string())];
    let plant = Server::start_program(Program { variables, ..Program::with(&["--name", "plant"]) });
    plant.run_all(&[&format!("remote add berlin {}", berlin.url())]);
    until("it is reported", || berlin.remote("plant").to_string().contains("must connect as the user plant"));
}

#[test]
fn p86_p89_each_source_gets_its_own_answers_without_setup() {
    let berlin = start_berlin();
    let (mut plant, other) = (start_plant(&berlin), start_plant(&berlin));
    plant.run(&["send", "shipments@berlin", "plain", "--wait-reached", "60s"]).done();
    assert_eq!(berlin.run(&["remote", "list", "--output", "json"]).json(), json!([]));
    for source in [&plant, &other] {
        source.run(&["send", "shipments@berlin", "x", "--response-queue", "answers", "--wait-reached", "60s"]).done();
    }
    let requests = berlin.arrived("shipments", 3);
    let second = requests[2]["response_queue"].as_str().unwrap();
    let manager = requests[2]["id"].as_str().unwrap();
    assert_eq!(
        (&requests[1]["response_queue"], second),
        (&json!("answers@plant"), &*format!("answers@plant-{}", &manager[24..32]))
    );

    let large = "0123456789".repeat(60_000);
    berlin.run_with(&["send", "answers@plant"], large.as_bytes()).done();
    berlin.run(&["send", second, "for the other"]).done();
    assert!(plant.run(&["receive", "answers", "--wait", "60s"]).done().trim_end() == large);
    assert_eq!(other.arrived("answers", 1)[0]["body"], "for the other");
    let shown = berlin.remote("plant");
    assert_eq!((&shown["state"], &shown["address"]), (&json!("connected"), &json!("")));
    assert!(berlin.run(&["remote", "test", "plant"]).done().contains("fetches its messages"));

    plant.kill();
    until("plant is quiet", || berlin.remote("plant")["state"] == "quiet");
    assert!(berlin.run(&["send", "answers@plant", "later"]).stderr.contains("plant is quiet"));
    assert!(berlin.remote("plant")["queues"][0]["reason"].as_str().unwrap().contains("does not fetch"));
    assert_eq!(berlin.run(&["remote", "test", "plant"]).code, Some(1));
    plant.start_again();
    assert_eq!(plant.arrived("answers", 1)[0]["body"], "later");

    // With a URL, berlin connects by itself, and goes on where the fetches had ended.
    berlin.run(&["remote", "add", "plant", &plant.url()]).done();
    berlin.run(&["send", "answers@plant", "direct"]).done();
    assert_eq!(sorted(&plant.arrived("answers", 2), "body"), ["direct", "later"]);

    // The acknowledgment and the dead letter stay in berlin once the remote is removed.
    berlin.run(&["queue", "purge", "shipments", "--discard"]).done();
    other
        .run(
            &[&["send", "shipments@berlin", "x", "--dead-letter-at-source", "--wait-reached", "60s"], &ALL[..]]
                .concat(),
        )
        .done();
    until("the answer is confirmed", || berlin.remote(&second["answers@".len()..])["waiting"] == 0);
    berlin.run(&["remote", "remove", &second["answers@".len()..]]).done();
    reject_next(&berlin);
    let letters = berlin.arrived("dead-letter", 2);
    assert_eq!((&letters[0]["body"], &letters[1]["class"]), (&json!("x"), &json!("Rejected")));
    assert_eq!(sorted(&other.arrived("acks", 1), "class"), ["ReachQueue"]);
}

#[test]
fn boundaries_reach_a_remote_and_its_failures_return_the_body() {
    let berlin = start_berlin();
    let plant = start_plant(&berlin);
    let large = "0123456789".repeat(30_000);
    Runtime::new().unwrap().block_on(async {
        let mut delivery = handfast_protocol::DeliveryOptions::default();
        delivery.boundary = Some(Default::default());
        let options = SendOptions::new().delivery(delivery);
        let options = options.acknowledge(Acknowledge::FAILURES, QueueName::new("acks").unwrap()).acknowledge_body();
        let mut transaction = Handfast::connect(&plant.url()).await.unwrap().begin().await.unwrap();
        for body in [&large, &large, "small"] {
            transaction.send_with("shipments@berlin", Message::text(body), options.clone()).await.unwrap();
        }
        transaction.commit().await.into_result().unwrap();
    });
    let arrived = berlin.arrived("shipments", 3);
    for (at, first, last) in [(0, true, false), (1, false, false), (2, false, true)] {
        assert_eq!(arrived[at]["boundary"], json!({"transaction": arrived[0]["id"], "first": first, "last": last}));
    }

    reject_next(&berlin);
    assert!(plant.arrived("acks", 1)[0]["body"] == large);
    plant.run_line("queue set acks --max-body 1000").done();
    berlin.run_line("queue purge shipments --discard").done();
    plant.arrived("acks", 3);
    assert!(plant.bodies("acks")[1..] == ["", "small"] && berlin.bodies("dead-letter") == [large]);
}

#[test]
fn p87_over_tls_a_remote_delivers_only_to_what_senders_have_opened() {
    let fixture = TlsFixture::new();
    fixture.issue("own", "/CN=berlin", "ca", "subjectAltName=IP:127.0.0.1");
    let path = |name: &str| fixture.directory.path().join(name).display().to_string();
    let flags = ["--certificate", &path("own.pem"), "--certificate-key", &path("own.key")];
    let berlin = Server::start_with(&flags).with_queues(&["shipments"]);
    fixture.shell(&format!("umask 077; echo '{}:*:*:{}' >keys", berlin.address(), berlin.add_user(&["plant"])));
    berlin.run(&["queue", "grant", "shipments", "plant", "WriteMessage"]).done();
    berlin.run(&["remote", "add", "plant"]).done();
    let variables = [("PGPASSFILE", "keys"), ("SSL_CERT_FILE", "ca.pem")].map(|(name, file)| (name.into(), path(file)));
    let program =
        Program { variables: variables.into(), ..Program::with(&["--name", "plant", "--max-body", "200KiB"]) };
    let plant = Server::start_program(program).with_queues(&["answers", "payroll"]);
    let url = format!("https://{}", berlin.address());
    plant.run(&["remote", "add", "berlin", &url]).done();
    until("plant fetches", || berlin.remote("plant")["state"] == "connected");

    let shop = plant.add_user(&["shop"]);
    let as_shop = |args: &[&str]| Run::of(plant.command(args).env("HANDFAST_KEY", &shop));
    plant.run_all(&["queue grant answers shop WriteMessage", "queue grant shipments@berlin shop WriteMessage"]);
    for queue in ["answers", "payroll"] {
        as_shop(&["send", "shipments@berlin", "x", "--response-queue", queue, "--wait-reached", "60s"]).done();
    }
    assert_eq!(
        as_shop(&["send", "shipments@berlin", "x", "--acknowledge", "all", "--acknowledge-to", "payroll"]).code,
        Some(1)
    );
    for queue in ["payroll@plant", "absent@plant", "dead-letter@plant"] {
        berlin.run(&["send", queue, "x"]).done();
    }
    for size in [300_000, 100_000] {
        berlin.run_with(&["send", "answers@plant"], &vec![b'x'; size]).done();
    }
    assert_eq!(plant.arrived("answers", 1)[0]["headers"][0]["value"], "@berlin");
    let letters = berlin.arrived("dead-letter", 4);
    assert_eq!(
        sorted(&letters, "reason"),
        ["BadDestinationQueue", "BadDestinationQueue", "BadDestinationQueue", "BodyTooLarge"]
    );
    assert_eq!(letters.iter().filter(|letter| letter["error"].as_str().unwrap().contains("--as USER")).count(), 2);

    assert!(plant.run(&["remote", "add", "berlin", &url, "--as", "nobody"]).refused(1).contains("no user"));
    plant.run(&["user", "grant", "shop", "SetProperties"]).done();
    assert!(as_shop(&["remote", "add", "berlin", &url, "--as", "shop"]).refused(1).contains("only an administrator"));
    plant.run(&["queue", "grant", "payroll", "shop", "WriteMessage"]).done();
    plant.run(&["remote", "add", "berlin", &url, "--as", "shop"]).done();
    assert_eq!(plant.remote("berlin")["user"], "shop");
    berlin.run(&["send", "payroll@plant", "x"]).done();
    assert_eq!(plant.arrived("payroll", 1)[0]["headers"][0]["value"], "shop");

    // The remote drops the whole wish for acknowledgments in a queue to which this server may not send.
    berlin.run_line("queue create acks").done();
    plant.run_line("queue purge payroll --discard").done();
    plant.run_line("send payroll moved --acknowledge failures --acknowledge-to acks@berlin --acknowledge-body").done();
    plant.run_line("queue move payroll shipments@berlin").done();
    let moved = &berlin.arrived("shipments", 3)[2];
    assert!(moved["body"] == "moved" && moved["acknowledge_to"].is_null() && moved["acknowledge_body"].is_null());
}

#[test]
fn a_dead_letter_returns_to_its_source_and_from_there_to_its_queue() {
    let berlin = start_berlin();
    let plant = start_plant(&berlin);
    let flags =
        ["send", "shipments@berlin", "x", "--dead-letter-at-source", "--ttrq", "1h", "--response-queue", "answers"];
    let id = plant.run(&[&flags[..], &ALL[..]].concat()).done().trim().to_owned();
    reject_next(&berlin);
    let letter = &plant.arrived("dead-letter", 1)[0];
    let told = ["id", "reason", "error", "queue", "response_queue"].map(|field| letter[field].as_str().unwrap());
    assert_eq!(told, [&id, "Rejected", "no such article", "shipments@berlin", "answers"]);
    assert_eq!((&letter["attempts"], &letter["time_to_reach_queue_ms"]), (&json!(1), &json!(3_600_000)));
    assert_eq!(berlin.queue("dead-letter")["messages"], 0);

    // A full return queue holds up only the acknowledgments that are fetched.
    plant.arrived("acks", 2);
    plant.run(&["queue", "set", "acks", "--quota-messages", "2"]).done();
    plant.run(&["dead-letter", "return", &id]).done();
    assert_eq!(berlin.run(&["receive", "shipments", "--wait", "60s"]).done(), "x\n");
    until("the acknowledgment waits", || berlin.remote("plant")["queues"].to_string().contains("is full"));
    plant.arrived("acks", 3);
    plant.run(&["queue", "set", "acks", "--quota-messages", "none"]).done();
    assert_eq!(sorted(&plant.arrived("acks", 4), "class"), ["ReachQueue", "ReachQueue", "Receive", "Rejected"]);
}

#[test]
fn a_returned_dead_letter_does_not_hide_the_resolved_one_with_its_id() {
    let mut berlin = start_berlin();
    let plant = start_plant(&berlin);
    berlin.start_again_to_crash("applied/arrive");
    let id = plant.run(&["send", "shipments@berlin", "x", "--dead-letter-at-source"]).done().trim().to_owned();
    berlin.wait_for_crash("applied/arrive");
    plant.run(&["remote", "resolve", "berlin", "dead-letter"]).done();
    berlin.start_again();
    reject_next(&berlin);
    plant.run(&["remote", "resume", "berlin"]).done();
    assert_eq!(sorted(&plant.arrived("dead-letter", 2), "reason"), ["Purged", "Rejected"]);
    for _ in 0..2 {
        plant.run(&["dead-letter", "return", &id, "--to", "payroll"]).done();
    }
    assert_eq!(sorted(&plant.arrived("payroll", 2), "id"), [id.clone(), id]);
}

#[test]
fn p85_a_late_message_ends_at_one_side() {
    let mut berlin = start_berlin();
    let plant = start_plant(&berlin);
    let (limit, pause) = sized(("200ms", 500), ("2s", 5_000));
    let send =
        |body| plant.run(&[&["send", "shipments@berlin", body, "--ttrq", limit], &ALL[..]].concat()).done().to_owned();
    berlin.kill();
    until("berlin is away", || plant.remote("berlin")["state"] == "away");
    send("never");
    assert_eq!(sorted(&plant.arrived("dead-letter", 1), "reason"), ["ReachQueueTimeout"]);
    assert_eq!(sorted(&plant.arrived("acks", 1), "class"), ["ReachQueueTimeout"]);
    berlin.start_again();
    plant.run(&["remote", "retry", "berlin"]).done();
    plant.run(&["send", "shipments@berlin", "first", "--wait-reached", "60s"]).done();

    berlin.signal(Signal::STOP);
    send("once");
    std::thread::sleep(Duration::from_millis(pause));
    berlin.signal(Signal::CONT);
    plant.arrived("acks", 2);
    let mut found = [berlin.bodies("shipments"), plant.bodies("dead-letter")].concat();
    found.sort();
    assert_eq!(found, ["first", "never", "once"]);
}

/// Sends messages to `shipments@berlin` that a consumer receives and rejects in turn, and calls `fault` with the number
/// of each round while they travel. Then each event has one acknowledgment, and each message is in the journal once.
pub fn acknowledge_over_faults(plant: &str, berlin: &str, mut fault: impl FnMut(u64)) {
    let (messages, faults) = sized((200, 2), (10_000, 40));
    let runtime = Runtime::new().unwrap();
    let [plant, berlin] = [plant, berlin].map(|url| runtime.block_on(Handfast::connect(url)).unwrap());
    let producer = runtime.block_on(plant.producer("plant")).unwrap();
    let consumer = runtime.spawn(async move {
        loop {
            let Ok(Some((transaction, message))) = berlin.begin_receive("shipments", Duration::from_secs(1)).await
            else {
                tokio::time::sleep(Duration::from_millis(20)).await;
                continue;
            };
            match message.text().unwrap().parse::<u64>().unwrap() % 2 {
                0 => drop(transaction.commit().await),
                _ => drop(transaction.rollback(Blame::Reject { error: "odd".to_owned() }).await),
            }
        }
    });
    let count = |queue| runtime.block_on(plant.queue(queue)).map_or(0, |view| view.messages);
    let mut expected = BTreeMap::new();
    for round in 0..faults {
        let numbers = round * messages / faults..(round + 1) * messages / faults;
        let options = SendOptions::new().acknowledge(Acknowledge::ALL, QueueName::new("acks").unwrap()).journal();
        let batch = numbers.clone().map(|number| Message::text(number.to_string())).collect();
        let sent =
            runtime.block_on(producer.send_as_with(numbers.start, 0, "shipments@berlin", batch, options)).unwrap();
        for (number, id) in numbers.clone().zip(sent.ids) {
            let end = if number % 2 == 0 { "Receive" } else { "Rejected" };
            expected.extend(["ReachQueue", end].map(|class| ((id.to_string(), class.to_owned()), 1)));
        }
        until("the acknowledgments of this round begin", || count("acks") > numbers.start * 2 + messages / faults);
        fault(round);
    }
    until("all acknowledgments have arrived", || count("acks") >= messages * 2);
    consumer.abort();
    let drain = |queue| {
        runtime.block_on(async {
            let (mut all, options) = (Vec::new(), ReceiveOptions::new().max(1_000).wait(Duration::ZERO));
            while let Some((transaction, batch)) = plant.begin_receive_with(queue, options.clone()).await.unwrap() {
                all.extend(batch);
                transaction.commit().await.into_result().unwrap();
            }
            all
        })
    };
    let mut found = BTreeMap::new();
    for acknowledgment in drain("acks") {
        let id = String::from_utf8(acknowledgment.properties.correlation_id.to_vec()).unwrap();
        *found.entry((id, acknowledgment.properties.label.clone())).or_insert(0) += 1;
    }
    assert_eq!(found, expected);
    let journaled = drain("shipments@berlin+journal");
    assert!(journaled.iter().map(|message| message.text().unwrap().parse::<u64>().unwrap()).eq(0..messages));
}

#[test]
fn a42_a43_acknowledgments_and_the_journal_are_exact_over_kills() {
    let mut berlin = start_berlin();
    let mut plant = start_plant(&berlin);
    plant.run(&["queue", "set", "shipments@berlin", "--journal", "1d"]).done();
    acknowledge_over_faults(&plant.url(), &berlin.url(), |round| {
        let victim = if round % 2 == 0 { &mut berlin } else { &mut plant };
        victim.restart();
    });
}
