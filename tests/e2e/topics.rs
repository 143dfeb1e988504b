//! Topics through the command line, HTTP and the Rust client, with crashes, a failover and several servers.

use std::os::unix::fs::PermissionsExt;

use handfast_client::{Handfast, Message, QueueSettings};
use handfast_wire::v1;
use handfast_wire::v1::reply::Answer;
use handfast_wire::v1::request::Ask;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::harness::session::Session;
use crate::harness::{Program, Server, handfast, http_get, sized, until};
use crate::http::request;

fn started_with(lines: &[&str]) -> Server {
    let server = Server::start();
    server.run_all(lines);
    server
}

fn wait_until_distributed(server: &Server, topic: &str) {
    until("the topic is empty", || server.queue(topic)["messages"] == 0);
}

#[test]
fn subscribers_get_what_their_filters_match() {
    let server = started_with(&[
        "queue create prices --topic",
        "queue create all",
        "queue create emea",
        "queue create acks",
        "send prices unwanted --acknowledge receive --acknowledge-to acks",
        "subscribe prices all",
        "subscribe prices emea --where region=emea --where label^=oil",
        "subscribe prices emea --where priority>=5",
        "send prices 1 --header region=emea --label oil.brent --key k",
        "send prices 2 --header region=emea --label gas",
        "send prices 3 --header region=emea --label oil --priority 5",
    ]);
    wait_until_distributed(&server, "prices");
    assert_eq!(server.bodies("all"), ["3", "1", "2"]);
    assert_eq!(server.bodies("emea"), ["3", "1"]);
    assert_eq!(server.json("peek acks")[0]["label"], "Receive");
    let (one, other) = (&server.json("peek all")[1], &server.json("peek emea")[1]);
    assert_eq!([&one["topic"], &one["key"], &one["label"]], ["prices", "k", "oil.brent"]);
    assert_ne!(one["id"], other["id"]);
    assert_eq!([&server.queue("prices")["topic"], &server.queue("all")["topic"]], [true, false]);
    assert!(http_get(server.address(), "/metrics").contains("handfast_topic_unmatched_total{queue=\"prices\"} 1"));

    // Exported copies can be imported again.
    let exported = server.run_line("peek emea --output json");
    server.run_with(&["send", "acks", "--messages"], exported.text().as_bytes()).done();

    let listed = server.run_line("queue subscriptions emea --output json").json();
    let filters = json!([["label^=oil", "region=emea"], ["priority>=5"]]);
    let expected = json!([{"topic": "prices", "queue": "emea", "filters": filters, "user": null, "state": "active", "on_demand": false}]);
    assert_eq!(listed, expected);
    assert!(server.run_line("queue subscriptions prices").ok().contains("label^=oil and region=emea"));
    server.run_line("unsubscribe prices emea --where priority>=5").done();
    server.run_line("queue delete all --discard").done();
    let listed = server.run_line("queue subscriptions prices --output json").json();
    assert_eq!((listed.as_array().unwrap().len(), &listed[0]["filters"]), (1, &json!([filters[0]])));
}

#[test]
fn bad_inputs_are_refused() {
    let server =
        started_with(&["queue create a --topic", "queue create b --topic", "queue create orders", "subscribe b a"]);
    let nine = format!("subscribe a orders{}", " --where a=b".repeat(9));
    for (line, code, expected) in [
        ("receive a", 1, "a is a topic; subscribe a queue to it"),
        ("subscribe orders x", 1, "orders is not a topic"),
        ("subscribe a b", 1, "b already sends to a"),
        ("subscribe a a", 1, "would form a cycle"),
        ("subscribe a x", 1, "does not exist"),
        ("subscribe a orders --where colour", 2, "not a condition, such as region=emea"),
        ("subscribe a orders --where priority=5", 2, "not a condition"),
        ("subscribe a orders --where size=>5", 2, "the = comes last"),
        ("subscribe a orders --on-demand", 1, "needs a topic of a remote"),
        (&nine, 1, "at most 8 conditions"),
        ("unsubscribe a orders", 1, "orders is not subscribed to a"),
        ("unsubscribe b a --where x=y", 1, "has no filter x=y"),
        ("queue set orders --topic", 1, "decided when it was created"),
    ] {
        let refused = server.run_line(line);
        assert!(refused.refused(code).contains(expected), "{line}: {}", refused.stderr);
    }
}

