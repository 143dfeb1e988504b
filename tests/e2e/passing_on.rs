//! Whose permissions count when messages pass between users (S26 to S30). The simulation of this name tries each way
//! with each missing permission.

use crate::harness::{Run, Server, until};

/// Adds a user, and returns a function that runs a command line with its key.
fn user<'a>(server: &'a Server, args: &[&str]) -> impl Fn(&str) -> Run + use<'a> {
    let key = server.add_user(args);
    move |line| Run::of(server.command(&Vec::from_iter(line.split(' '))).env("HANDFAST_KEY", &key))
}

fn first_id(server: &Server, queue: &str) -> String {
    server.run(&["peek", queue, "--output", "json"]).json()[0]["id"].as_str().unwrap().to_owned()
}

fn wait_for_letters(server: &Server, count: u64) {
    until("the copies are dead letters", || server.queue("dead-letter")["messages"] == count);
}

#[test]
fn s27_each_request_of_a_forwarded_batch_keeps_its_verdict() {
    let server = Server::start().with_queues(&["front", "back", "payouts"]);
    let [cashier, intern, service] = ["cashier", "intern", "service"].map(|name| user(&server, &[name]));
    server.run_all(&[
        "queue grant front everyone FullControl",
        "queue grant back service FullControl",
        "queue grant payouts service WriteMessage",
        "queue grant payouts cashier WriteMessage",
        "queue grant payouts intern ReceiveMessage",
    ]);
    intern("send front denied --response-queue payouts").done();
    cashier("send front allowed --response-queue payouts").done();
    for file in ["queue = 'front'\nbatch = 10\n[send]\nqueue = 'back'", "queue = 'back'\n[reply]"] {
        std::fs::write(server.path("step.toml"), file).unwrap();
        service("trigger run step.toml --until-empty").done();
    }
    assert!(
        intern(&format!("dead-letter return {}", first_id(&server, "dead-letter"))).refused(1).contains("WriteMessage")
    );
    assert_eq!(server.bodies("payouts"), ["allowed"]);
}

#[test]
fn s28_a_subscriber_removes_nothing_from_a_topic() {
    let (hq, server) = (Server::start(), Server::start());
    let reader = user(&server, &["reader"]);
    server.run_all(&[&format!("remote add hq {}", hq.url()), "remote pause hq"]);
    server.run_all(&[
        "queue create all --topic",
        "queue create prices --topic --closed receives",
        "subscribe all prices",
    ]);
    server.run_all(&["send prices dead", "queue purge prices --to-dead-letter", "send prices later --after 1h"]);
    reader("queue create mine").done();
    for topic in ["prices", "prices@hq"] {
        server.run_all(&[&format!("queue grant {topic} reader GenericRead"), &format!("send {topic} waiting")]);
        reader(&format!("subscribe {topic} mine")).done();
        reader(&format!("unsubscribe {topic} mine")).done();
    }
    let id = |queue| first_id(&server, queue);
    for line in [
        "queue purge prices --discard",
        "queue purge prices@hq --discard",
        "queue move prices mine",
        "queue move prices@hq mine",
        "queue move prices+later mine",
        &format!("cancel prices {}", id("prices+later")),
        &format!("dead-letter discard {}", id("dead-letter")),
        &format!("dead-letter return {} --to mine", id("dead-letter")),
        "unsubscribe all prices",
    ] {
        assert!(reader(line).refused(1).contains("SetQueueProperties"), "{line}");
    }
    server.run_all(&["queue grant prices reader SetQueueProperties"]);
    reader("queue move prices mine").done();
}

#[test]
fn s29_local_and_remote_subscriptions_are_suspended_and_inherited_alike() {
    let (hq, server) = (Server::start(), Server::start());
    let (reader, _heir) = (user(&server, &["reader"]), user(&server, &["heir"]));
    server.run_all(&[&format!("remote add hq {}", hq.url()), "user add-group readers", "user join reader readers"]);
    reader("queue create bad").done();
    reader("queue create mine --dead-letter bad").done();
    for (at, topic) in [(&server, "prices"), (&hq, "prices@hq")] {
        at.run_all(&["queue create prices --topic"]);
        server.run_all(&[&format!("queue grant {topic} readers ReceiveMessage")]);
        reader(&format!("subscribe {topic} mine")).done();
    }
    server.wait_for_bodies("prices@hq", &[]);
    let publish = |body| [&server, &hq].into_iter().for_each(|at| at.run_all(&[&format!("send prices {body}")]));

    assert!(server.run_line("user leave reader readers").stderr.contains("2 suspended subscriptions"));
    publish("withheld");
    wait_for_letters(&server, 2);
    assert_eq!(reader("dead-letter list --output json").json(), serde_json::json!([]));
    server.run_all(&["user join reader readers", "user join heir readers", "dead-letter return --all"]);

    server.run_all(&["user remove reader --heir heir"]);
    publish("inherited");
    server.wait_for_bodies("mine", &["withheld", "withheld", "inherited", "inherited"]);
    server.run_all(&["queue purge mine --to-dead-letter"]);
    assert_eq!(server.queue("bad")["messages"], 4);

    // Neither an heir's permissions nor the end of the subscription release what is withheld.
    server.run_all(&["user remove readers", "user remove heir --heir administrators"]);
    publish("suspended");
    wait_for_letters(&server, 2);
    server.run_all(&["remote pause hq"]);
    hq.run_all(&["send prices late"]);
    server.run_all(&["unsubscribe prices@hq mine", "remote resume hq"]);
    let letters = |at: &Server| at.queue("dead-letter")["messages"].as_u64().unwrap();
    until("the late copy is a dead letter", || letters(&hq) + letters(&server) == 3);
    assert_eq!(server.queue("mine")["messages"], 0);
}

