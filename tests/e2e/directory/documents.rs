//! The exchange of documents: what a machine publishes is found everywhere, also after it was cut off or restored.

use std::time::Instant;

use handfast_test_disks::say;

use super::Machines;
use crate::harness::{sized, until};
use crate::http::request;

fn publish(machines: &Machines, name: &str, prefix: &str, count: usize) {
    for number in 0..count {
        let created = request(&machines[name], &format!("PUT /v1/queues/{prefix}-{number}"), r#"{"public": true}"#);
        assert_eq!(created.status, 201, "{}", created.body);
    }
}

fn found(machines: &Machines, name: &str, text: &str) -> usize {
    machines.get(name, &format!("public-queues?text={text}&limit=1000")).as_array().unwrap().len()
}

#[test]
fn p47_a_machine_that_is_cut_off_finds_and_publishes_queues() {
    let (count, each) = (sized(3, 20), sized(4, 50));
    let mut machines = Machines::found("hub", "plant");
    (2..count).for_each(|number| machines.join(&format!("m{number}"), "plant"));
    machines.join("lone", "plant");
    let cable = machines.connect("lone", "hub");
    machines.leave_default("lone");
    let names = Vec::from_iter(machines.servers.keys().map(String::as_str));
    names.iter().for_each(|name| publish(&machines, name, "early", each));
    until("all find all", || names.iter().all(|name| found(&machines, name, "early") == count * each));

    cable.cut();
    publish(&machines, "lone", "late", each);
    publish(&machines, "hub", "missed", 1);
    until("lone finds its own", || found(&machines, "lone", "late") == each);
    for name in &names {
        assert_eq!(machines.run(name, "queue find early").lines().skip(1).count(), count * each, "at {name}");
        assert!(*name == "lone" || found(&machines, name, "late") == 0, "at {name}");
    }

    cable.mend();
    let mended = Instant::now();
    until("all find the late ones", || names.iter().all(|name| found(&machines, name, "late") == each));
    if sized(false, true) {
        say(&format!("{count} machines found the queues {:.1?} after the return", mended.elapsed()));
    }
    until("lone catches up", || found(&machines, "lone", "missed") == 1);
}

#[test]
fn p42_the_subscriptions_of_a_restored_or_removed_machine_are_reported() {
    let mut machines = Machines::found("hub", "plant");
    machines.join("shop", "plant");
    machines.settle();
    for name in ["hub", "shop"] {
        machines[name].run_all(&["queue create prices --topic", "queue create mine"]);
    }
    for (name, other) in [("hub", "shop"), ("shop", "hub")] {
        machines.run(name, &format!("subscribe prices@{other} mine"));
        until("it is confirmed", || machines.count(name, &format!("prices@{other}"), "messages") == 0);
    }
    let backup = machines["shop"].path("backup");
    machines.run("shop", &format!("backup {}", backup.display()));
    machines.server("shop").restore(&backup);
    let letters = || ["hub", "shop"].map(|name| machines.count(name, "dead-letter", "messages"));
    assert_eq!(letters(), [0, 0]);
    machines.run("shop", "directory adopt");
    until("both report the adoption", || letters() == [1, 1]);
    machines.at_founder(&["machine remove shop", "site create later"]);
    assert_eq!(letters()[0], 2);
    assert!(machines["hub"].remote("shop")["problem"].as_str().unwrap().contains("prices@shop get nothing"));
}

#[test]
fn p42_an_idle_subscriber_notices_that_a_machine_has_lost_one_of_its_requests() {
    let mut machines = Machines::found("hub", "plant");
    machines.join("shop", "plant");
    machines.settle();
    machines["hub"].run_all(&["queue create kept --topic", "queue create lost --topic"]);
    machines.run("shop", "queue create mine");
    let subscribe = |topic: &str| {
        machines.run("shop", &format!("subscribe {topic} mine"));
        until("it is confirmed", || machines.count("shop", topic, "messages") == 0);
    };
    subscribe("kept@hub");
    let backup = machines["hub"].path("backup");
    machines.run("hub", &format!("backup {}", backup.display()));
    subscribe("lost@hub");
    machines.server("hub").restore(&backup);
    machines.run("hub", "directory adopt");
    until("the loss stops the remote", || machines["shop"].remote("hub")["state"] == "stopped");
    assert!(machines["shop"].remote("hub")["problem"].as_str().unwrap().contains("has lost"));
}

#[test]
fn p47_a_restored_founder_publishes_only_when_it_is_adopted() {
    let mut machines = Machines::found("hub", "plant");
    machines.join("shop", "plant");
    let backup = machines["hub"].path("backup");
    machines.run("hub", &format!("backup {}", backup.display()));
    machines.run("hub", "site create newer");
    machines.run("shop", "queue create prices");
    machines.settle();
    machines.run("hub", "send prices@shop before --wait-reached 60s");

    machines.server("hub").restore(&backup);
    assert!(machines.run("hub", "directory show").contains("handfast directory adopt"));
    assert!(machines["hub"].run_line("site create refused").refused(1).contains("handfast directory adopt"));
    until("the founder has its latest topology back", || machines.run("hub", "site list").contains("newer"));

    machines.at_founder(&["directory adopt", "site create newest", "queue create orders --public"]);
    assert!(machines["hub"].run_line("remote adopt --all").stderr.contains("no remote is stopped"));
    machines.run("hub", "send prices@shop after --wait-reached 60s");
    until("shop believes it", || found(&machines, "shop", "orders") == 1);
    until("shop has all sites", || machines.get("shop", "sites").as_array().unwrap().len() == 3);
}
