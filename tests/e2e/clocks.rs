//! Servers with wrong clocks. libfaketime gives each process a wall clock of its own.

use std::env::consts::ARCH;
use std::fs;
use std::path::Path;
use std::time::Duration;

use handfast_client::Handfast;
use handfast_protocol::Timestamp;
use handfast_server::wall_clock;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::harness::{Run, Server, each, free_address, http_get, until};
use crate::http::request;
use crate::http::visitor::Visitor;

const HOUR: Duration = Duration::from_secs(3600);

pub fn set_clock(server: &Server, offset: &str) {
    fs::write(server.path("offset.new"), offset).unwrap();
    fs::rename(server.path("offset.new"), server.path("offset")).unwrap();
}

/// Kills the server, and gives its next process a clock with this offset.
fn stop_with_clock(server: &mut Server, offset: &str) {
    until("the time is saved", || server.data().join("clock").exists());
    server.kill();
    set_clock(server, offset);
    server.program.variables = fake_clock(server);
}

/// The environment of a process whose clock follows [`set_clock`].
pub fn fake_clock(server: &Server) -> Vec<(String, String)> {
    let places = [&format!("lib/{ARCH}-linux-gnu"), "lib64", "lib"];
    let libraries = places.map(|place| format!("/usr/{place}/faketime/libfaketimeMT.so.1"));
    let library = libraries.into_iter().find(|file| Path::new(file).exists()).expect("libfaketime is installed");
    let switches = ["FAKETIME_NO_CACHE", "FAKETIME_DONT_FAKE_MONOTONIC", "NO_FAKE_STAT"];
    let files = [("LD_PRELOAD", library), ("FAKETIME_TIMESTAMP_FILE", server.path("offset").display().to_string())];
    let variables = switches.map(|name| (name, "1".to_owned())).into_iter().chain(files);
    variables.map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Leaves the server as little to compare its clock with as a reboot does.
fn forget_boot(server: &Server) {
    fs::remove_file(server.data().join("clock")).unwrap();
}

fn set_timers(server: &Server) {
    server.run_all(&["queue create q", "send q offer --ttbr 1h --once first", "send q rent --after 12h"]);
}

#[track_caller]
fn assert_timers_run(server: &Server) {
    server.run_all(&["send q offer --ttbr 1h --once first"]);
    assert_eq!(each(&server.json("peek q"), "body"), ["offer"]);
    assert_eq!([&server.queue("q")["scheduled"], &server.queue("dead-letter")["messages"]], [1, 0]);
}

#[track_caller]
fn assert_alerts(server: &Server, gauge: &str, remedy: &str) {
    for command in ["status", "member list"] {
        assert!(server.run_line(command).text().contains(remedy), "{command}");
    }
    let (metrics, prefix) = (http_get(server.address(), "/metrics"), format!("handfast_{gauge} "));
    assert_ne!(metrics.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap(), "0");
    Visitor::new(server).sees("", &[remedy]);
    until("the log names the remedy", || server.log().contains(remedy));
}

#[test]
fn p108_a_single_server_follows_a_jump_only_when_it_is_confirmed() {
    let mut server = Server::start();
    set_timers(&server);
    stop_with_clock(&mut server, "+2d");
    server.start_again();
    assert_timers_run(&server);
    set_clock(&server, "+0");
    assert_eq!(server.json("status")["clock_problem"], Value::Null);
    let begun = request(&server, "POST /v1/transactions", "");

    set_clock(&server, "+3d");
    let commit = format!("POST /v1/transactions/{}/commit", begun.header("handfast-transaction").unwrap());
    assert_eq!(request(&server, &commit, "").json()["outcome"], "committed");
    assert_alerts(&server, "clock_jump_seconds", "handfast clock confirm");
    assert_timers_run(&server);
    server.run_line("clock repair").refused(1);

    let user = server.json("user add ann --expires 1h");
    let as_ann = Run::of(server.command(&["clock", "confirm"]).env("HANDFAST_KEY", user["key"].as_str().unwrap()));
    assert!(as_ann.stderr.contains("only an administrator"), "{}", as_ann.stderr);
    server.run_all(&["clock confirm"]);
    until("the timers end", || each(&server.json("peek q"), "body") == ["rent"]);
    assert_eq!(each(&server.json("audit --action clock"), "action"), ["clock.confirm"]);
}

#[test]
fn p109_a_log_that_is_ahead_is_repaired_and_keeps_its_timers() {
    let mut server = Server::start().with_queues(&["earlier"]);
    let created = server.queue("earlier")["created_at"].clone();
    stop_with_clock(&mut server, "+1y");
    forget_boot(&server);
    server.start_again();
    set_timers(&server);
    set_clock(&server, "+0");
    let tomorrow = wall_clock().after(24 * HOUR);
    let send = format!("send q fixed --at {tomorrow}");
    assert!(server.run_line(&send).refused(1).contains("handfast clock repair"));
    request(&server, &format!("POST /v1/queues/q/messages?at={tomorrow}"), "fixed").refused(409);
    assert_alerts(&server, "clock_log_ahead_seconds", "handfast clock repair");

    assert_eq!(request(&server, "POST /v1/clock/repair", "").status, 200);
    server.restart();
    assert!(server.run_line("clock repair").done().starts_with("nothing to repair"));
    assert_timers_run(&server);
    server.run_all(&[&send]);
    let is_near = |date: &str, other: Timestamp| date.parse::<Timestamp>().unwrap().0.abs_diff(other.0) < 600_000;
    let scheduled = server.json("peek q+later");
    let [rent, fixed] = each(&scheduled, "deliver_at")[..] else { panic!("{scheduled}") };
    assert!(is_near(rent, wall_clock().after(12 * HOUR)) && fixed == tomorrow.to_string(), "{scheduled}");
    let audit = server.json(&format!("audit --since 1h --until {tomorrow}"));
    assert_eq!(each(&audit, "action"), ["queue.create", "queue.create", "clock.repair"]);
    assert!(each(&audit, "at").iter().all(|at| is_near(at, wall_clock())), "{audit}");
    assert_eq!(server.queue("earlier")["created_at"], created);
}

#[test]
fn p109_a_message_for_a_date_keeps_it_over_a_repair() {
    let mut server = Server::start().with_queues(&["q"]);
    let date = wall_clock().after(30 * HOUR);
    server.run_all(&[&format!("send q fixed --at {date}"), "send q timer --after 30h", "queue create forwarded"]);
    let source = Server::start();
    source.run_all(&[&format!("remote add hq {}", server.url()), &format!("send forwarded@hq far --at {date}")]);
    until("the message is forwarded", || server.queue("forwarded")["scheduled"] == 1);
    let restart = |server: &mut Server, offset| {
        stop_with_clock(server, offset);
        forget_boot(server);
        server.start_again();
    };
    restart(&mut server, "+24h");
    set_clock(&server, "+0");
    until("the log is repaired", || !server.run_line("clock repair").done().starts_with("nothing"));
    assert_eq!(each(&server.json("peek q+later"), "deliver_at")[0], date.to_string());
    restart(&mut server, "+7h");
    until("the timer ends", || server.bodies("q") == ["timer"]);
    assert_eq!(each(&server.json("peek q+later"), "deliver_at"), [date.to_string()]);
    assert!(server.bodies("forwarded").is_empty());
    restart(&mut server, "+31h");
    until("the forwarded message is due", || server.bodies("forwarded") == ["far"]);
    until("the date comes", || server.bodies("q") == ["timer", "fixed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn p109_a_signing_key_that_was_dropped_before_a_repair_stays_dropped() {
    let (mut hq, till) = (Server::start_with(&["--name", "hq"]), Server::start_with(&["--name", "till"]));
    hq.run_all(&["directory create acme --site main", "queue create q"]);
    till.run(&["directory", "join", &hq.url(), "--site", "main"]).done();
    stop_with_clock(&mut hq, "+2d");
    forget_boot(&hq);
    hq.start_again();
    let key = hq.add_user(&["shop", "--administrator"]);
    hq.run_all(&["keypair create shop", "user signing-key shop shop.pub", "send q early --sign shop.key"]);
    let id = hq.json("user signing-keys")[0]["id"].as_str().unwrap().to_owned();
    hq.run(&["user", "drop-signing-key", "shop", &id]).done();
    let end_at_till = || {
        let shown = request(&till, &format!("GET /v1/signing-keys/{id}"), "");
        (shown.status == 200).then(|| shown.json())?["ended_at"].as_str()?.parse::<Timestamp>().ok()
    };
    until("the end is published", || end_at_till().is_some());
    let consumer = Handfast::connect_with_key(&hq.url(), &key).await.unwrap();
    let verify_next = async || {
        let mut transaction = consumer.begin().await.unwrap();
        let received = transaction.receive("q").await.unwrap();
        transaction.commit().await.into_result().unwrap();
        consumer.verify(&received, None).await
    };
    verify_next().await.unwrap();

    set_clock(&hq, "+0");
    hq.run_all(&["clock repair", "send q late --sign shop.key"]);
    assert!(verify_next().await.unwrap_err().to_string().contains("was dropped"));
    until("the repaired end is published", || end_at_till().is_some_and(|end| end <= wall_clock()));
}

#[test]
fn p107_a_leader_with_a_new_address_counts_the_downtime_before_it_serves() {
    let mut cluster = Cluster::start();
    cluster[0].run_all(&["queue create q"]);
    cluster.until("b leads", || cluster[0].run_line("member lead b").code == Some(0));
    for member in [0, 2, 1] {
        stop_with_clock(&mut cluster[member], "+2d");
        forget_boot(&cluster[member]);
    }
    cluster[0].start_again();
    let old = cluster.members.remove(1);
    let moved = Server::launch(old.program.clone(), old.into_directory(), &free_address(), None);
    until("b serves", || moved.run_line("send q first").code == Some(0));
    let sent_at: Timestamp = each(&moved.json("peek q"), "sent_at")[0].parse().unwrap();
    assert!(sent_at > wall_clock().after(47 * HOUR), "{sent_at}");
}

#[test]
fn p107_the_log_follows_only_a_majority_of_the_clocks() {
    let mut cluster = Cluster::start();
    set_timers(&cluster[0]);
    for member in &mut cluster.members {
        stop_with_clock(member, "+0");
        forget_boot(member);
    }
    // With two voters running, neither can tell which clock is wrong, and both may lead.
    set_clock(&cluster[0], "+2d");
    cluster.members[..2].iter_mut().for_each(Server::start_again);
    cluster.until("the wrong clock leads", || cluster[0].run_line("member lead a").code == Some(0));
    assert_timers_run(&cluster[0]);
    assert!(cluster[0].run_line("clock confirm").refused(1).contains("majority"));

    set_clock(&cluster[1], "+2d");
    cluster.until("the timers end", || each(&cluster[0].json("peek q"), "body") == ["rent"]);
    cluster.members.iter().for_each(|member| set_clock(member, "+0"));
    cluster.until("the log is ahead", || cluster[1].run_line("member list").text().contains("handfast clock repair"));
    cluster[1].run_all(&["clock repair"]);
    cluster[2].start_again();
    cluster.wait_until_one_may_fail();
    cluster.restart_leader();
    assert_eq!(cluster[2].json("status")["clock_problem"], Value::Null);
    cluster.compare();
}
