//! `handfast remote`, with two servers: `plant` forwards to `berlin`.

use std::os::unix::fs::PermissionsExt;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use handfast_admin::RemoteOptions;
use handfast_admin::prelude::*;
use handfast_drivers::Secrets;
use handfast_test_disks::{FileSystem, LoopDisk, say, skipped};
use serde_json::{Value, json};

use crate::cli::metrics::assert_has;
use crate::harness::{Run, Running, Server, handfast, http_get, until};

/// A source, and its remote `berlin` with this queue.
pub fn plant_and_berlin(queue: &str) -> (Server, Server) {
    let (plant, berlin) = (Server::start(), Server::start().with_queues(&[queue]));
    plant.run(&["remote", "add", "berlin", &berlin.url()]).done();
    (plant, berlin)
}

/// Waits until the remote is as it should be.
fn wait_until(plant: &Server, is_it: impl Fn(&Value) -> bool) -> Value {
    let began = Instant::now();
    loop {
        let remote = plant.remote("berlin");
        if is_it(&remote) {
            return remote;
        }
        assert!(began.elapsed() < Duration::from_secs(30), "{remote}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn a_message_is_delivered_after_a_remote_outage() {
    let (plant, mut berlin) = (Server::start(), Server::start());
    berlin.run(&["queue", "create", "shipments"]).done();
    assert_eq!(plant.run(&["remote", "add", "berlin", &berlin.url()]).done(), "remote berlin added\n");
    plant.run_with(&["send", "shipments@berlin", "--lines"], b"1\n2\n3\n").done();
    wait_until(&plant, |remote| remote["waiting"] == 0);
    assert_eq!(berlin.bodies("shipments"), ["1", "2", "3"]);

    berlin.kill();
    wait_until(&plant, |remote| remote["state"] == "away");
    plant.run_with(&["send", "shipments@berlin", "--lines"], b"4\n5\n").done();
    assert_eq!(plant.remote("berlin")["waiting"], 2);
    berlin.start_again();
    wait_until(&plant, |remote| remote["waiting"] == 0);
    assert_eq!(berlin.bodies("shipments"), ["1", "2", "3", "4", "5"]);
}

#[test]
fn a_message_that_berlin_refuses_is_a_dead_letter_at_plant() {
    let (plant, berlin) = (Server::start(), Server::start());
    plant.run(&["remote", "add", "berlin", &berlin.url()]).done();
    plant.run(&["send", "none@berlin", "x"]).done();
    wait_until(&plant, |remote| remote["waiting"] == 0);
    let letters = plant.run(&["dead-letter", "list", "--output", "json"]).json();
    assert_eq!((&letters[0]["reason"], &letters[0]["queue"]), (&json!("BadDestinationQueue"), &json!("none@berlin")));
    berlin.run(&["queue", "create", "none"]).done();
    let groups = plant.run(&["dead-letter", "groups", "--output", "json"]).json();
    plant.run(&["dead-letter", "return", "--group", groups[0]["group"].as_str().unwrap()]).done();
    wait_until(&plant, |remote| remote["waiting"] == 0);
    assert_eq!(berlin.bodies("none"), ["x"]);
}

#[test]
fn purge_removes_messages_that_are_not_yet_forwarded() {
    let (plant, mut berlin) = plant_and_berlin("shipments");
    wait_until(&plant, |remote| remote["state"] == "connected");
    berlin.kill();
    wait_until(&plant, |remote| remote["state"] == "away");
    plant.run_with(&["send", "shipments@berlin", "--lines"], b"1\n2\n").done();
    let purged = plant.run(&["queue", "purge", "shipments@berlin", "--discard"]);
    assert_eq!(purged.done(), "2 messages removed from queue shipments@berlin\n");
    berlin.start_again();
    wait_until(&plant, |remote| remote["state"] == "connected");
    assert!(berlin.bodies("shipments").is_empty());
}

#[test]
fn invalid_remote_operations_are_explained() {
    let (plant, berlin) = (Server::start(), Server::start());
    let refused = |args: &[&str]| plant.run(args).refused(1).to_owned();
    let unknown = "error: there is no remote nowhere; add it with: handfast remote add nowhere URL\n";
    assert_eq!(refused(&["send", "q@nowhere", "x"]), unknown);
    plant.run(&["remote", "add", "berlin", &berlin.url()]).done();
    let there = format!("handfast --server {}", berlin.url());
    assert_eq!(
        refused(&["receive", "shipments@berlin"]),
        format!("error: shipments@berlin is forwarded to berlin; receive it there: {there} receive shipments\n")
    );
    assert_eq!(
        refused(&["queue", "create", "shipments@berlin"]),
        format!("error: a queue of remote berlin must be created there: {there} queue create shipments\n")
    );
    plant.run(&["remote", "add", "me", &plant.url()]).done();
    let stopped = |remotes: &Value| remotes.as_array().unwrap().iter().any(|remote| remote["state"] == "stopped");
    let began = Instant::now();
    let mut remotes = json!([]);
    while !stopped(&remotes) && began.elapsed() < Duration::from_secs(30) {
        remotes = plant.run(&["remote", "list", "--output", "json"]).json();
    }
    assert_eq!(remotes[1]["problem"], "me is this server itself; send to its queues by their names");
    assert!(plant.run(&["remote", "add", "Berlin", "http://x"]).refused(2).contains("a-z 0-9 - _"));
    assert!(plant.run(&["remote", "add", "berlin", "ftp://x"]).refused(2).contains("http://HOST:PORT"));
}

#[test]
fn an_address_that_cannot_work_is_refused_when_it_is_added() {
    let plant = Server::start();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = runtime.block_on(handfast_client::Handfast::connect(&plant.url())).unwrap();
    for (url, cause) in [
        ("http://127.0.0.1:1/two words", "no URL"),
        ("127.0.0.1:1", "neither http:// nor https://"),
        ("http://:1", "no host"),
        ("http://127.0.0.1:99999", "1 to 65535"),
        ("http://plant:secret@127.0.0.1:1", "~/.pgpass"),
        ("https://127.0.0.1:1?sslmode=require", "options"),
        ("http://127.0.0.1:1#sha256:00", "only https://"),
        ("https://127.0.0.1:1#sha256:00", "sha256"),
        ("https://127.0.0.1:1,127.0.0.1:2#sha256:00", "sha256"),
        ("http://127.0.0.1:1,127.0.0.1", "address 2 of the list has no port"),
        ("http://127.0.0.1:1,plant:secret@127.0.0.1:2", "address 2 of the list is not HOST:PORT"),
    ] {
        assert!(plant.run(&["remote", "add", "berlin", url]).refused(2).contains(cause), "{url}");
        let refused =
            runtime.block_on(client.add_remote("berlin", RemoteOptions::new().url(url))).unwrap_err().to_string();
        assert!(refused.contains(cause) && !refused.contains("secret"), "{refused}");
    }
    assert_eq!(plant.run(&["remote", "list", "--output", "json"]).json(), json!([]));
}

#[test]
fn operators_see_what_was_delivered_and_why_the_rest_waits() {
    let (plant, mut berlin) = (Server::start(), Server::start());
    berlin.run(&["queue", "create", "shipments", "--quota-messages", "2"]).done();
    plant.run(&["remote", "add", "berlin", &berlin.url()]).done();
    for queue in ["shipments@berlin", "shipments@berlin", "shipments@berlin", "none@berlin"] {
        plant.run(&["send", queue, "x"]).done();
    }
    let is_full = |remote: &Value| remote["queues"][0]["reason"].as_str().unwrap().contains("is full");
    let shown = wait_until(&plant, |remote| remote["waiting"] == 1 && is_full(remote));
    assert!(shown["queues"][0]["oldest_seconds"].is_number(), "{shown}");
    assert_eq!((&shown["queues"][1]["oldest_seconds"], &shown["queues"][1]["reason"]), (&json!(null), &json!("")));
    assert!(http_get(plant.address(), "/v1/remotes").contains(r#"[{"name":"berlin","state":"connected","waiting":1,"#));
    let assert_series = |all: &[(&str, u64)]| {
        let page = http_get(plant.address(), "/metrics");
        for (name, value) in all {
            assert_has(&page, &[&format!("handfast_remote_{name}{{remote=\"berlin\"}} {value}")]);
        }
    };
    assert_series(&[("connected", 1), ("stopped", 0), ("waiting", 1), ("delivered_total", 2), ("refused_total", 1)]);

    berlin.kill();
    wait_until(&plant, |remote| remote["queues"][0]["reason"] == "the remote is not connected");
    assert_series(&[("connected", 0), ("stopped", 0)]);
    let page = http_get(plant.address(), "/");
    assert!(
        page.contains("The remote berlin is unreachable") && page.contains("href=\"remote?name=berlin\""),
        "{page}"
    );

    // Another queue manager answers at the address.
    let _other = Server::start_at(berlin.address());
    wait_until(&plant, |remote| remote["state"] == "stopped");
    assert_series(&[("connected", 0), ("stopped", 1)]);
    assert!(http_get(plant.address(), "/").contains("Delivery to berlin is stopped"));
    until("the log says so", || plant.log().contains("remote berlin is stopped: the address now belongs to"));
}

#[test]
fn a_refused_cancel_names_the_command_that_works() {
    let (plant, berlin) = plant_and_berlin("mails");
    let sent = plant.run(&["send", "mails@berlin", "x", "--after", "1h"]);
    wait_until(&plant, |remote| remote["waiting"] == 0);
    let refused = plant.run(&["cancel", "mails@berlin", sent.done().trim()]);
    let remedy: Vec<&str> = refused.refused(1).split_once("there: handfast ").unwrap().1.split_whitespace().collect();
    Run::of(&mut handfast(&remedy)).done();
    assert!(berlin.bodies("mails+later").is_empty());
}

#[test]
fn s7_a_missing_permission_is_named_and_reads_like_a_missing_queue() {
    static KEY: OnceLock<String> = OnceLock::new();
    let berlin = Server::start();
    KEY.set(berlin.add_user(&["plant"])).unwrap();
    let with_key = |args: &[&str]| {
        let mut command = handfast(args);
        command.env("HANDFAST_PASSWORD_BERLIN", KEY.get().unwrap());
        command
    };
    let plant = Server::start_on(with_key, tempfile::tempdir().unwrap());
    // Reporting that the queue is full would reveal that it exists.
    berlin.run(&["queue", "create", "hidden", "--quota-messages", "1"]).done();
    berlin.run(&["send", "hidden", "it is full"]).done();
    plant.run(&["remote", "add", "berlin", &berlin.url()]).done();
    let errors = ["hidden", "absent"].map(|queue| {
        let queue_here = format!("{queue}@berlin");
        plant.run(&["send", &queue_here, "x"]).done();
        wait_until(&plant, |remote| remote["waiting"] == 0);
        let letters = plant.run(&["dead-letter", "list", "--queue", &queue_here, "--output", "json"]).json();
        format!("{} {}", letters[0]["reason"], letters[0]["error"]).replace(queue, "Q")
    });
    assert!(errors[0] == errors[1] && errors[0].contains("handfast queue grant Q plant WriteMessage"), "{errors:?}");
}

#[tokio::test]
async fn a_missing_key_is_explained() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let secrets = Secrets::given([("PGPASSFILE".to_owned(), file.path().into())]);
    let text = secrets.missing_key_text("https://berlin.example:1801").await;
    assert!(text.starts_with("add the line berlin.example:1801:handfast:handfast:KEY to "), "{text}");
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o644)).unwrap();
    let text = secrets.missing_key_text("https://berlin.example:1801").await;
    assert!(text.contains("chmod 600"), "{text}");
}

/// The crash points of a delivery, each with whether berlin crashes there rather than plant.
const STEPS: [(&str, bool); 8] = [
    ("proposing/clear", false),
    ("applied/clear", false),
    ("proposing/arrive", true),
    ("log-written/arrive", true),
    ("applied/arrive", true),
    ("told/arrive", true),
    ("proposing/confirm", false),
    ("applied/confirm", false),
];

#[test]
fn a_crash_at_any_step_of_a_delivery_changes_nothing() {
    let try_step = |step: &str, is_berlin: bool| {
        let (mut plant, mut berlin) = plant_and_berlin("shipments");
        let victim = if is_berlin { &mut berlin } else { &mut plant };
        victim.start_again_to_crash(step);
        // If plant crashes, the sender retries.
        let sending = Running::start(&mut plant.command(&["send", "shipments@berlin", "ship it", "--once", "order-1"]));
        let victim = if is_berlin { &mut berlin } else { &mut plant };
        victim.wait_for_crash(step);
        victim.start_again();
        // The sender may see that berlin is down, and say so.
        let sent = sending.finish();
        assert_eq!(sent.code, Some(0), "{step}: {}", sent.stderr);
        wait_until(&plant, |remote| remote["waiting"] == 0);
        assert_eq!(berlin.bodies("shipments"), ["ship it"], "{step}");
    };
    std::thread::scope(|scope| {
        for (step, is_berlin) in STEPS {
            scope.spawn(move || try_step(step, is_berlin));
        }
    });
}

#[test]
#[ignore = "nightly: it takes root and a minute"]
fn nightly_every_message_arrives_once_though_berlin_loses_its_power() {
    const CUTS: u32 = 50;
    const BETWEEN: u32 = 2000;
    let mut disk = match LoopDisk::with_bytes(FileSystem::Ext4, 4 << 30) {
        Ok(disk) => disk,
        Err(reason) => return skipped("a remote that loses its power", &reason),
    };
    let directory = tempfile::tempdir_in(disk.mount_point()).unwrap();
    let (plant, mut berlin) = (Server::start(), Server::start_on(handfast, directory));
    berlin.run(&["queue", "create", "shipments"]).done();
    plant.run(&["remote", "add", "berlin", &berlin.url()]).done();
    let lines = |from: u32, to: u32| (from..to).map(|number| format!("{number}\n")).collect::<String>();
    let (mut random, mut in_flight) = (fastrand::Rng::with_seed(1), 0);
    for cut in 0..CUTS {
        let some = lines(cut * BETWEEN, (cut + 1) * BETWEEN);
        std::thread::scope(|scope| {
            let sent = scope.spawn(|| plant.run_with(&["send", "shipments@berlin", "--lines"], some.as_bytes()));
            std::thread::sleep(Duration::from_millis(random.u64(0..100)));
            disk.cut();
            berlin.kill();
            sent.join().unwrap().done();
        });
        in_flight += u32::from(plant.remote("berlin")["waiting"] != 0);
        disk.restart();
        berlin.start_again();
    }
    let count = (CUTS * BETWEEN).to_string();
    let arrived = berlin.run(&["receive", "shipments", "--count", &count, "--wait", "60s"]);
    assert!(arrived.done() == lines(0, CUTS * BETWEEN), "all of them once, and in order");
    berlin.run(&["receive", "shipments"]).refused(3);
    say(&format!("{in_flight} of {CUTS} power cuts came while messages were in flight"));
    assert!(in_flight > CUTS / 2);
}