#[test]
fn http_manages_subscriptions() {
    let server = started_with(&["queue create emea"]);
    assert_eq!(request(&server, "PUT /v1/queues/prices", r#"{"topic": true}"#).status, 201);
    let body = r#"{"queue": "emea", "where": ["label=oil"]}"#;
    assert_eq!(request(&server, "POST /v1/queues/prices/subscribe", body).json()["subscribed"], true);
    assert_eq!(request(&server, "GET /v1/queues/emea/subscriptions", "").json()[0]["filters"], json!([["label=oil"]]));
    let (_, detail) =
        request(&server, "POST /v1/queues/prices/subscribe", r#"{"queue": "emea", "where": ["x"]}"#).refused(400);
    assert!(detail.contains("not a condition"), "{detail}");
    assert_eq!(request(&server, "POST /v1/queues/prices/unsubscribe", body).json()["subscribed"], false);
    assert_eq!(request(&server, "GET /v1/queues/prices/subscriptions", "").json(), json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_of_the_first_version_lists_a_topic() {
    let server = started_with(&["queue create prices --topic"]);
    let answer = Session::open(server.url()).await.request(Ask::ListQueues(v1::ListQueues::default())).await;
    assert!(
        matches!(&answer, Answer::Queues(list) if list.queues.iter().any(|queue| queue.name == "prices")),
        "{answer:?}"
    );
}

fn subscriber(number: usize) -> String {
    format!("s{number}")
}

/// Creates a topic that holds `messages` messages back. Its subscriber `s0` takes only one of them.
async fn fill_closed_topic(url: &str, subscribers: usize, messages: usize) {
    let client = Handfast::connect(url).await.unwrap();
    let closed = QueueSettings::new().topic(true).set("closed", "receives").unwrap();
    client.create_queue("prices", closed).await.unwrap();
    for number in 0..subscribers {
        let quota = if number == 0 { "1" } else { "none" };
        client
            .create_queue(&subscriber(number), QueueSettings::new().set("quota-messages", quota).unwrap())
            .await
            .unwrap();
        client.subscribe("prices", &subscriber(number), &[]).await.unwrap();
    }
    for number in 0..messages {
        // Every tenth body is shared.
        let body = vec![b'x'; if number % 10 == 0 { 5_000 } else { 100 }];
        client.send("prices", Message::bytes(body).label(number.to_string())).await.unwrap();
    }
}

/// Waits until the topic is empty, and checks the result of [`fill_closed_topic`].
fn assert_each_has_every_message(server: &Server, subscribers: usize, messages: usize) {
    let mut left = usize::MAX;
    while left > 0 {
        let waiting = || usize::try_from(server.queue("prices")["messages"].as_u64().unwrap()).unwrap();
        until("the topic makes progress", || waiting() < left);
        left = waiting();
    }
    let expected: Vec<String> = (0..messages).map(|number| number.to_string()).collect();
    for number in 1..subscribers {
        let found = server.run_line(&format!("peek s{number} --count {} --output json", 2 * messages)).json();
        let labels: Vec<&str> = found.as_array().unwrap().iter().map(|copy| copy["label"].as_str().unwrap()).collect();
        assert_eq!(labels, expected, "s{number}");
    }
    assert_eq!([&server.queue("s0")["messages"], &server.queue("dead-letter")["messages"]], [1, messages - 1]);
    let groups = server.run_line("dead-letter groups --output json").json();
    assert_eq!([&groups[0]["queue"], &groups[0]["reason"]], ["s0", "QueueExceedMaximumSize"]);
    assert!(server.peak_memory() < 300 << 20, "{} MiB", server.peak_memory() >> 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_at_each_crash_point_loses_and_repeats_no_copy() {
    let (subscribers, messages) = sized((30, 330), (1_000, 1_000));
    let mut server = Server::start();
    fill_closed_topic(&server.url(), subscribers, messages).await;
    server.start_again_to_crash("proposing/distribute");
    // The server may crash before it responds.
    server.run_line("queue set prices --closed none");
    server.wait_for_crash("proposing/distribute");
    for point in ["log-writing", "log-written", "log-synced", "applying", "applied"] {
        server.crash_at_start(&format!("{point}/distribute"));
    }
    server.start_again();
    assert_each_has_every_message(&server, subscribers, messages);
    println!("peak memory: {} MiB", server.peak_memory() >> 20);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly"]
async fn nightly_a_failover_loses_and_repeats_no_copy() {
    let (subscribers, messages) = (20, 300);
    let mut cluster = Cluster::start();
    fill_closed_topic(&cluster.url(), subscribers, messages).await;
    let leader = cluster.leader();
    cluster.run(&["queue", "set", "prices", "--closed", "none"]).done();
    cluster[leader].kill();
    assert_each_has_every_message(&cluster[cluster.leader()], subscribers, messages);
    cluster[leader].start_again();
    cluster.compare();
}

fn start_named(name: &str, lines: &[&str]) -> Server {
    let server = Server::start_with(&["--name", name]);
    server.run_all(lines);
    server
}

/// Waits until the subscriptions of the topic `prices` have these filters.
#[track_caller]
fn wait_for_filters(server: &Server, expected: &Value) {
    until(&format!("prices has the filters {expected}"), || {
        let listed = server.run_line("queue subscriptions prices --output json").json();
        let of_topic = listed.as_array().unwrap().iter().filter(|found| found["topic"] == "prices");
        of_topic.map(|found| found["filters"].clone()).collect::<Value>() == *expected
    });
}

#[test]
#[ignore = "nightly"]
fn nightly_a_regional_server_asks_only_for_what_its_subscribers_want() {
    let hq = start_named("hq", &["queue create prices --topic"]);
    let add_hq = format!("remote add hq {}", hq.url());
    let region =
        start_named("region", &["queue create prices --topic", &add_hq, "subscribe prices@hq prices --on-demand"]);
    let add_region = format!("remote add region {}", region.url());
    let mut shop =
        start_named("shop", &["queue create mine", &add_region, "subscribe prices@region mine --where label=oil"]);
    wait_for_filters(&hq, &json!([[["label=oil"]]]));
    let refused = region.run_line("subscribe prices@hq prices --where a=b");
    assert!(refused.refused(1).contains("follow the subscriptions of prices"));

    shop.kill();
    let large = "x".repeat(100_000);
    for (body, label) in [("1", "oil"), ("2", "gas"), (&large, "oil"), ("4", "coal")] {
        hq.run_with(&["send", "prices", "--label", label], body.as_bytes()).done();
    }
    wait_until_distributed(&hq, "prices");
    shop.start_again();
    shop.wait_for_bodies("mine", &["1", &large]);
    assert_eq!(shop.json("peek mine")[0]["topic"], "prices");
    assert!(http_get(hq.address(), "/metrics").contains("handfast_topic_unmatched_total{queue=\"prices\"} 2"));

    // Too many filters become one for everything, until their subscriber is deleted.
    region.run_line("queue create many").done();
    for number in 0..64 {
        region.run_line(&format!("subscribe prices many --where n={number}")).done();
    }
    wait_for_filters(&hq, &json!([[[]]]));
    region.run_line("queue delete many").done();
    wait_for_filters(&hq, &json!([[["label=oil"]]]));
    shop.run_line("queue delete mine --discard").done();
    wait_for_filters(&hq, &json!([]));
}

#[test]
fn a_refused_subscription_is_a_dead_letter_that_can_be_returned() {
    let hq = start_named("hq", &["queue create orders"]);
    let add_hq = format!("remote add hq {}", hq.url());
    let shop = start_named("shop", &["queue create mine", &add_hq, "subscribe prices@hq mine --where a=1"]);
    until("the request is refused", || shop.queue("dead-letter")["messages"] == 1);
    shop.run_line("subscribe orders@hq mine").done();
    until("the request is refused", || shop.queue("dead-letter")["messages"] == 2);
    let letters = shop.run_line("dead-letter list --output json").json();
    let letter = |queue: &str| letters.as_array().unwrap().iter().find(|letter| letter["queue"] == queue).unwrap();
    assert!(letter("orders@hq")["error"].as_str().unwrap().contains("orders is not a topic"), "{letters}");
    assert!(letter("prices@hq")["error"].as_str().unwrap().contains("no topic prices"), "{letters}");
    assert!(shop.run_line("subscribe prices@hq mine@hq").refused(1).contains("a queue of this server"));
    assert!(shop.run_line("subscribe prices@hq mine --on-demand").refused(1).contains("a local topic"));

    // The returned request has the filters of today.
    hq.run_line("queue create prices --topic").done();
    shop.run_line("subscribe prices@hq mine --where a=2").done();
    shop.run(&["dead-letter", "return", letter("prices@hq")["id"].as_str().unwrap()]).done();
    shop.run_line("send prices@hq x --header a=2").done();
    shop.wait_for_bodies("mine", &["x"]);
    wait_for_filters(&hq, &json!([[["a=1"], ["a=2"]]]));
    assert_eq!(shop.run_line("queue subscriptions mine --output json").json()[0]["state"], "remote");
    shop.run_line("unsubscribe prices@hq mine").done();
    wait_for_filters(&hq, &json!([]));
}

#[test]
fn p42_a_subscription_at_an_adopted_remote_is_a_dead_letter_that_can_be_returned() {
    let [lost, new] = [(); 2].map(|()| start_named("hq", &["queue create prices --topic"]));
    let add = |hq: &Server| format!("remote add hq {}", hq.url());
    let shop = start_named("shop", &["queue create mine", &add(&lost), "subscribe prices@hq mine --where a=1"]);
    wait_for_filters(&lost, &json!([[["a=1"]]]));
    until("the request is confirmed", || shop.queue("prices@hq")["messages"] == 0);
    shop.run_all(&["remote add ops", "queue set errors@ops --ttrq 1h", "queue set prices@hq --dead-letter errors@ops"]);
    shop.run_all(&[&add(&new), "remote adopt hq"]);
    let letter = &shop.run_line("dead-letter list --output json").json()[0];
    assert!(letter["error"].as_str().unwrap().contains("may lack this subscription"), "{letter}");
    shop.run_line("dead-letter return --all").done();
    wait_for_filters(&new, &json!([[["a=1"]]]));
    new.run_all(&["send prices x --header a=1"]);
    shop.wait_for_bodies("mine", &["x"]);
}

#[test]
fn p42_an_idle_subscriber_notices_that_a_remote_has_lost_its_request() {
    let mut hq = start_named("hq", &["queue create prices --topic"]);
    let shop = start_named("shop", &["queue create mine", &format!("remote add hq {}", hq.url())]);
    let wait_for = |state: &str| until(state, || shop.remote("hq")["state"] == state);
    wait_for("connected");
    let backup = hq.path("backup");
    hq.run_all(&[&format!("backup {}", backup.display())]);
    shop.run_all(&["subscribe prices@hq mine"]);
    until("the request is confirmed", || shop.queue("prices@hq")["messages"] == 0);
    shop.run_all(&["remote retry hq", "send prices@hq x --wait-reached 60s"]);
    shop.wait_for_bodies("mine", &["x"]);
    hq.restore(&backup);
    wait_for("stopped");
    assert!(shop.remote("hq")["problem"].as_str().unwrap().contains("has lost"));
}

#[test]
fn p42_a_subscription_is_unconfirmed_until_the_remote_accepts_its_own_request() {
    let hq = start_named("hq", &["queue create prices --topic"]);
    let mut shop =
        start_named("shop", &["queue create one", "queue create two", &format!("remote add hq {}", hq.url())]);
    let problem_after = |shop: &Server, lines: &[&str]| {
        shop.run_all(lines);
        until("all is answered", || shop.queue("prices@hq")["messages"] == 0);
        shop.remote("hq")["problem"].as_str().unwrap().to_owned()
    };
    assert_eq!(problem_after(&shop, &["subscribe prices@hq one", "subscribe prices@hq two"]), "");
    shop.run_all(&["remote adopt hq", "queue purge dead-letter --discard"]);
    assert!(problem_after(&shop, &["send prices@hq x"]).contains("the subscription of one to prices@hq"));
    shop.restart();
    assert!(problem_after(&shop, &["subscribe prices@hq one"]).contains("the subscription of two to prices@hq"));
    assert_eq!(problem_after(&shop, &["subscribe prices@hq two"]), "");
    // The acceptance of a request from before the report does not count.
    let early = [
        "remote pause hq",
        "unsubscribe prices@hq one",
        "subscribe prices@hq two",
        "remote adopt hq",
        "remote resume hq",
    ];
    assert!(problem_after(&shop, &early).contains("the subscription of two to prices@hq"));
    assert_eq!(problem_after(&shop, &["dead-letter return --all"]), "");
    let purged = ["remote pause hq", "subscribe prices@hq one", "queue purge prices@hq --discard", "remote resume hq"];
    assert!(problem_after(&shop, &purged).contains("the subscription of one to prices@hq"));
    shop.run_all(&["unsubscribe prices@hq one", "subscribe missing@hq one"]);
    until("the request is refused", || problem_after(&shop, &[]).contains("the subscription of one to missing@hq"));
}

#[test]
fn p42_a_subscriber_notices_that_the_server_of_its_topic_has_removed_it() {
    let hq = start_named("hq", &["queue create prices --topic"]);
    let shop =
        start_named("shop", &["queue create Mine", &format!("remote add hq {}", hq.url()), "subscribe prices@hq mine"]);
    let problem = || shop.remote("hq")["problem"].as_str().unwrap().to_owned();
    until("the request is confirmed", || shop.queue("prices@hq")["messages"] == 0);
    hq.run_all(&["remote remove shop"]);
    shop.run_all(&["remote retry hq"]);
    std::thread::sleep(std::time::Duration::from_secs(25));
    until("the repeated check finds the same difference", || {
        problem().contains("has other subscriptions to prices@hq")
    });
    shop.run_all(&["queue create unread --topic", "subscribe prices@hq unread --on-demand"]);
    shop.run_all(&["subscribe prices@hq mine", "send prices@hq x --wait-reached 60s", "remote retry hq"]);
    until("the two agree", || problem().is_empty());
    shop.wait_for_bodies("mine", &["x"]);
}

#[test]
fn the_end_of_a_subscription_at_a_remote_is_a_dead_letter_that_can_be_returned() {
    let hq = start_named("hq", &["queue create prices --topic"]);
    let add_hq = format!("remote add hq {}", hq.url());
    let shop = start_named("shop", &["queue create mine", &add_hq, "subscribe prices@hq mine --where a=1"]);
    for end in [&["queue delete prices", "queue create prices --topic"][..], &["unsubscribe prices mine@shop"]] {
        wait_for_filters(&hq, &json!([[["a=1"]]]));
        hq.run_all(end);
        until("the notice arrives", || shop.queue("dead-letter")["messages"] == 1);
        let letter = &shop.run_line("dead-letter list --output json").json()[0];
        assert_eq!([&letter["queue"], &letter["label"]], ["prices@hq", "Subscription of mine"]);
        assert!(letter["error"].as_str().unwrap().contains("publications may be missed"), "{letter}");
        shop.run_line("dead-letter return --all").done();
    }
    wait_for_filters(&hq, &json!([[["a=1"]]]));
    hq.run_line("send prices x --header a=1").done();
    shop.wait_for_bodies("mine", &["x"]);
    assert_eq!([&hq.queue("dead-letter")["messages"], &shop.queue("dead-letter")["messages"]], [0, 0]);
}

#[test]
fn subscribing_from_another_server_needs_the_permission_to_receive() {
    let hq = start_named("hq", &["queue create prices --topic"]);
    let key = hq.add_user(&["shop"]);
    hq.run_line("queue grant prices shop WriteMessage").done();
    let keys = hq.path("shop-keys");
    std::fs::write(&keys, format!("{}:*:*:{key}\n", hq.address())).unwrap();
    std::fs::set_permissions(&keys, std::fs::Permissions::from_mode(0o600)).unwrap();
    let variables = vec![("PGPASSFILE".to_owned(), keys.display().to_string())];
    let program = Program { launcher: handfast, flags: Vec::new(), variables };
    let shop = Server::launch(program, tempfile::tempdir().unwrap(), "127.0.0.1:0", None);
    for line in ["queue create mine", &format!("remote add hq {}", hq.url()), "subscribe prices@hq mine"] {
        shop.run_line(line).done();
    }
    until("the request is refused", || shop.queue("dead-letter")["messages"] == 1);
    assert!(shop.run_line("dead-letter list --output json").text().contains("lacks the permission ReceiveMessage"));

    hq.run_line("queue revoke prices shop WriteMessage").done();
    hq.run_line("queue grant prices shop ReceiveMessage").done();
    shop.run_line("subscribe prices@hq mine").done();
    wait_for_filters(&hq, &json!([[[]]]));
    hq.run_line("send prices 1").done();
    shop.wait_for_bodies("mine", &["1"]);
    shop.run_line("send prices@hq forbidden").done();
    until("the message is refused", || shop.queue("dead-letter")["messages"] == 2);
    hq.run_line("queue revoke prices shop ReceiveMessage").done();
    let listed = hq.run_line("queue subscriptions prices --output json").json();
    assert_eq!([&listed[0]["user"], &listed[0]["state"]], ["shop", "suspended"]);
}

#[test]
fn a_cycle_over_two_servers_ends_after_eight_topics() {
    let (east, west) =
        (start_named("east", &["queue create t --topic"]), start_named("west", &["queue create t --topic"]));
    for (server, name, other) in [(&east, "west", &west), (&west, "east", &east)] {
        server.run(&["remote", "add", name, &other.url()]).done();
        server.run_line(&format!("subscribe t t@{name}")).done();
    }
    east.run_line("send t x").done();
    until("the copy is dead-lettered", || east.queue("dead-letter")["messages"] == 1);
    assert_eq!(east.run_line("dead-letter list --output json").json()[0]["reason"], "TooManyTopics");
    assert!(crate::http::console::shown(&east, "/dead-letters").contains("has passed 8 topics"));
}

#[tokio::test(flavor = "multi_thread")]
async fn temporary_queues_are_topics_and_subscribers() {
    let hq = start_named("hq", &["queue create prices --topic"]);
    let add_hq = format!("remote add hq {}", hq.url());
    let mut region =
        start_named("region", &["queue create prices --topic", &add_hq, "subscribe prices@hq prices --on-demand"]);
    let client = Handfast::connect(&region.url()).await.unwrap();
    let topic = client.create_temporary_queue(QueueSettings::new().topic(true)).await.unwrap();
    let small = client.create_temporary_queue(QueueSettings::new().set("quota-messages", "1").unwrap()).await.unwrap();
    client.subscribe("prices", &topic, &["label=oil"]).await.unwrap();
    client.subscribe(&topic, &small, &[]).await.unwrap();
    assert!(client.subscribe("prices@hq", &small, &[]).await.unwrap_err().to_string().contains("not temporary"));
    let refused = client.subscribe("prices", &format!("{small}@hq"), &[]).await.unwrap_err();
    assert!(refused.to_string().contains("temporary queue of another server"), "{refused}");
    wait_for_filters(&hq, &json!([[["label=oil"]]]));

    for body in ["1", "2"] {
        client.send(&topic, Message::text(body)).await.unwrap();
    }
    wait_until_distributed(&region, &topic);
    assert_eq!((region.bodies(&small), &region.queue("dead-letter")["messages"]), (vec!["1".to_owned()], &json!(0)));
    // The restart ends the subscriptions, and with them the demand.
    region.restart();
    wait_for_filters(&hq, &json!([]));
}