#[test]
fn q29_a_verdict_does_not_apply_to_a_later_queue_of_the_same_name() {
    let server = Server::start().with_queues(&["front", "back", "payouts"]);
    let [cashier, intern] = ["cashier", "intern"].map(|name| user(&server, &[name]));
    server.run_all(&["queue create all --topic", "subscribe all back"]);
    for queue in ["payouts", "front", "back", "all"] {
        server.run_all(&[&format!("queue grant {queue} everyone WriteMessage")]);
    }
    for queue in ["front", "back", "all"] {
        intern(&format!("send {queue} denied --response-queue payouts")).done();
    }
    cashier("send back allowed --response-queue payouts").done();
    server.wait_for_bodies("all", &[]);
    server.run_all(&["queue delete payouts", "queue create payouts", "queue grant payouts cashier WriteMessage"]);
    for file in ["queue = 'front'\n[send]\nqueue = 'back'", "queue = 'back'\n[reply]"] {
        std::fs::write(server.path("step.toml"), file).unwrap();
        server.run_line("trigger run step.toml --until-empty").done();
    }
    assert_eq!(server.bodies("payouts"), ["allowed"]);
    wait_for_letters(&server, 3);
}

#[test]
fn s28_an_outgoing_queue_is_protected_before_its_first_subscription() {
    let (hq, server) = (Server::start(), Server::start());
    let reader = user(&server, &["reader"]);
    server.run_all(&[&format!("remote add hq {}", hq.url()), "remote pause hq"]);
    server.run_all(&["queue grant prices@hq reader GenericRead", "send prices@hq waiting"]);
    assert!(reader("queue purge prices@hq --discard").refused(1).contains("SetQueueProperties"));
    server.run_all(&["queue grant prices@hq reader WriteMessage"]);
    reader("queue purge prices@hq --discard").done();
}

#[test]
fn s29_the_end_of_a_suspended_subscription_releases_and_drops_no_copy() {
    let (hq, mut server) = (Server::start(), Server::start());
    let reader = user(&server, &["reader"]);
    server.run_all(&[&format!("remote add hq {}", hq.url())]);
    for topic in ["prices", "news"] {
        hq.run_all(&[&format!("queue create {topic} --topic")]);
        server.run_all(&[&format!("queue grant {topic}@hq reader ReceiveMessage")]);
    }
    for line in ["queue create a", "queue create b", "subscribe prices@hq a", "subscribe prices@hq b"] {
        reader(line).done();
    }
    server.wait_for_bodies("prices@hq", &[]);
    server.run_all(&["remote pause hq", "queue revoke prices@hq reader ReceiveMessage"]);
    for line in
        ["unsubscribe prices@hq a", "queue delete b", "queue create b", "subscribe news@hq a", "subscribe news@hq b"]
    {
        reader(line).done();
    }
    drop(reader);
    server.restart();
    hq.run_all(&["send prices late --drop-expired"]);
    hq.wait_for_bodies("prices", &[]);
    server.run_all(&["remote resume hq"]);
    wait_for_letters(&server, 2);

    server.run_all(&["subscribe prices@hq a"]);
    server.wait_for_bodies("prices@hq", &[]);
    hq.run_all(&["send prices permitted"]);
    server.wait_for_bodies("a", &["permitted"]);
}

#[test]
fn a_trigger_with_a_database_needs_no_permission_on_the_queue_manager() {
    let server = Server::start().with_queues(&["orders"]);
    let booker = user(&server, &["booker"]);
    let database = rusqlite::Connection::open(server.path("shop.db")).unwrap();
    database.execute("create table booking (id integer)", []).unwrap();
    server.run_all(&[
        "resource add shop --sqlite shop.db",
        "queue grant orders booker GetQueueProperties ReceiveMessage",
        r#"send orders {"id":7}"#,
    ]);
    let file = "queue = 'orders'\n[database]\nresource = 'shop'\nstatements = ['insert into booking values (:id)']";
    std::fs::write(server.path("book.toml"), file).unwrap();
    booker("trigger run book.toml --until-empty").done();
    assert_eq!(database.query_row("select id from booking", [], |row| row.get(0)), Ok(7));
}
